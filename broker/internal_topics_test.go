package broker

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// A node alone has a configuration for production: its groups work, with as many copies of
// their offsets as there can be.
func TestGroupsWorkWithFewerBrokersThanReplicas(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New(), "offsets.topic.replication.factor=3", "group.initial.rebalance.delay.ms=0")
	var mu sync.Mutex
	var lines bytes.Buffer
	n.cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		mu.Lock()
		defer mu.Unlock()
		lines.Write(line)
	}), nil))
	n.start()
	n.createTopic("t", 1, nil)
	n.produce("t", 0, 5)
	n.consume("t", 5, kgo.ConsumerGroup("g"))
	topics, err := n.admin().ListTopicsWithInternal(t.Context(), "__consumer_offsets")
	if err != nil {
		t.Fatal(err)
	}
	if replicas := topics["__consumer_offsets"].Partitions[0].Replicas; len(replicas) != 1 {
		t.Errorf("replicas %v", replicas)
	}
	mu.Lock()
	defer mu.Unlock()
	if said := strings.Count(lines.String(), "too few brokers"); said != 1 {
		t.Errorf("said %d times:\n%s", said, &lines)
	}
}
