package routing

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

type registration = metadata.RegisterBrokerRecord

// testImage has the leader 1 in rack a, and the followers 2 and 3 in rack b. change modifies broker 2.
func testImage(t *testing.T, isr []kafka.NodeID, change func(*registration)) *metadata.Image {
	delta, id := metadata.NewDelta(metadata.EmptyImage()), kafka.UUID{1}
	for i, rack := range []string{"a", "b", "b"} {
		b := &registration{
			BrokerID: kafka.NodeID(i + 1), Rack: &rack, Endpoints: []metadata.Endpoint{{Name: "L"}},
			Features: []metadata.FeatureRange{{Name: extension.DisklessFeature}},
		}
		if b.BrokerID == 2 && change != nil {
			change(b)
		}
		must.OK(t, delta.Replay(b))
	}
	must.OK(t, delta.Replay(&metadata.TopicRecord{Name: "t", TopicID: id}))
	must.OK(t, delta.Replay(&metadata.PartitionRecord{
		TopicID: id, Replicas: []kafka.NodeID{1, 2, 3}, ISR: isr, Leader: isr[0],
	}))
	return delta.Apply(1, 1)
}

func TestViewNamesAUsableReplicaInTheRack(t *testing.T) {
	all := []kafka.NodeID{1, 3, 2}
	r := New(Options{IsDiskless: func(topic string) bool { return topic == "t" }})
	defer r.Close()
	for name, c := range map[string]struct {
		rack   string
		isr    []kafka.NodeID
		change func(*registration)
		want   kafka.NodeID
	}{
		"first replica":      {"b", all, nil, 2},
		"leader in the rack": {"b", []kafka.NodeID{3, 2}, nil, 3},
		"unknown rack":       {"c", all, nil, 1},
		"not in sync":        {"b", all[:2], nil, 3},
		"fenced":             {"b", all, func(b *registration) { b.Fenced = true }, 3},
		"no listener":        {"b", all, func(b *registration) { b.Endpoints = nil }, 3},
		"older broker":       {"b", all, func(b *registration) { b.Features = nil }, 1},
	} {
		image := testImage(t, c.isr, c.change)
		view := r.ViewOf(&request.Context{ClientID: "zone=" + c.rack, Listener: "L"}, image)
		p := image.Topic("t").Partition(0)
		if got, ordinary := view.Leader("t", p), view.Leader("u", p); got != c.want || ordinary != p.Leader {
			t.Errorf("%s: got %d, and %d for an ordinary topic; want %d", name, got, ordinary, c.want)
		}
	}
}

func TestOnlyAuthorizedPartitionsAreForwarded(t *testing.T) {
	image := testImage(t, []kafka.NodeID{1, 2}, nil)
	for code, want := range map[*kerr.Error]bool{
		kerr.NotLeaderForPartition: true, kerr.TopicAuthorizationFailed: false,
	} {
		forwarded := false
		r := New(Options{
			Image: func() *metadata.Image { return image }, IsDiskless: func(string) bool { return true },
			Brokers: peer.Options{Address: func(kafka.NodeID) (string, bool) {
				forwarded = true
				return "", false
			}},
		})
		results := []deletionResult{{ErrorCode: code.Code}}
		resp := &kmsg.DeleteRecordsResponse{
			Topics: []kmsg.DeleteRecordsResponseTopic{{Topic: "t", Partitions: results}},
		}
		rc := &request.Context{ClientID: "zone=b", Node: request.Node{ID: 2, Rack: "b"}}
		DeleteRecords.Complete(t.Context(), r, rc, new(kmsg.DeleteRecordsRequest), resp)
		r.Close()
		if forwarded != want || results[0].ErrorCode != code.Code {
			t.Errorf("%s: forwarded is %v, and the result is %+v", code.Message, forwarded, results[0])
		}
	}
}

// frozenLeader has a Router whose connection attempts hang.
type frozenLeader struct {
	*Router
	dials chan struct{}
	calls sync.WaitGroup
}

func newFrozenLeader(t *testing.T) *frozenLeader {
	f := &frozenLeader{dials: make(chan struct{}, 100)}
	f.Router = New(Options{Brokers: peer.Options{
		Address: func(kafka.NodeID) (string, bool) { return "leader:1", true },
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			f.dials <- struct{}{}
			<-ctx.Done()
			return nil, errors.New("the leader hangs")
		},
	}})
	t.Cleanup(func() {
		f.Close()
		f.calls.Wait()
	})
	return f
}

// flood forwards more requests than a lane has connections, each for another connection of the principal.
func (f *frozenLeader) flood(t *testing.T, timeout time.Duration, principal string, wantDials int) {
	t.Helper()
	for i := range 2 * laneWidth {
		c := callerOf(&request.Context{Principal: principal, Conn: &network.Conn{ID: strconv.Itoa(i)}})
		f.calls.Go(func() { f.forward(t.Context(), lane{1, timeout}, c, kmsg.NewPtrListOffsetsRequest()) })
	}
	synctest.Wait()
	if len(f.dials) != wantDials {
		t.Errorf("%d requests have a connection, want %d", len(f.dials), wantDials)
	}
}

func TestSlowRequestsDoNotDelayQuickOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFrozenLeader(t)
		f.flood(t, slowTimeout, request.Anonymous, laneWidth)
		f.flood(t, quickTimeout, request.Anonymous, 2*laneWidth)
	})
}

func TestPrincipalGetsHalfOfALane(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFrozenLeader(t)
		f.flood(t, slowTimeout, "User:mallory", laneWidth/2)
		f.flood(t, slowTimeout, "User:alice", laneWidth)
	})
}

func TestFencingEndsForwardedRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, began := newFrozenLeader(t), time.Now()
		f.flood(t, slowTimeout, request.Anonymous, laneWidth)
		delta := metadata.NewDelta(testImage(t, []kafka.NodeID{1}, nil))
		must.OK(t, delta.Replay(&metadata.FenceBrokerRecord{BrokerID: 1}))
		f.Follow(delta, delta.Apply(2, 1))
		f.calls.Wait()
		if took := time.Since(began); took > 0 || len(f.leaders.allowances) > 0 {
			t.Errorf("the requests took %v, and left %d allowances", took, len(f.leaders.allowances))
		}
	})
}

func TestForwardedRequestsAreBounded(t *testing.T) {
	partitions := make([]kmsg.DeleteRecordsRequestTopicPartition, 10*maxRepeats)
	partitions[len(partitions)-1].Partition = 1
	req := &kmsg.DeleteRecordsRequest{
		Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: partitions}},
	}
	part, _ := DeleteRecords.subset(req, newSelection(map[entry]bool{entryOf("t", 0): true, entryOf("t", 1): true}))
	if got := len(part.Topics[0].Partitions); got != 2+maxRepeats {
		t.Errorf("%d entries are forwarded, want %d", got, 2+maxRepeats)
	}
	part.UnknownTags.Set(1, make([]byte, maxForwardedBytes))
	_, err := newFrozenLeader(t).forward(t.Context(), lane{}, caller{}, part)
	if !errors.Is(err, kerr.MessageTooLarge) {
		t.Errorf("a request with a large tagged field returned %v", err)
	}
}

func TestCallsBetweenBrokersAreExemptFromQuotas(t *testing.T) {
	var forward, exempt request.Context
	Handlers{}.Serve(t.Context(), &forward, Forwarded{})
	must.Get(new(Router).Exempt(t.Context(), &exempt, 1))(t)
	if !forward.IsFromBroker || !exempt.IsFromBroker {
		t.Errorf("IsFromBroker is %t after Serve, and %t after Exempt", forward.IsFromBroker, exempt.IsFromBroker)
	}
}

func TestAnnouncementsAreLimitedPerPrincipal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := New(Options{Image: metadata.EmptyImage, IsDiskless: func(string) bool { return true }})
		defer r.Close()
		flood := func(principal, host string, wantExemptions int) {
			t.Helper()
			for i := range 2 * maxAnnouncements {
				rc := &request.Context{Principal: principal, ClientHost: host, ClientID: host + strconv.Itoa(i)}
				if r.exempt.has(keyOf(rc)) {
					r.RenewExemption(rc)
				} else {
					r.ExemptShareConsumer(t.Context(), rc, "t")
				}
			}
			if got := len(r.exempt.renewedAt); got != wantExemptions {
				t.Errorf("there are %d exemptions, want %d", got, wantExemptions)
			}
		}
		flood("User:mallory", "a", maxAnnouncements)
		flood("User:mallory", "b", maxAnnouncements)
		flood(request.Anonymous, "a", 2*maxAnnouncements)
		flood(request.Anonymous, "b", 3*maxAnnouncements)
		time.Sleep(renewalInterval)
		flood("User:mallory", "a", 3*maxAnnouncements+maxAnnouncements/2) // Renewals use the other half.
	})
}

func TestExemptionsAreBoundedAndExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var e exemptions
		for key := range ClientKey(maxExemptions + 1) {
			e.renew(key, 0)
		}
		if len(e.renewedAt) > maxExemptions || !e.has(maxExemptions) || e.renew(maxExemptions, time.Second) {
			t.Errorf("the set has %d entries, or the last one is not fresh", len(e.renewedAt))
		}
		time.Sleep(exemptionPeriod)
		if e.has(maxExemptions) {
			t.Error("the exemption has not expired")
		}
	})
}
