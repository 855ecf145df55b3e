package moldautest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/moldautest"
)

// TestClusterSurvivesRepeatedLeaderFailures stops or kills the partition leader three times, and produces before and
// after each failure. No record may be lost.
func TestClusterSurvivesRepeatedLeaderFailures(t *testing.T) {
	// Do not call t.Parallel. The controller elections in this test use real timeouts, which CPU-heavy parallel tests
	// could trigger.
	forEachVariant(t, func(t *testing.T, opts ...moldautest.Option) {
		began := time.Now()
		c := moldautest.StartCluster(t, 3, append(opts, moldautest.WithTopic("t", 1, "min.insync.replicas=2"))...)
		t.Logf("ready after %v", time.Since(began))
		cl := c.Client(kgo.DefaultProduceTopic("t"))
		var want []string
		write := func(what string) {
			t.Helper()
			want = append(want, what)
			began := time.Now()
			if err := cl.ProduceSync(t.Context(), kgo.StringRecord(what)).FirstErr(); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			t.Logf("%s: acknowledged after %v", what, time.Since(began))
		}
		for _, end := range []struct {
			how string
			end func(*moldautest.Broker)
		}{
			{"stop", (*moldautest.Broker).Stop},
			{"kill", (*moldautest.Broker).Kill},
			{"kill", (*moldautest.Broker).Kill},
		} {
			leader := c.Leader("t", 0)
			write(fmt.Sprintf("before the %s of %d", end.how, leader.ID()))
			end.end(leader)
			write(fmt.Sprintf("after the %s of %d", end.how, leader.ID()))
			if next := c.Leader("t", 0); next == leader {
				t.Fatalf("broker %d is down but is still the leader", leader.ID())
			}
			began := time.Now()
			leader.Start()
			t.Logf("broker %d is back after %v", leader.ID(), time.Since(began))
		}
		c.WantRecords("t", want...)
	})
}

// In a synctest bubble, the timeouts with which a cluster detects a dead broker take no real time.
func TestControllerFailsOverInsideSynctestBubble(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 1))
		c.Produce("t", "a")
		controller := c.Controller()
		controller.Kill()
		if next := c.Controller(); next == controller {
			t.Errorf("broker %d is down but is still the active controller", next.ID())
		}
		c.Produce("t", "b")
		c.WantRecords("t", "a", "b")
	})
}

// A broker rarely lags behind the others at startup, so the full tier starts many clusters that compete for the CPUs.
func TestEveryBrokerOfNewClusterListsAllBrokers(t *testing.T) {
	for range testtier.Pick(4, 600) {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			for i, seed := range moldautest.StartCluster(t, 3).Client().SeedBrokers() {
				resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), seed)
				if err != nil {
					t.Fatal(err)
				}
				if len(resp.Brokers) != 3 {
					t.Errorf("broker %d lists %d brokers, want 3", i+1, len(resp.Brokers))
				}
			}
		})
	}
}
