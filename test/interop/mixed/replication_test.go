//go:build e2e

package mixed

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/moldau"
)

// TestReplication lets three brokers replicate a topic under a foreign controller. One leader
// is killed, another one stopped: no record that was acknowledged is lost, or there twice.
func TestReplication(t *testing.T) { underEach(t, replicate) }

func replicate(ctx context.Context, t *testing.T, c controller) {
	const size, all = 3, 4
	stop, err := c.start(ctx)
	check(t, err, "start the controller")
	defer func() { check(t, stop(ctx), "stop the controller") }()
	addresses, err := moldau.FreeAddresses(all)
	check(t, err, "find ports")
	var nodes [all]*moldau.Process
	var options [all]moldau.Options
	start := func(i int) {
		t.Helper()
		nodes[i], err = moldau.Start(ctx, options[i])
		check(t, err, "start a broker")
	}
	for i := range nodes {
		options[i] = moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
			"process.roles=broker", fmt.Sprint("node.id=", 10+i), "listeners=PLAINTEXT://" + addresses[i], "controller.quorum.bootstrap.servers=" + c.addr,
		}}
		if i < size {
			start(i)
			defer func() { nodes[i].Kill() }()
		}
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.DefaultProduceTopic("events"), kgo.MetadataMinAge(100*time.Millisecond), kgo.RecordDeliveryTimeout(time.Minute))
	check(t, err, "client")
	defer cl.Close()
	adm := kadm.NewClient(cl)
	_, err = adm.CreateTopic(ctx, 1, size, map[string]*string{"min.insync.replicas": new("2")}, "events")
	check(t, err, "create the topic")

	produced := 0
	produce := func(n int) {
		t.Helper()
		for range n {
			if err := cl.ProduceSync(ctx, &kgo.Record{Value: fmt.Append(nil, produced)}).FirstErr(); err != nil {
				t.Fatalf("record %d: %v", produced, err)
			}
			produced++
		}
	}
	partition := func() kadm.PartitionDetail {
		topics, err := adm.ListTopics(ctx, "events")
		check(t, err, "metadata")
		return topics["events"].Partitions[0]
	}
	whole := func() {
		t.Helper()
		for len(partition().ISR) < size {
			if ctx.Err() != nil {
				t.Fatalf("the replicas are not in sync again: %+v", partition())
			}
			time.Sleep(50 * time.Millisecond)
		}
	}

	produce(100)
	whole()
	leader := int(partition().Leader) - 10
	nodes[leader].Kill()
	began := time.Now()
	produce(100)
	t.Logf("produced again %v after the death of the leader", time.Since(began).Round(time.Millisecond))
	start(leader)
	whole()
	leader = int(partition().Leader) - 10
	check(t, nodes[leader].Stop(ctx), "stop the leader")
	if log := nodes[leader].Output(); strings.Contains(log, "Stopping without a controlled shutdown") {
		t.Errorf("the shutdown was not controlled:\n%s", log)
	}
	produce(100)
	start(leader)
	whole()

	// A broker that comes late is sent to a snapshot, and knows all the same.
	start(size)
	defer func() { nodes[size].Kill() }()
	if log := nodes[size].Output(); !strings.Contains(log, "Installed a metadata snapshot of the leader") {
		t.Errorf("the new broker has not begun with a snapshot:\n%s", log)
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(addresses[size]), kgo.ConsumeTopics("events"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	check(t, err, "client")
	defer consumer.Close()
	for got := 0; got < produced; {
		fetches := consumer.PollFetches(ctx)
		check(t, fetches.Err(), "consume")
		fetches.EachRecord(func(r *kgo.Record) {
			if want := fmt.Sprint(got); string(r.Value) != want {
				t.Fatalf("record %s where %s should be", r.Value, want)
			}
			got++
		})
	}
}
