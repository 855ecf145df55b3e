package channel

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// testChannel is a ControllerChannel of node 9 whose known leader is set by the test.
type testChannel struct {
	*ControllerChannel
	leader atomic.Int32
}

func (fx *fixture) newChannel(leader kafka.NodeID, local *Local) *testChannel {
	c := &testChannel{}
	c.leader.Store(int32(leader))
	c.ControllerChannel = NewControllerChannel(ControllerOptions{
		NodeID: 9, Local: local, Peers: fx.options,
		Leader: func() (kafka.NodeID, kafka.LeaderEpoch) { return kafka.NodeID(c.leader.Load()), 1 },
	})
	fx.t.Cleanup(c.Close)
	return c
}

// controllerOf returns a fake server that passes controller API requests to the in-process controller l.
func controllerOf(t *testing.T, l *Local) *peertest.Server {
	return &peertest.Server{Handle: func(h protocol.Header, req kmsg.Request) kmsg.Response {
		resp, err := serveLocally(l, req)
		if err == nil {
			return resp
		}
		if h.Key == kmsg.Envelope.Int16() {
			t.Errorf("an envelope was rejected: %v", err)
		}
		return errorResponse(req, err)
	}}
}

func errorResponse(req kmsg.Request, err error) kmsg.Response {
	resp := req.ResponseKind()
	reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(protocol.Code(err)))
	return resp
}

func imageOf(l *Local) *metadata.Image { return l.quorum.Metadata.Image() }

func serveLocally(l *Local, req kmsg.Request) (kmsg.Response, error) {
	ctx := context.Background()
	switch req := req.(type) {
	case *kmsg.EnvelopeRequest:
		h, body, err := protocol.ParseHeader(req.RequestData)
		if err != nil {
			return nil, err
		}
		wrapped, err := protocol.Decode(h, body)
		if err != nil {
			return nil, err
		}
		var principal kmsg.DefaultPrincipalData
		if err := principal.ReadFrom(req.RequestPrincipal); err != nil {
			return nil, err
		}
		inner, err := l.Forward(ctx, Caller{Principal: principal.Type + ":" + principal.Name}, wrapped)
		if err != nil {
			return nil, err
		}
		resp := req.ResponseKind().(*kmsg.EnvelopeResponse)
		resp.ResponseData = protocol.AppendResponse(nil, h.CorrelationID, inner)[4:]
		return resp, nil
	case *kmsg.BrokerRegistrationRequest:
		return l.RegisterBroker(ctx, req)
	case *kmsg.BrokerHeartbeatRequest:
		return l.BrokerHeartbeat(ctx, req)
	case *kmsg.ControllerRegistrationRequest:
		return l.RegisterController(ctx, req)
	case *kmsg.AllocateProducerIDsRequest:
		return l.AllocateProducerIDs(ctx, req)
	case *kmsg.AlterPartitionRequest:
		return l.AlterPartition(ctx, req)
	case *kmsg.AssignReplicasToDirsRequest:
		return l.AssignReplicasToDirs(ctx, req)
	}
	return nil, fmt.Errorf("unexpected %T", req)
}

// A broker gets the same results from a local and from a remote active controller. Only the remote controller needs
// connections.
func TestLocalAndRemoteControllerReturnSameResults(t *testing.T) {
	for _, isLocal := range []bool{true, false} {
		t.Run(fmt.Sprintf("here=%v", isLocal), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fx, local := newFixture(t), newLocal(t)
				s := fx.serve("one", controllerOf(t, local))
				c := fx.newChannel(9, local)
				if !isLocal {
					c = fx.newChannel(1, nil)
				}
				useController(t, c, local)
				if n := s.Accepted.Load(); isLocal && n > 0 || !isLocal && n != 3 {
					t.Errorf("got %d connections, want 0 for a local and 3 for a remote controller", n)
				}
			})
		})
	}
}

func useController(t *testing.T, c Controller, local *Local) {
	unfenceBroker(t, c)
	epoch := int64(imageOf(local).Broker(1).Epoch)
	resp, err := c.Forward(t.Context(), caller, createTopics(5000, "a"))
	if err != nil || resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode != 0 {
		t.Fatalf("CreateTopics: %+v, %v", resp, err)
	}
	id := resp.(*kmsg.CreateTopicsResponse).Topics[0].TopicID
	if topic := imageOf(local).Topic("a"); topic == nil || topic.ID != kafka.UUID(id) {
		t.Error("topic a is not in the metadata")
	}
	ids := kmsg.NewPtrAllocateProducerIDsRequest()
	ids.BrokerID, ids.BrokerEpoch = 1, epoch
	if resp, err := c.AllocateProducerIDs(t.Context(), ids); err != nil || resp.ProducerIDLen <= 0 {
		t.Errorf("AllocateProducerIds: %+v, %v", resp, err)
	}
	heartbeatReq := kmsg.NewPtrBrokerHeartbeatRequest()
	heartbeatReq.BrokerID, heartbeatReq.BrokerEpoch = 1, epoch-1
	if resp, err := c.BrokerHeartbeat(t.Context(),
		heartbeatReq); !errors.Is(err, kerr.StaleBrokerEpoch) || resp != nil {
		t.Errorf("heartbeat of an old incarnation: %+v, %v", resp, err)
	}
	isr := kmsg.NewPtrAlterPartitionRequest()
	isr.Version = isr.MaxVersion()
	isr.BrokerID = 1
	isr.BrokerEpoch = epoch
	if _, err := c.AlterPartition(t.Context(), isr); err != nil {
		t.Errorf("AlterPartition: %v", err)
	}
	dirs := kmsg.NewPtrAssignReplicasToDirsRequest()
	dirs.BrokerID, dirs.BrokerEpoch = 1, epoch
	if _, err := c.AssignReplicasToDirs(t.Context(), dirs); err != nil {
		t.Errorf("AssignReplicasToDirs: %v", err)
	}
	registration := kmsg.NewPtrControllerRegistrationRequest()
	registration.ControllerID = 9
	if _, err := c.RegisterController(t.Context(), registration); err != nil || imageOf(local).Controller(9) == nil {
		t.Errorf("ControllerRegistration: %v", err)
	}
}

func TestForwardWaitsForNewController(t *testing.T) {
	notController := &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
		return errorResponse(req, kerr.NotController)
	}}
	for name, before := range map[string]struct {
		leader kafka.NodeID
		server *peertest.Server // The fake server that plays controller 2, or nil if that controller is down.
	}{
		"old leader is down":             {2, nil},
		"old leader is no longer active": {2, notController},
		"leader is unknown":              {kafka.NoNode, nil},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fx, local := newFixture(t), newLocal(t)
				fx.serve("one", controllerOf(t, local))
				if before.server != nil {
					fx.serve("two", before.server)
				}
				c := fx.newChannel(before.leader, nil)
				// The channel does not retry heartbeats and ISR changes, because their callers retry with fresh state.
				_, err := c.BrokerHeartbeat(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
				if !errors.Is(err, kerr.NotController) || strings.Count(err.Error(), "NOT_CONTROLLER") != 1 {
					t.Errorf("heartbeat: %v", err)
				}
				began := time.Now()
				_, err = c.Forward(t.Context(), caller, createTopics(3000, "early"))
				if !errors.Is(err, kerr.RequestTimedOut) || time.Since(began) < 3*time.Second {
					t.Errorf("got %v after %v, want REQUEST_TIMED_OUT after the request's timeout",
						err, time.Since(began))
				}
				began = time.Now()
				time.AfterFunc(2*time.Second, func() { c.leader.Store(1) })
				_, err = c.Forward(t.Context(), caller, createTopics(30000, "a"))
				if err != nil || time.Since(began) > 4*time.Second {
					t.Errorf("%v after %v", err, time.Since(began))
				}
			})
		})
	}
}

// If the local controller responds with NOT_CONTROLLER and another leader is known, the request goes to that leader
// immediately.
func TestRequestIsRetriedImmediatelyOnNewQuorumLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx, local := newFixture(t), newLocal(t)
		c := fx.newChannel(9, local)
		began, called := time.Now(), kafka.NoNode
		_, err := callLeader(c.ControllerChannel,
			func(*Local) (kmsg.Response, error) {
				c.leader.Store(1)
				return nil, kerr.NotController
			},
			func(leader kafka.NodeID) (kmsg.Response, error) {
				called = leader
				return nil, nil
			})
		if err != nil || called != 1 || time.Since(began) > 0 {
			t.Errorf("called node %d after %v: %v; want node 1 immediately", called, time.Since(began), err)
		}
	})
}

// The expected bytes of the Envelope request were recorded between an Apache Kafka broker and its controller.
func TestEnvelopeRequestMatchesKafkaBytes(t *testing.T) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = 1
	wrapped := newEnvelopeRequest(
		Caller{Principal: "User:ANONYMOUS", ClientID: "cli", Addr: netip.MustParseAddr("10.0.0.7")}, req)
	h, _, err := protocol.ParseHeader(wrapped.RequestData)
	if err != nil || h.ClientID != "cli" || hex.EncodeToString(wrapped.ClientHostAddress) != "0a000007" {
		t.Errorf("client %q at %v, %v", h.ClientID, wrapped.ClientHostAddress, err)
	}
	if got := hex.EncodeToString(wrapped.RequestPrincipal); got != "000005557365720a414e4f4e594d4f55530000" {
		t.Errorf("principal %s", got)
	}
	inner := kmsg.NewPtrEnvelopeResponse()
	frame, _ := hex.DecodeString("00000000001400000001000000000002000000020374310000000000")
	if id, err := protocol.DecodeResponse(inner, frame); err != nil || id != 0 {
		t.Fatalf("%d, %v", id, err)
	}
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	_, err = protocol.DecodeResponse(resp, inner.ResponseData)
	if err != nil || len(resp.Resources) != 1 || resp.Resources[0].ResourceName != "t1" {
		t.Errorf("%+v, %v", resp, err)
	}
}

// The machine of the active controller loses power. A waiting request is retried with the new controller as soon as it
// is elected, and does not wait for the request timeout.
func TestFailoverAfterControllerPowerLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx, local := newFixture(t), newLocal(t)
		fx.serve("one", controllerOf(t, local))
		fx.serve("two", &peertest.Server{Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil }})
		c := fx.newChannel(2, nil)
		c.FollowLeader()
		time.AfterFunc(3*time.Second, func() {
			c.leader.Store(1)
			c.FollowLeader()
		})
		began := time.Now()
		isr := kmsg.NewPtrAlterPartitionRequest()
		isr.Version = isr.MaxVersion()
		isr.BrokerID = 1
		isr.BrokerEpoch = int64(imageOf(local).Broker(1).Epoch)
		if _, err := c.AlterPartition(t.Context(), isr); err != nil || time.Since(began) != 3*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

// Clients create topics and a broker sends heartbeats while the active controller changes at random, through a
// leadership transfer, a crash or a network partition. Every topic must be created, and no request may take much longer
// than an election.
func TestRequestsSucceedDuringRandomControllerFailovers(t *testing.T) {
	for seed := range testtier.Pick[uint64](2, 10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				runRandomFailovers(t, rand.New(rand.NewPCG(seed, 2)))
			})
		})
	}
}

func runRandomFailovers(t *testing.T, r *rand.Rand) {
	const election, atMost = 2 * time.Second, 4 * time.Second
	fx, local := newFixture(t), newLocal(t)
	hosts := []string{1: "one", 2: "two", 3: "three"}
	c := fx.newChannel(1, nil)
	start := func(id kafka.NodeID) *peertest.Server {
		active := controllerOf(t, local)
		inner := active.Handle
		active.Handle = func(h protocol.Header, req kmsg.Request) kmsg.Response {
			if kafka.NodeID(c.leader.Load()) == id {
				return inner(h, req)
			}
			return errorResponse(req, kerr.NotController)
		}
		return fx.serve(hosts[id], active)
	}
	servers := []*peertest.Server{1: start(1), 2: start(2), 3: start(3)}
	ended := make(chan struct{})
	time.AfterFunc(2*time.Minute, func() { close(ended) })
	var wg sync.WaitGroup
	every := func(pause time.Duration, do func(i int) error) {
		wg.Go(func() {
			for i := 0; ; i++ {
				began := time.Now()
				if err := do(i); err != nil || time.Since(began) > atMost {
					t.Errorf("%v after %v", err, time.Since(began))
				}
				select {
				case <-ended:
					return
				case <-time.After(pause):
				}
			}
		})
	}
	for client := range 3 {
		every(time.Second, func(i int) error {
			resp, err := c.Forward(t.Context(), caller, createTopics(30_000, fmt.Sprintf("%d-%d", client, i)))
			if err != nil {
				return err
			}
			code := resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode
			if code != kerr.TopicAlreadyExists.Code {
				// TOPIC_ALREADY_EXISTS counts as success, because a CreateTopics request may be repeated after a
				// failover.
				return kerr.ErrorForCode(code)
			}
			return nil
		})
	}
	epoch := int64(imageOf(local).Broker(1).Epoch)
	every(time.Second, func(int) error {
		heartbeatReq := kmsg.NewPtrBrokerHeartbeatRequest()
		heartbeatReq.BrokerID = 1
		heartbeatReq.BrokerEpoch = epoch
		heartbeatReq.CurrentMetadataOffset = epoch
		if _, err := c.BrokerHeartbeat(t.Context(), heartbeatReq); err != nil && !errors.Is(err, kerr.NotController) {
			return err
		}
		return nil
	})
	repair := func() {}
	for {
		select {
		case <-ended:
			wg.Wait()
			return
		case <-time.After(time.Duration(r.IntN(20_000)) * time.Millisecond):
		}
		old := kafka.NodeID(c.leader.Load())
		next := 1 + (old+kafka.NodeID(r.IntN(2)))%3
		repair() // Undo the crash or network partition from the previous leader change before injecting the next fault.
		repair = func() {}
		switch r.IntN(3) {
		case 0:
			servers[old].Stop()
			repair = func() { servers[old] = start(old) }
		case 1:
			fx.net.Cut(fx.net.Host("client"), fx.net.Host(hosts[old]))
			repair = func() { fx.net.Reconnect(fx.net.Host("client"), fx.net.Host(hosts[old])) }
		}
		time.Sleep(time.Duration(r.Int64N(int64(election))))
		if r.IntN(2) == 0 {
			c.leader.Store(int32(kafka.NoNode))
			c.FollowLeader()
			time.Sleep(election / 4)
		}
		c.leader.Store(int32(next))
		c.FollowLeader()
	}
}

func TestCloseFailsRequestInFlight(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.serve("one", &peertest.Server{Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil }})
		c := fx.newChannel(1, nil)
		time.AfterFunc(time.Second, c.Close)
		_, err := c.BrokerHeartbeat(t.Context(), kmsg.NewPtrBrokerHeartbeatRequest())
		if !errors.Is(err, kerr.NotController) || errors.Is(err, peer.ErrNotDelivered) {
			t.Error(err)
		}
	})
}
