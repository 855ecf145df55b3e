package node

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// Groups work on a single node that is configured with a replication factor of 3 for __consumer_offsets. The topic gets
// as many replicas as there are brokers.
func TestGroupsWorkWithFewerBrokersThanOffsetsReplicationFactor(t *testing.T) {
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
	if count := strings.Count(lines.String(), "too few brokers"); count != 1 {
		t.Errorf("the warning was logged %d times, want once:\n%s", count, &lines)
	}
}
