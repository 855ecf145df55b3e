//go:build e2e

package process

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/test/harness/history"
	"moldau.dev/moldau/test/harness/moldau"
)

var scaleUpPartitions = flag.Int("scale-up.partitions", 60,
	"the number of partitions in TestFourthBrokerReceivesItsShare, a multiple of 20")

// A fourth broker joins while a producer writes. It must receive its share without a command, with at most 1.2 times
// the minimum number of moves. With -v and -scale-up.partitions=3000, this is the benchmark of the balancer.
func TestFourthBrokerReceivesItsShare(t *testing.T) {
	const perTopic = 20
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	c := startCluster(t, "moldau.balancer.delay.ms=0")
	cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	var topics []string
	for i := range *scaleUpPartitions / perTopic {
		topics = append(topics, fmt.Sprint("topic-", i))
	}
	created, err := kadm.NewClient(cl).CreateTopics(ctx, perTopic, clusterSize,
		map[string]*string{"min.insync.replicas": new("2")}, topics...)
	if err := cmp.Or(err, created.Error()); err != nil {
		t.Fatal(err)
	}
	ledger := history.NewLedger()
	producing, stopProducing := context.WithCancel(ctx)
	var producer sync.WaitGroup
	defer producer.Wait()
	defer stopProducing()
	producer.Go(func() {
		ledger.Produce(producing, cl, history.SteadyProducer{
			Name:       "producer",
			Topic:      topics[0],
			Partitions: perTopic,
			Interval:   2 * time.Millisecond,
			Fail:       func(err error) { t.Error(err) },
		})
	})

	began := time.Now()
	fourth := c.addBroker(4)
	operator := admin.New(c.client(), admin.Options{})
	status := awaitIdleBalancer(ctx, t, operator)
	minimum, moved := len(topics)*perTopic*clusterSize/4, int(status.StartedMoves["new-broker"])
	t.Logf("%d replicas moved in %v, which is %.2f times the minimum of %d",
		moved, time.Since(began).Round(time.Second), float64(moved)/float64(minimum), minimum)
	if moved > minimum*12/10 {
		t.Errorf("the balancer moved %d replicas, and the minimum is %d", moved, minimum)
	}
	nodes, err := operator.ListNodes(ctx)
	if err != nil || len(nodes) != 4 || nodes[3].Replicas != minimum {
		t.Errorf("the fourth broker does not have %d replicas: %+v, %v", minimum, nodes, err)
	}
	stopProducing()
	producer.Wait()
	if err := cmp.Or(cl.Flush(ctx), ledger.ReadAll(ctx, c.client())); err != nil {
		t.Error(err)
	}
	stop(t, fourth)
	c.stop(ctx)
}

// addBroker starts a node that is only a broker.
func (c *cluster) addBroker(id int) *moldau.Process {
	c.t.Helper()
	p, err := moldau.Launch(moldau.Options{
		Binary: binary,
		Dir:    c.t.TempDir(),
		Overrides: []string{
			fmt.Sprint("node.id=", id), "process.roles=broker", "listeners=PLAINTEXT://127.0.0.1:0",
			"controller.quorum.bootstrap.servers=" + strings.Join(c.Controllers, ","),
		},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	await(c.t, p)
	return p
}

func awaitIdleBalancer(ctx context.Context, t *testing.T, operator *admin.Client) *operations.BalancerStatus {
	t.Helper()
	for {
		status, err := operator.BalancerStatus(ctx)
		if err == nil && status.State == operations.BalancerIdle {
			return status
		}
		if pause.For(ctx, 200*time.Millisecond) != nil {
			t.Fatalf("the balancer is not idle: %+v, %v", status, err)
		}
	}
}
