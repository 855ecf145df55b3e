package channel

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// These are the defaults of broker.session.timeout.ms and broker.heartbeat.interval.ms.
const (
	sessionTimeout    = 9 * time.Second
	heartbeatInterval = 2 * time.Second
)

// stall blocks the controller's event loop, to simulate a pause of its process.
func stall(ctx context.Context, l *Local, d time.Duration) {
	_, _ = l.quorum.Do(ctx, 0, func(*controller.Core, time.Time) controller.Result {
		time.Sleep(d)
		return controller.Result{}
	})
}

func heartbeat(ctx context.Context, l *Local) {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	epoch := int64(imageOf(l).Broker(1).Epoch)
	req.BrokerID = 1
	req.BrokerEpoch = epoch
	req.CurrentMetadataOffset = epoch
	_, _ = l.BrokerHeartbeat(ctx, req)
}

func isFenced(l *Local) bool {
	synctest.Wait()
	return imageOf(l).Broker(1).Fenced
}

// When the controller's process resumes after a pause, its timers fire before it has read the pending broker heartbeats
// from their sockets. The broker must not be fenced, regardless of when the pause begins and how long it lasts.
func TestControllerStallDoesNotExpireSessions(t *testing.T) {
	for _, begin := range []time.Duration{0, heartbeatInterval / 2, heartbeatInterval} {
		for _, length := range []time.Duration{sessionTimeout - begin - time.Millisecond, sessionTimeout, time.Hour} {
			bubble.Test(t, func(t *testing.T) {
				l := newLocal(t)
				time.Sleep(begin)
				stall(t.Context(), l, length)
				if _, err := l.RegisterRemoteBroker(t.Context(), registration(directory)); err == nil {
					t.Errorf("a stall of %v after %v let another process take the broker's ID", length, begin)
				}
				time.Sleep(heartbeatInterval)
				if isFenced(l) {
					t.Errorf("a stall of %v after %v fenced the broker", length, begin)
				}
				time.Sleep(sessionTimeout - heartbeatInterval)
				if !isFenced(l) {
					t.Errorf("after a stall of %v, a silent broker has kept its session", length)
				}
			})
		}
	}
}

func TestControllerWithSlowDiskFencesOnlyBrokersWithoutHeartbeats(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const syncTime = sessionTimeout + time.Second
		disk := faultfs.New(memfs.New())
		l := newLocalOn(t, disk)
		if _, err := l.Forward(t.Context(), caller, createTopics(1000, "t")); err != nil {
			t.Fatal(err)
		}
		disk.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Path: "*.log", Delay: syncTime})
		var running sync.WaitGroup
		defer running.Wait()
		busy, stop := context.WithCancel(t.Context())
		defer stop()
		alive, kill := context.WithCancel(busy)
		running.Go(func() { // Keep writing metadata, so that every iteration of the quorum loop waits for a slow fsync.
			for i := 0; pause.For(busy, syncTime/2) == nil; i++ {
				running.Go(func() { _, _ = l.Forward(busy, caller, createTopics(math.MaxInt32, fmt.Sprint("t", i))) })
			}
		})
		running.Go(func() {
			for pause.For(alive, heartbeatInterval) == nil {
				running.Go(func() { heartbeat(alive, l) })
			}
		})
		time.Sleep(30 * syncTime)
		// Detect a past fencing through the partition's leader epoch, which increases when the leader's broker is
		// fenced. The broker's fenced flag is not enough, because the next heartbeat clears it.
		if epoch := imageOf(l).Partition(kafka.TopicPartition{Topic: "t"}).LeaderEpoch; epoch > 0 {
			t.Errorf("the leader epoch is %d, so a broker that sends heartbeats was fenced", epoch)
		}
		kill()
		// Wait until the dead broker is fenced. Its session expires after eight slow fsyncs, and its last heartbeat and
		// the fencing record wait for further fsyncs.
		time.Sleep(13 * syncTime)
		if !isFenced(l) {
			t.Error("a dead broker was not fenced")
		}
		// Make the disk fast again before the test ends. Otherwise closing the log would block on a mutex held by a
		// slow fsync, and virtual time does not advance while a goroutine waits for a mutex.
		disk.Clear()
		time.Sleep(syncTime)
	})
}

type inboundConn struct{ closed atomic.Bool }

func (c *inboundConn) IsOpen() bool { return !c.closed.Load() }

func TestBrokerIsFencedOnlyIfDisconnected(t *testing.T) {
	type testEnv struct {
		connect func() *inboundConn
		t       *testing.T
		l       *Local
	}
	for name, test := range map[string]struct {
		prepare func(w testEnv)
		fenced  bool
		took    time.Duration
	}{
		"connected":    {prepare: func(w testEnv) { w.connect() }},
		"disconnected": {prepare: func(w testEnv) { w.connect().closed.Store(true) }, fenced: true},
		"one of two connections closed": {prepare: func(w testEnv) {
			w.connect()
			w.connect().closed.Store(true)
		}},
		"never connected": {prepare: func(testEnv) {}, fenced: true, took: connectGrace},
		"connects to the new controller": {
			prepare: func(w testEnv) { time.AfterFunc(connectGrace/2, func() { w.connect() }) }, took: connectGrace,
		},
		"connection left by a power failure": {fenced: true, took: connectGrace, prepare: func(w testEnv) {
			w.connect()
			for range 2 {
				time.Sleep(sessionTimeout * 2 / 3)
				heartbeat(w.t.Context(), w.l)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l, inbound := newLocal(t), NewInbound(sessionTimeout)
				test.prepare(testEnv{t: t, l: l, connect: func() *inboundConn {
					conn := new(inboundConn)
					inbound.Record(conn, peer.Process{Node: 1, BrokerEpoch: peer.NoBrokerEpoch})
					return conn
				}})
				began := time.Now()
				broker := peer.Process{Node: 1, BrokerEpoch: imageOf(l).Broker(1).Epoch}
				if err := l.FenceIfDisconnected(t.Context(), broker, inbound); err != nil {
					t.Fatal(err)
				}
				if fenced, took := isFenced(l), time.Since(began); fenced != test.fenced || took != test.took {
					t.Errorf("fenced=%v after %v, want %v after %v", fenced, took, test.fenced, test.took)
				}
			})
		})
	}
}

func TestFirstCallFencesAllBrokersThatAreDisconnected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, inbound := newLocal(t), NewInbound(sessionTimeout)
		for _, id := range []int32{2, 3} {
			req := registration(kafka.NewUUID())
			req.BrokerID = id
			registerAndUnfence(t, l, req)
		}
		var calls sync.WaitGroup
		calls.Go(func() { stall(t.Context(), l, time.Second) })
		// The calls for the brokers 2 and 3 are queued behind that for broker 1, and behind the check of its result.
		for id := kafka.NodeID(1); id <= 3; id++ {
			conn, broker := new(inboundConn), peer.Process{Node: id, BrokerEpoch: imageOf(l).Broker(id).Epoch}
			conn.closed.Store(id != 3)
			inbound.Record(conn, broker)
			synctest.Wait()
			calls.Go(func() { _ = l.FenceIfDisconnected(t.Context(), broker, inbound) })
			synctest.Wait()
			if id == 1 {
				calls.Go(func() {
					_, _ = l.quorum.Do(t.Context(), 0, func(c *controller.Core, _ time.Time) controller.Result {
						if !c.Image().Broker(2).Fenced || c.Image().Broker(3).Fenced {
							t.Error("the first call must fence broker 2, and not the connected broker 3")
						}
						return controller.Result{}
					})
				})
			}
		}
		calls.Wait()
	})
}

func TestInboundTracksConnectionsPerBrokerEpochAndExpiresThem(t *testing.T) {
	someProcess := peer.Process{Node: 1, BrokerEpoch: 5}
	bubble.Test(t, func(t *testing.T) {
		inbound, old := NewInbound(sessionTimeout), new(inboundConn)
		inbound.Record(old, someProcess)
		inbound.Record(new(inboundConn), peer.Process{Node: someProcess.Node, BrokerEpoch: peer.NoBrokerEpoch})
		if !inbound.SendsHeartbeats(someProcess) {
			t.Error("the open heartbeat connection is not found")
		}
		old.closed.Store(true)
		if inbound.SendsHeartbeats(someProcess) {
			t.Error("the next process's fetch counts as a heartbeat of the previous process")
		}
		time.Sleep(2 * sessionTimeout)
		inbound.Record(new(inboundConn), someProcess)
		if n := len(inbound.latest); n != 1 {
			t.Errorf("%d connections are remembered, want 1", n)
		}
	})
}
