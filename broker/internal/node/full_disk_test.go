package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/record"
)

// produceBig produces a 20 kB record, which needs new disk blocks.
func (c *rawClient) produceBig(topic string, partition int32) error {
	c.t.Helper()
	value := fmt.Sprintf("%d-%0*d", sequence.Add(1), 20_000, 0)
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(time.Now().UnixMilli(), nil, []byte(value))
	err := c.produceBatch(topic, partition, b.Build())
	if err == nil {
		c.history.update(func() { c.history.acked[value] = true })
	}
	return err
}

// wantFullDisk checks that appends fail with KAFKA_STORAGE_ERROR and that fetches succeed.
func (c *rawClient) wantFullDisk(topic string, partitions int32) {
	c.t.Helper()
	for p := range partitions {
		if err := c.produceBig(topic, p); !errors.Is(err, kerr.KafkaStorageError) {
			c.t.Errorf("produce to partition %d on a full disk: %v", p, err)
		}
		if records, err := c.fetch(topic, p); err != nil || len(records) == 0 {
			c.t.Errorf("fetch from partition %d on a full disk: %d bytes, %v", p, len(records), err)
		}
	}
}

// TestFullDiskRejectsWritesUntilSpaceIsFreed fills the disk of a running node. Appends fail with KAFKA_STORAGE_ERROR,
// while reads, deletions and admin requests still work. When there is space again, the node recovers without a restart.
func TestFullDiskRejectsWritesUntilSpaceIsFreed(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	n := startNodeOn(t, mem, "log.dirs=/a", "offsets.topic.num.partitions=1")
	n.createTopic("t", 3, nil)
	n.createTopic("obsolete", 3, nil)
	c := n.raw()
	for p := range int32(3) {
		for range 3 {
			if err := errors.Join(c.produceBig("t", p), c.produce("obsolete", p)); err != nil {
				t.Fatal(err)
			}
		}
	}
	mem.SetCapacity(0)
	c.wantFullDisk("t", 3)
	late := c.createUntilRejected()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	admin := n.admin()
	upTo := kadm.Offsets{}
	upTo.AddOffset("t", 0, 2, -1)
	if deleted, err := admin.DeleteRecords(ctx, upTo); err != nil || deleted.Error() != nil {
		t.Errorf("delete records on a full disk: %v, %v", err, deleted.Error())
	}
	if _, err := admin.DeleteTopic(ctx, "obsolete"); err != nil {
		t.Errorf("delete a topic on a full disk: %v", err)
	}
	if _, errs := c.logDirs("t"); errs["/a"] != nil {
		t.Errorf("the log directory of a full disk is offline: %v", errs["/a"])
	}
	mem.SetCapacity(-1)
	for p := range int32(3) {
		if err := c.produceBig("t", p); err != nil {
			t.Errorf("produce to partition %d with space again: %v", p, err)
		}
	}
	for i := range late {
		// With free space, the node creates the partition logs that it could not create while the disk was full.
		must.Eventually(t, "the partition is online", func() bool {
			return c.produce(fmt.Sprintf("late-%d", i), 0) == nil
		})
	}
	n.createTopic("new", 3, nil)
	n.restart()
	for value := range c.history.acked {
		if len(value) < 1000 {
			// Check only the large records of topic t. The short records were produced to other topics.
			delete(c.history.acked, value)
		}
	}
	c.history.checkTail(t, readAll(t, n, "t"), 2)
}

// A full disk is reported by /readyz, the metrics and DescribeLogDirs. The node stays ready, because consumers must
// still be able to reach it.
func TestFullDiskIsReportedByReadinessAndMetrics(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	n := startNodeOn(t, mem, "log.dirs=/a", "moldau.http.listener=localhost:0")
	n.createTopic("t", 1, nil)
	c := n.raw()
	ready := func() string {
		status, body, _ := get(t, "http://"+n.HTTPAddr().String()+"/readyz", "")
		if status != http.StatusOK {
			t.Errorf("status %d: %s", status, body)
		}
		return body
	}
	usable := func() int64 {
		resp := sendRequest[*kmsg.DescribeLogDirsResponse](c, kmsg.NewPtrDescribeLogDirsRequest())
		return resp.Dirs[0].UsableBytes
	}
	if err := c.produceBig("t", 0); err != nil {
		t.Fatal(err)
	}
	mem.SetCapacity(0)
	if err := c.produceBig("t", 0); !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatalf("produce on a full disk: %v", err)
	}
	body := ready()
	if !strings.HasPrefix(body, "ok\nlog.dirs: /a has rejected writes since ") ||
		!strings.Contains(body, "no space left on device") {
		t.Errorf("the readiness of a node with a full disk: %s", body)
	}
	n.scrape().want(1, "moldau_log_directory_refuses_writes", "logdirectory", "/a")
	if free := usable(); free != 0 {
		t.Errorf("a full disk has %d bytes", free)
	}
	mem.SetCapacity(-1)
	must.Eventually(t, "the node notices that there is space", func() bool { return ready() == "ok\n" })
	n.scrape().want(0, "moldau_log_directory_refuses_writes", "logdirectory", "/a")
}

// checkTail checks that the number of records in byPartition equals the number of acknowledged records minus deleted.
func (h *history) checkTail(t *testing.T, byPartition map[int32][]*kgo.Record, deleted int) {
	t.Helper()
	got := 0
	for _, records := range byPartition {
		got += len(records)
	}
	if got != len(h.acked)-deleted {
		t.Errorf("%d records, want %d", got, len(h.acked)-deleted)
	}
}

// createUntilRejected creates topics until the metadata log is out of space, and returns the number of topics created.
func (c *rawClient) createUntilRejected() int {
	c.t.Helper()
	for i := 0; ; i++ {
		req := kmsg.NewPtrCreateTopicsRequest()
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic = fmt.Sprintf("late-%d", i)
		topic.NumPartitions = 1
		topic.ReplicationFactor = 1
		// Use a long config value, so that the metadata log runs out of disk space sooner.
		value := strings.Repeat("1:1,", 4000) + "1:1"
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{
			Name:  "leader.replication.throttled.replicas",
			Value: &value,
		}}
		req.TimeoutMillis, req.Topics = 5000, append(req.Topics, topic)
		created := sendRequest[*kmsg.CreateTopicsResponse](c, req).Topics[0]
		switch err := kerr.ErrorForCode(created.ErrorCode); {
		case errors.Is(err, kerr.KafkaStorageError):
			if created.ErrorMessage == nil || !strings.Contains(*created.ErrorMessage, "full") {
				c.t.Errorf("the error message does not mention the full disk: %v", created.ErrorMessage)
			}
			return i
		case err != nil || i > 500:
			c.t.Fatalf("creation of topic %d on a full disk: %v", i, err)
		}
	}
}

// TestNodeStartsWithZeroBytesFree stops a node whose disk is full, either cleanly or by a power failure, and starts it
// again without free space. The node serves its existing data, and accepts records once there is space.
func TestNodeStartsWithZeroBytesFree(t *testing.T) {
	t.Parallel()
	for name, cleanly := range map[string]bool{"clean stop": true, "power failure": false} {
		t.Run(name, func(t *testing.T) {
			mem := memfs.New()
			n := startNodeOn(t, mem, "log.dirs=/a", syncEveryWrite, "offsets.topic.num.partitions=1")
			n.createTopic("t", 3, nil)
			c := n.raw()
			for p := range int32(3) {
				if err := c.produceBig("t", p); err != nil {
					t.Fatal(err)
				}
			}
			offsets := kadm.Offsets{}
			offsets.AddOffset("t", 0, 1, -1)
			if err := commitOnceLoaded(t.Context(), n.admin(), offsets); err != nil {
				t.Fatal(err)
			}
			mem.SetCapacity(0)
			c.wantFullDisk("t", 3)
			full := mem
			if cleanly {
				n.stop()
			} else {
				full = mem.CrashClone(memfs.CrashOptions{KeepPercent: 50, TearPercent: 50, Seed: 1})
			}
			full.SetCapacity(0)
			n2 := startNodeOn(t, full, "log.dirs=/a", syncEveryWrite, "offsets.topic.num.partitions=1")
			c2 := n2.raw()
			c2.history = c.history
			c2.wantFullDisk("t", 3)
			committed, err := n2.admin().FetchOffsets(t.Context(), crashGroup)
			if o, ok := committed.Lookup("t", 0); err != nil || !ok || o.At != 1 {
				t.Errorf("the group's offset on a full disk: %+v, %v", o, err)
			}
			full.SetCapacity(-1)
			must.Eventually(t, "appends succeed again", func() bool { return c2.produceBig("t", 0) == nil })
			n2.restart()
			c2.history.checkRecords(t, readAll(t, n2, "t"))
		})
	}
}
