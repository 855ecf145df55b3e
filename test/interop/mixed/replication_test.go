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

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
)

// TestReplicationSurvivesLeaderFailures replicates a topic on three Moldau brokers under each kind of controller. It
// kills one leader and stops another. No acknowledged record may be lost or duplicated.
func TestReplicationSurvivesLeaderFailures(t *testing.T) { withEachController(t, replicate) }

func replicate(ctx context.Context, t *testing.T, c controller) {
	const size, all = 3, 4
	stop, err := c.start(ctx)
	check(t, err, "start the controller")
	defer func() { check(t, stop(ctx), "stop the controller") }()
	addresses := testport.Addresses(t, all)
	var nodes [all]*moldau.Process
	var options [all]moldau.Options
	start := func(i int) {
		t.Helper()
		nodes[i], err = moldau.Start(ctx, options[i])
		check(t, err, "start a broker")
	}
	for i := range nodes {
		options[i] = moldau.Options{Binary: binary, Dir: t.TempDir(), Overrides: []string{
			"process.roles=broker", fmt.Sprint("node.id=", 10+i), "listeners=PLAINTEXT://" + addresses[i],
			"controller.quorum.bootstrap.servers=" + c.addr,
		}}
		if i < size {
			start(i)
			defer func() { nodes[i].Kill() }()
		}
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.DefaultProduceTopic("events"),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RecordDeliveryTimeout(time.Minute))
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
	awaitFullISR := func() {
		t.Helper()
		for len(partition().ISR) < size {
			if ctx.Err() != nil {
				t.Fatalf("the replicas are not in sync again: %+v", partition())
			}
			time.Sleep(50 * time.Millisecond)
		}
	}

	produce(100)
	awaitFullISR()
	leader := int(partition().Leader) - 10
	nodes[leader].Kill()
	began := time.Now()
	produce(100)
	t.Logf("producing resumed %v after the leader was killed", time.Since(began).Round(time.Millisecond))
	start(leader)
	awaitFullISR()
	leader = int(partition().Leader) - 10
	check(t, nodes[leader].Stop(ctx), "stop the leader")
	if log := nodes[leader].Output(); strings.Contains(log, "Stopping without a controlled shutdown") {
		t.Errorf("the shutdown was not controlled:\n%s", log)
	}
	produce(100)
	start(leader)
	awaitFullISR()

	// A broker that joins late must load a metadata snapshot and then serve the same metadata as the others.
	start(size)
	defer func() { nodes[size].Kill() }()
	if log := nodes[size].Output(); !strings.Contains(log, "Installed a metadata snapshot of the leader") {
		t.Errorf("the new broker did not load a snapshot:\n%s", log)
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(addresses[size]), kgo.ConsumeTopics("events"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	check(t, err, "client")
	defer consumer.Close()
	for got := 0; got < produced; {
		fetches := consumer.PollFetches(ctx)
		check(t, fetches.Err(), "consume")
		fetches.EachRecord(func(r *kgo.Record) {
			if want := fmt.Sprint(got); string(r.Value) != want {
				t.Fatalf("got record %s, want %s", r.Value, want)
			}
			got++
		})
	}
}
