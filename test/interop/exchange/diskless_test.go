//go:build e2e

package exchange

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	harness "moldau.dev/moldau/test/harness/moldau"
)

// Java clients in rack a and librdkafka clients in rack b use a diskless topic that has one leader in each of three
// racks. The node in rack c must neither receive nor send records, except for the share group.
func TestClientsOfDisklessTopicStayInTheirRack(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	java := startClientProcess(t, kafka.Tool(ctx, "testdata/DisklessClients.java", "java,diskless_az=a"))
	librdkafka := startClientProcess(t, exec.CommandContext(ctx, *python, "testdata/diskless_clients.py", "ws_az=b"))
	addr := startDisklessCluster(ctx, t).Brokers[2]

	const count = 60
	var written []string
	for _, p := range []*clientProcess{java, librdkafka} {
		written = append(written, strings.Fields(p.run("idempotent", addr, count))...)
		written = append(written, strings.Fields(p.run("transactional", addr, count))...)
	}
	slices.Sort(written)
	read := func(p *clientProcess, application string) {
		t.Helper()
		if d := cmp.Diff(written, slices.Sorted(strings.FieldsSeq(p.run(application, addr, 4*count)))); d != "" {
			t.Errorf("%s (-written +read):\n%.1000s", application, d)
		}
	}
	read(java, "consumer")
	read(librdkafka, "consumer")
	checkRackTraffic(ctx, t, addr)
	read(java, "share")
}

// startDisklessCluster starts a node in each of the racks a, b and c, and creates ordersTopic as a diskless topic.
func startDisklessCluster(ctx context.Context, t *testing.T) *harness.Cluster {
	settings := []string{
		"moldau.store.url=" + t.TempDir(), "log.diskless.enable=true", "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1",
	}
	for key, value := range quickGroups {
		settings = append(settings, key+"="+value)
	}
	c := harness.NewCluster(t, 3, harness.Options{Binary: binary, Overrides: settings})
	for i, rack := range []string{"a", "b", "c"} {
		c.Nodes[i].Overrides = append(c.Nodes[i].Overrides, "broker.rack="+rack)
	}
	c.Start()
	for _, command := range []string{
		"topics create " + ordersTopic + " -p 3 -r 3",
		"configs set group java-share share.auto.offset.reset=earliest share.isolation.level=read_committed",
	} {
		args := append(strings.Fields(command), "-b", c.Brokers[0])
		output, err := exec.CommandContext(ctx, binary, args...).CombinedOutput()
		check(t, err, command+": "+string(output))
	}
	return c
}

// checkRackTraffic checks that only the nodes 1 and 2 have uploaded records and served consumers.
func checkRackTraffic(ctx context.Context, t *testing.T, addr string) {
	cl := must.Get(kgo.NewClient(kgo.SeedBrokers(addr)))(t)
	defer cl.Close()
	for id, hasClients := range map[int]bool{1: true, 2: true, 3: false} {
		status := callStore(ctx, t, cl.Broker(id), storetag.Status).Diskless
		if (status.Uploads > 0) != hasClients || status.SameRackBytes != status.ProducedBytes {
			t.Errorf("node %d (clients in its rack: %t) has the status %+v", id, hasClients, status)
		}
		traffic := callStore(ctx, t, cl.Broker(id), storetag.Traffic)
		wasRead := func(topic storetag.TopicTraffic) bool { return topic.Topic == ordersTopic && topic.BytesOut > 0 }
		if slices.ContainsFunc(traffic, wasRead) != hasClients {
			t.Errorf("node %d (clients in its rack: %t) has the traffic %+v", id, hasClients, traffic)
		}
	}
}

// callStore calls a method of a broker with empty arguments.
func callStore[Args, Result any](
	ctx context.Context, t *testing.T, b *kgo.Broker, method rpc.Method[Args, Result],
) Result {
	var args Args
	response, err := b.Request(ctx, rpc.NewRequest(method, args))
	check(t, err, "call "+method.Name)
	result, err := rpc.ResultOf(method, response)
	check(t, err, "call "+method.Name)
	return result
}
