//go:build synctests

package nodes

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

const (
	// frozenFailoverBound is how long a frozen broker may stay unfenced with the default settings.
	frozenFailoverBound = 2500 * time.Millisecond
	// maxElectionTimeout is twice the default of controller.quorum.election.timeout.ms.
	maxElectionTimeout = 2 * time.Second
	// defaultSessionTimeout is the default of broker.session.timeout.ms.
	defaultSessionTimeout = 9 * time.Second
)

// runFrozen runs a test on a cluster with the default timeouts. The faults begin at a random point between heartbeats.
func runFrozen(t *testing.T, name string, l layout, test func(t *testing.T, c *livenessTest)) {
	for seed := seeds.First; seed < seeds.End; seed++ {
		t.Run(fmt.Sprintf("%s/%s/%d", name, l.roles, seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l.logDirs, l.latency, l.defaultTimeouts = 1, time.Millisecond, true
				c := &livenessTest{cluster: newCluster(t, l)}
				defer c.cancel()
				c.boot(c.machines...)
				c.await(recovered...)
				_, err := c.admin.CreateTopic(c.ctx, 3, 3, nil, "t")
				c.must(err)
				c.await(recovered...)
				time.Sleep(time.Second + sim.NewRNG(seed).UpTo(2*time.Second))
				test(t, c)
			})
		})
	}
}

// timeUntilFenced returns how long it takes until the broker's fenced state is as wanted.
func (c *livenessTest) timeUntilFenced(m *machine, want bool) time.Duration {
	began := time.Now()
	for c.image().Broker(m.id).Fenced != want {
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}

// timeForSplitVotes returns the longest time that the failed elections since the given epoch can have taken. Raft's
// election timeouts are random, so the election of a new active controller may need several epochs.
func (c *livenessTest) timeForSplitVotes(since kafka.LeaderEpoch) time.Duration {
	return time.Duration(max(c.image().Epoch()-since-1, 0)) * maxElectionTimeout
}

// forbidFencingFor waits for d, and fails the test if any node sees a fenced broker in the meantime.
func (c *livenessTest) forbidFencingFor(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; time.Sleep(10 * time.Millisecond) {
		for _, m := range c.brokers {
			if c.image().Broker(m.id).Fenced {
				c.t.Fatalf("%v was fenced after %v", m, time.Since(began))
			}
		}
	}
}

func TestFrozenBrokerIsFencedSoonAndReturnsAtOnce(t *testing.T) {
	check := func(t *testing.T, c *livenessTest, victim *machine) {
		c.forbidFencing(victim)
		epoch := c.image().Epoch()
		thaw := c.network.isolate(victim.host)
		took := c.timeUntilFenced(victim, true)
		if lost := c.timeForSplitVotes(epoch); took > frozenFailoverBound+lost {
			t.Errorf("fencing took %v, of which split votes explain %v", took, lost)
		}
		thaw()
		if took := c.timeUntilFenced(victim, false); took > failoverBound {
			t.Errorf("unfencing took %v", took)
		}
	}
	for _, roles := range []string{"xxx", "cbbb", "cccbbb", "xxxxx"} {
		runFrozen(t, "broker", layout{roles: roles}, func(t *testing.T, c *livenessTest) {
			check(t, c, c.otherBroker())
		})
	}
	for _, roles := range []string{"xxx", "xxxbb"} {
		runFrozen(t, "active controller", layout{roles: roles}, func(t *testing.T, c *livenessTest) {
			check(t, c, c.activeController())
		})
	}
}

// The broker gets a new epoch without a restart.
func TestFrozenBrokerIsFencedSoonAfterACanceledDecommission(t *testing.T) {
	runFrozen(t, "broker", layout{roles: "cbbbb"}, func(t *testing.T, c *livenessTest) {
		victim := c.otherBroker()
		ids := []int32{int32(victim.id)}
		operator := admin.New(c.operator, admin.Options{})
		_, err := operator.AlterDecommissions(c.ctx, operations.DecommissionRequest{Start: ids})
		c.must(err)
		_, err = operator.AwaitDecommissions(c.ctx, ids, func([]operations.Decommission) {})
		c.must(err)
		_, err = operator.AlterDecommissions(c.ctx, operations.DecommissionRequest{Cancel: ids})
		c.must(err)
		time.Sleep(30 * time.Second) // The broker registers, and renews its polls.
		defer c.network.isolate(victim.host)()
		if took := c.timeUntilFenced(victim, true); took == 0 || took > frozenFailoverBound {
			t.Errorf("fencing took %v", took)
		}
	})
}

func TestSessionTimeoutAppliesIfProbesAreDisabled(t *testing.T) {
	disabled := map[string]string{"moldau.failure.detection.timeout.ms": "0"}
	for name, l := range map[string]layout{
		"explicit session timeout":   {controllerProperties: map[string]string{"broker.session.timeout.ms": "9000"}},
		"brokers without polls":      {brokerProperties: disabled},
		"controllers without probes": {controllerProperties: disabled},
	} {
		l.roles = "cbbb"
		runFrozen(t, name, l, func(t *testing.T, c *livenessTest) {
			victim := c.otherBroker()
			defer c.network.isolate(victim.host)()
			if took := c.timeUntilFenced(victim, true); took < defaultSessionTimeout-2*time.Second {
				t.Errorf("the broker was fenced after only %v", took)
			}
		})
	}
}

func TestBrokerThatAnotherVoterReachesKeepsItsSession(t *testing.T) {
	runFrozen(t, "broken link", layout{roles: "cccbbb"}, func(_ *testing.T, c *livenessTest) {
		broker, active := c.otherBroker().host, c.activeController().host
		defer c.network.cut(link{broker, active}, link{active, broker})()
		c.forbidFencingFor(defaultSessionTimeout / 2)
	})
}

func TestBrokersThatAllFallSilentKeepTheirSessions(t *testing.T) {
	runFrozen(t, "isolated controller", layout{roles: "cbbb"}, func(_ *testing.T, c *livenessTest) {
		defer c.network.isolate(c.activeController().host)()
		c.forbidFencingFor(defaultSessionTimeout / 2)
	})
}

func TestBlockedDiskDoesNotLookLikeAFrozenBroker(t *testing.T) {
	runFrozen(t, "metadata log", layout{roles: "xxx"}, func(_ *testing.T, c *livenessTest) {
		p, _ := c.otherBroker().current()
		unblock := make(chan struct{})
		defer close(unblock)
		p.files.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Sync {
				<-unblock
			}
		})
		c.forbidFencingFor(defaultSessionTimeout / 2)
	})
}

// connWithoutMetadata is a client's connection on which Metadata requests fail at once. franz-go writes each request in
// one call.
type connWithoutMetadata struct{ net.Conn }

func (c connWithoutMetadata) Write(request []byte) (int, error) {
	if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.Metadata {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.ECONNRESET}
	}
	return c.Conn.Write(request)
}

// The producer's metadata requests cannot go to the frozen broker here, on a new connection or on an open one. That
// would cost it further timeouts, which no broker can prevent.
func TestFranzGoFindsTheNewLeaderWithoutWaitingForItsTimeout(t *testing.T) {
	runFrozen(t, "producer", layout{roles: "xxx"}, func(t *testing.T, c *livenessTest) {
		victim := c.leader("t", 0)
		var addresses []string
		for _, m := range slices.DeleteFunc(slices.Clone(c.brokers), func(m *machine) bool { return m == victim }) {
			addresses = append(addresses, fmt.Sprintf("%v:9092", m))
		}
		refused, refuse := context.WithCancel(c.ctx)
		defer refuse()
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			isVictim := !slices.Contains(addresses, address)
			if isVictim && refused.Err() != nil {
				return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
			}
			conn, err := c.clientHosts[0].DialContext(ctx, network, address)
			if isVictim && err == nil {
				conn = connWithoutMetadata{conn}
			}
			return conn, err
		}
		client, err := kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.Dialer(dial),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		c.must(err)
		defer client.Close()
		produce := func(interval time.Duration) {
			for p := range int32(3) {
				client.Produce(c.ctx, &kgo.Record{Topic: "t", Partition: p}, nil)
			}
			time.Sleep(interval)
		}
		// franz-go requests metadata twice at its start, and at most once in five seconds.
		for range 11 {
			produce(time.Second)
		}
		c.running.Go(func() {
			// Write often. Unlike with TCP, a later write to a closed connection would fail at once in this network,
			// and franz-go would then reconnect without a metadata request.
			for c.ctx.Err() == nil {
				produce(10 * time.Millisecond)
			}
		})
		refuse()
		epoch := c.image().Epoch()
		defer c.network.isolate(victim.host)()
		began := time.Now()
		c.must(client.ProduceSync(c.ctx, &kgo.Record{Topic: "t"}).FirstErr())
		if took := time.Since(began); took > 2*frozenFailoverBound+c.timeForSplitVotes(epoch) {
			t.Errorf("the record was acknowledged after %v", took)
		}
	})
}
