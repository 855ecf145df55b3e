//go:build e2e

package process

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/history"
	"moldau.dev/moldau/test/harness/moldau"
)

const (
	rollingTopic      = "rolling"
	rollingPartitions = 6
	rollingProducers  = 3
)

// The nodes are restarted one at a time while producers with default settings write to all partitions. The producers
// must see no errors, and no record may be lost or duplicated.
func TestRollingRestartCausesNoErrorsOrDataLoss(t *testing.T) {
	c := startCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	finish := c.startLoad(ctx)
	c.roll(ctx)
	finish()
	c.stop(ctx)
}

// Two nodes are told to stop at the same moment, and each is started again when it has exited. One of them is the
// active controller. The second node must keep running until the first is back.
func TestNodesWaitForEachOtherToStop(t *testing.T) {
	c := startCluster(t, "moldau.shutdown.wait.ms=600000")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	finish := c.startLoad(ctx)
	first := int(activeController(ctx, t, c.client())) - 1
	second := (first + 1) % clusterSize
	c.Nodes[first].Signal(syscall.SIGTERM)
	c.Nodes[second].Signal(syscall.SIGTERM)
	select {
	case <-c.Nodes[first].Exited():
	case <-c.Nodes[second].Exited():
		first, second = second, first
	}
	awaitLog(t, c.Nodes[second].Process, "Waiting until it is safe to stop")
	c.Nodes[first].Start()
	awaitLog(t, c.Nodes[second].Process, "The controller allows this node to stop")
	<-c.Nodes[second].Exited()
	c.Nodes[second].Start()
	finish()
	c.stop(ctx)
}

func TestSecondSignalEndsTheWaitToStop(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "moldau.shutdown.wait.ms=600000")
	if out, code := runCommand(t, c.Nodes[0].Process, "cluster", "may-stop", "1", "--wait", "1m"); code != 0 {
		t.Fatal(out)
	}
	c.Nodes[1].Signal(syscall.SIGTERM)
	awaitLog(t, c.Nodes[1].Process, "node 1 was allowed to stop")
	stop(t, c.Nodes[1].Process)
	awaitLog(t, c.Nodes[1].Process, "Stopping although it is not safe")
}

// awaitLog waits until a process has logged the text.
func awaitLog(t *testing.T, p *moldau.Process, text string) {
	t.Helper()
	must.Eventually(t, text, func() error {
		if log := p.Output(); !strings.Contains(log, text) {
			return fmt.Errorf("the log is:\n%s", log)
		}
		return nil
	})
}

// startLoad creates a topic and starts producers with default settings. Each of their errors fails the test. The
// function finish stops them, and checks that the topic has exactly the acknowledged records.
func (c *cluster) startLoad(ctx context.Context) (finish func()) {
	t := c.t
	_, err := kadm.NewClient(c.client()).CreateTopic(ctx, rollingPartitions, clusterSize,
		map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}, rollingTopic)
	if err != nil {
		t.Fatal(err)
	}
	ledger := history.NewLedger()
	producing, stop := context.WithCancel(ctx)
	t.Cleanup(stop)
	done := make(chan *kgo.Client, rollingProducers)
	for i := range rollingProducers {
		cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		// Get the producer ID before any node stops. franz-go does not retry that request if it is the first one on a
		// connection that the broker closes.
		if _, _, err := cl.ProducerID(ctx); err != nil {
			t.Fatal(err)
		}
		go func() {
			defer func() { done <- cl }()
			ledger.Produce(producing, cl, history.SteadyProducer{
				Name:       fmt.Sprint("producer-", i),
				Topic:      rollingTopic,
				Partitions: rollingPartitions,
				Interval:   2 * time.Millisecond,
				Fail:       func(err error) { t.Error(err) },
			})
		}()
	}
	return func() {
		stop()
		for range rollingProducers {
			if err := (<-done).Flush(ctx); err != nil {
				t.Fatal(err)
			}
		}
		t.Logf("%d records were acknowledged", ledger.AckedRecords())
		if err := ledger.ReadAll(ctx, c.client()); err != nil {
			t.Error(err)
		}
	}
}

// roll restarts the nodes one at a time, and waits for the replicas after each.
func (c *cluster) roll(ctx context.Context) {
	c.t.Helper()
	admin := kadm.NewClient(c.client())
	for _, n := range c.Nodes {
		stop(c.t, n.Process)
		n.Start()
		awaitInSync(ctx, c.t, admin)
	}
}

// awaitInSync waits until every partition has all of its replicas in sync.
func awaitInSync(ctx context.Context, t *testing.T, admin *kadm.Client) {
	t.Helper()
	for {
		topics, err := admin.ListTopics(ctx, rollingTopic)
		inSync := err == nil && len(topics[rollingTopic].Partitions) == rollingPartitions
		for _, p := range topics[rollingTopic].Partitions {
			inSync = inSync && len(p.ISR) == clusterSize
		}
		if inSync {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("the replicas are not in sync: %+v, %v", topics, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
