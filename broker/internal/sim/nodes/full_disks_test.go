//go:build synctests

package nodes

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
)

var fullFor = flag.Duration("full-for", 90*time.Second,
	"virtual duration of TestClusterStaysUsableWhenAllDisksAreFull, at most 10m")

// TestClusterStaysUsableWhenAllDisksAreFull fills the disks of all brokers while clients keep retrying. The metadata
// log must stop growing, or a long outage would use up its remaining space. The cluster must still be able to serve
// reads, restart, and delete a topic.
func TestClusterStaysUsableWhenAllDisksAreFull(t *testing.T) {
	for _, roles := range []string{"xxx", "cccbbb"} {
		t.Run(roles, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := startCluster(t, layout{
					roles: roles, dynamicQuorum: true, keepsMetadata: true, logDirs: 1, latency: time.Millisecond,
				})
				defer c.cancel()
				c.createTopic(keptTopic, 3, nil)
				c.createTopic(trimmedTopic, 3, nil)
				c.must(c.operator.ProduceSync(c.ctx, &kgo.Record{Topic: keptTopic, Value: []byte("kept")}).FirstErr())
				for _, m := range c.brokers {
					m.fillExactly()
				}
				c.consumeMetadataHeadroom()

				retrying, stop := context.WithCancel(c.ctx)
				var clients sync.WaitGroup
				defer clients.Wait()
				defer stop()
				for partition := range int32(partitions) {
					producer := c.client(0, kgo.ProducerBatchCompression(kgo.NoCompression()))
					_, _, err := producer.ProducerID(c.ctx)
					c.must(err)
					r := &kgo.Record{Topic: trimmedTopic, Partition: partition, Value: make([]byte, 50_000)}
					producer.Produce(c.ctx, r, nil)
				}
				if roles == "xxx" {
					// Test topic creation only if every node is both broker and controller. Dedicated controllers would
					// still have free disk space, so the creation would succeed.
					clients.Go(func() {
						for pause(retrying, 5*time.Second) {
							_, _ = c.admin.CreateTopic(retrying, 1, 1, paddingConfig(), "refused")
						}
					})
				}
				time.Sleep(30 * time.Second)
				before := c.image().Offset()
				time.Sleep(*fullFor)
				if grown := c.image().Offset() - before; grown != 0 {
					c.must(fmt.Errorf("%d metadata records in %v on full disks", grown, *fullFor))
				}
				stop()
				c.must(c.readFirstRecord(keptTopic))

				for _, m := range c.machines {
					p, _ := m.current()
					p.terminate()
				}
				time.Sleep(time.Second)
				c.await((*cluster).allServing)
				c.must(c.readFirstRecord(keptTopic))
				_, err := c.admin.DeleteTopic(c.ctx, trimmedTopic)
				c.must(err)
			})
		})
	}
}

// fillExactly fills the disk completely. As on a real disk, the node can reuse space that it frees later, which
// fillDisk does not allow. The metadata log needs this to append again after it has truncated uncommitted records.
func (m *machine) fillExactly() {
	_, disk := m.current()
	total, usable, err := disk.DiskUsage("/")
	m.cluster.must(err)
	m.fillDisk()
	disk.SetCapacity(total - usable)
}

// paddingConfig returns a topic configuration of 16 KB, which is used to grow the metadata log.
func paddingConfig() map[string]*string {
	return map[string]*string{"leader.replication.throttled.replicas": new(strings.Repeat("9:9,", 4000) + "9:9")}
}

// consumeMetadataHeadroom grows the metadata log as much as several hours of NoOp records would, by changing a topic's
// configuration repeatedly. It writes 640 KB if the controllers have free disk space. Otherwise it writes until they
// return KAFKA_STORAGE_ERROR.
func (c *cluster) consumeMetadataHeadroom() {
	for i := 0; i < 40 || c.brokers[0].isController; i++ {
		value := *paddingConfig()["leader.replication.throttled.replicas"] + fmt.Sprintf(",9:%d", 10+i)
		change := []kadm.AlterConfig{{Name: "leader.replication.throttled.replicas", Value: &value}}
		resp, err := c.admin.AlterTopicConfigs(c.ctx, change, keptTopic)
		c.must(err)
		if errors.Is(resp[0].Err, kerr.KafkaStorageError) {
			return
		}
		c.must(resp[0].Err)
	}
}

func (c *cluster) readFirstRecord(topic string) error {
	ctx, cancel := context.WithTimeout(c.ctx, recoveryBound)
	defer cancel()
	start := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}
	consumer := c.client(1, kgo.ConsumePartitions(start))
	if fetches := consumer.PollRecords(ctx, 1); fetches.NumRecords() != 1 {
		return fmt.Errorf("no record of %s can be read: %w", topic, fetches.Err())
	}
	return nil
}
