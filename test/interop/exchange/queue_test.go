//go:build e2e

package exchange

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	harness "moldau.dev/moldau/test/harness/moldau"
)

// Each client releases the record "retry" twice and accepts the others. Two records of the same compressed batch have
// expired. Afterwards, Kafka's own decoder reads the share state.
func TestShareConsumersSeeBackoffAndExpiry(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	clients := map[string]*clientProcess{
		"java":       startClientProcess(t, kafka.Tool(ctx, "testdata/QueueClients.java")),
		"librdkafka": startClientProcess(t, exec.CommandContext(ctx, *python, "testdata/queue_clients.py")),
	}
	addr := startQueue(ctx, t)
	for group, p := range clients {
		output := p.run(group, addr, 5)
		t.Logf("%s: %s", group, output)
		var firstMs, secondMs int
		_, err := fmt.Sscanf(output, "retry/1 fresh/1 plain/1 retry/2 %d retry/3 %d", &firstMs, &secondMs)
		if err != nil || firstMs < 1000 || secondMs < 2000 {
			t.Errorf("%s: want three records, and retries after 1000 and 2000 ms (%v)", group, err)
		}
	}
	state := clients["java"].run("state", addr, 0)
	for _, want := range []string{"ShareSnapshotValue(", "ShareUpdateValue(", "deliveryState=0, deliveryCount=2"} {
		if !strings.Contains(state, want) {
			t.Errorf("Kafka has not decoded %q: %s", want, state)
		}
	}
}

// startQueue starts a node with the topic "jobs" and a group for each client, and returns its address.
func startQueue(ctx context.Context, t *testing.T) string {
	settings := []string{
		"offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"share.coordinator.snapshot.update.records.per.snapshot=2",
	}
	for key, value := range quickGroups {
		settings = append(settings, key+"="+value)
	}
	c := harness.NewCluster(t, 1, harness.Options{Binary: binary, Overrides: settings})
	c.Start()
	const group = " share.auto.offset.reset=earliest moldau.share.retry.backoff.ms=1000 " +
		"moldau.share.record.max.age.ms=3600000"
	for _, command := range []string{
		"topics create jobs -p 1 -c moldau.queue.enable=true",
		"configs set group java" + group, "configs set group librdkafka" + group,
	} {
		args := append(strings.Fields(command), "-b", c.Brokers[0])
		output, err := exec.CommandContext(ctx, binary, args...).CombinedOutput()
		check(t, err, command+": "+string(output))
	}
	cl := must.Get(kgo.NewClient(kgo.SeedBrokers(c.Brokers...), kgo.DefaultProduceTopic("jobs")))(t)
	defer cl.Close()
	expiresIn := func(d time.Duration) []kgo.RecordHeader {
		return []kgo.RecordHeader{{Key: "expires-at", Value: time.Now().Add(d).AppendFormat(nil, time.RFC3339)}}
	}
	check(t, cl.ProduceSync(ctx,
		&kgo.Record{Value: []byte("retry"), Key: make([]byte, 1000)}, // The key makes compression worthwhile.
		&kgo.Record{Value: []byte("expired"), Headers: expiresIn(-time.Second)},
		&kgo.Record{Value: []byte("fresh"), Headers: expiresIn(time.Hour)},
		&kgo.Record{Value: []byte("old"), Timestamp: time.Now().Add(-2 * time.Hour)},
		&kgo.Record{Value: []byte("plain")},
	).FirstErr(), "produce")
	return c.Brokers[0]
}
