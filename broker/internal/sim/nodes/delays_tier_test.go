//go:build synctests

package nodes

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

// withTieredDelayTopic passes a follower of partition 0 to the test.
func withTieredDelayTopic(t *testing.T, test func(c *cluster, follower *machine)) {
	bubble.Test(t, func(t *testing.T) {
		c := startCluster(t, layout{roles: "cbbb", logDirs: 1, latency: time.Millisecond, tier: eagerTier})
		defer c.cancel()
		c.createTopic(targetTopic, 3, map[string]*string{"moldau.queue.enable": new("true")})
		c.createTopic(delayTopic, 3, map[string]*string{
			"moldau.delay.target": new(targetTopic), "delete.retention.ms": new("1000"),
			"local.retention.ms": new("1000"),
		})
		test(c, c.machines[c.image().Partition(kafka.TopicPartition{Topic: delayTopic}).Replicas[1]-1])
	})
}

// scheduleForTomorrow returns the offset of a waiting record whose segment is no longer the active one.
func (c *cluster) scheduleForTomorrow() kafka.Offset {
	r := kgo.Record{
		Topic: delayTopic, Value: []byte("v"), Headers: []kgo.RecordHeader{{Key: "deliver-after", Value: []byte("1d")}},
	}
	first := must.Get(c.operator.ProduceSync(c.ctx, new(r)).First())(c.t)
	time.Sleep(6 * time.Second)
	c.must(c.operator.ProduceSync(c.ctx, new(r)).FirstErr())
	return kafka.Offset(first.Offset)
}

func (m *machine) awaitDelayedOffload(offset kafka.Offset) {
	m.cluster.await(func(*cluster) error {
		log, err := m.log(kafka.TopicPartition{Topic: delayTopic})
		if err == nil && log.LocalLogStartOffset() <= offset {
			err = fmt.Errorf("%v still has offset %d on its disk", m, offset)
		}
		return err
	})
}

func TestFollowerWithoutDelayIndexOffloads(t *testing.T) {
	withTieredDelayTopic(t, func(c *cluster, follower *machine) {
		follower.awaitDelayedOffload(c.scheduleForTomorrow())
		follower.kill()
		follower.indexes.Clear()
		follower.release()
		time.Sleep(time.Second)
		c.await(recovered...)
		follower.awaitDelayedOffload(c.scheduleForTomorrow())
	})
}

func TestFullDiskOffloadsAheadOfDelayIndex(t *testing.T) {
	withTieredDelayTopic(t, func(c *cluster, follower *machine) {
		follower.kill()
		follower.isIndexBroken.Store(true)
		follower.release()
		time.Sleep(time.Second)
		c.await(recovered...)
		c.leader(delayTopic, 0).awaitDelayedOffload(c.scheduleForTomorrow())
		follower.fillExactly()
		c.scheduleForTomorrow()
		follower.awaitDelayedOffload(0)
	})
}
