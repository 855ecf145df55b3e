package node

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
)

// decompressionBomb returns a valid batch of a few KiB or MiB that holds one record of 150 MiB.
func decompressionBomb(codec compress.Codec) []byte {
	o := record.NewOptions(0)
	o.Codec = codec
	b := record.NewBuilder(o)
	b.Append(time.Now().UnixMilli(), nil, make([]byte, 150*mib))
	return b.Build()
}

// bombsPerTopic is the number of decompression bombs that are produced concurrently to each of two topics. The total
// exceeds the number of batches that the broker decompresses at once.
const bombsPerTopic = 2

// TestDecompressionBombsAreRejected concurrently produces batches that would exhaust the memory if they were fully
// decompressed.
func TestDecompressionBombsAreRejected(t *testing.T) {
	if race.Enabled {
		t.Skip("decompressing that much takes minutes with the race detector")
	}
	n := startNodeOn(t, memfs.New(), "message.max.bytes=100000000")
	n.createTopic("t", 1, nil)
	n.createTopic("recompressed", 1, map[string]*string{"compression.type": kadm.StringPtr("lz4")})
	for name, codec := range map[string]compress.Codec{
		"zstd": compress.Zstd,
		"gzip": compress.Gzip,
		"lz4":  compress.LZ4,
	} {
		t.Run(name, func(t *testing.T) {
			if codec != compress.LZ4 {
				testtier.RequireFull(t)
			}
			batch := decompressionBomb(codec)
			before, peak := heapInUse(), peakHeap()
			var wg sync.WaitGroup
			for _, topic := range []string{"t", "recompressed"} {
				for range testtier.Pick(1, bombsPerTopic) {
					c := n.raw()
					c.topicID(topic)
					wg.Go(func() {
						if err := c.produceBatch(topic, 0, append([]byte(nil), batch...)); err == nil {
							t.Errorf("a bomb of %d bytes was accepted", len(batch))
						}
					})
				}
			}
			wg.Wait()
			top := peak()
			t.Logf("%d bytes; heap %d MiB before, %d at its peak", len(batch), before/mib, top/mib)
			if top > before+1000*mib {
				t.Errorf("bombs of %d bytes: the heap grew from %d to %d MiB", len(batch), before/mib, top/mib)
			}
		})
	}
	if err := n.raw().produce("t", 0); err != nil {
		t.Error(err)
	}
}

// TestGroupCoordinatorEnforcesSizeLimits exceeds the limits on offset metadata, group size and assignment size.
func TestGroupCoordinatorEnforcesSizeLimits(t *testing.T) {
	t.Parallel()
	n := startNodeOn(t, memfs.New(), "group.initial.rebalance.delay.ms=0", "group.max.size=5")
	n.createTopic("t", 1, nil)
	c := n.raw()
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = "g"
	join.ProtocolType = "consumer"
	join.SessionTimeoutMillis = 10_000
	join.RebalanceTimeoutMillis = 500
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{0, 1}}}
	c.obtainMemberID(join)

	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation = "offsets", -1
	metadata := strings.Repeat("m", 4097) // Exceed offset.metadata.max.bytes, which is 4096, by one byte.
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      "t",
		TopicID:    c.topicID("t"),
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1, Metadata: &metadata}},
	}}
	// Retry, because offset commits fail with another error while the group coordinator is loading.
	must.Eventually(t, "the commit is rejected", func() bool {
		committed := sendRequest[*kmsg.OffsetCommitResponse](c, commit)
		err := kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode)
		if err == nil {
			t.Fatalf("a commit with %d bytes of metadata was accepted", len(metadata))
		}
		return errors.Is(err, kerr.OffsetMetadataTooLarge)
	})

	// Try to add more members than group.max.size allows. The first JoinGroup request of each member only obtains a
	// member ID.
	rejected := 0
	var ids []string
	for range 10 {
		resp := sendRequest[*kmsg.JoinGroupResponse](c, join)
		if errors.Is(kerr.ErrorForCode(resp.ErrorCode), kerr.GroupMaxSizeReached) {
			rejected++
		}
		ids = append(ids, resp.MemberID)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, id := range ids {
		cl := n.raw()
		again := *join
		again.MemberID = id
		wg.Go(func() {
			resp := sendRequest[*kmsg.JoinGroupResponse](cl, &again)
			mu.Lock()
			defer mu.Unlock()
			if errors.Is(kerr.ErrorForCode(resp.ErrorCode), kerr.GroupMaxSizeReached) {
				rejected++
			}
		})
	}
	wg.Wait()
	// Do not expect an exact number of rejected members. It depends on timing, because members that do not rejoin
	// during a rebalance are removed. The group must still never exceed group.max.size.
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{"g"}
	members := len(sendRequest[*kmsg.DescribeGroupsResponse](c, describe).Groups[0].Members)
	if rejected == 0 || members > 5 {
		t.Errorf("%d of 10 members were rejected and %d are in the group, want at least 1 and at most 5",
			rejected, members)
	}

	// Make the record of a group, which holds the metadata and assignments of its members, too large to store.
	big := *join
	big.Group = "big"
	// Both the client and the coordinator use the rebalance timeout as the deadline for SyncGroup. A short timeout
	// expires on a busy machine.
	big.RebalanceTimeoutMillis = 60_000
	big.MemberID = c.obtainMemberID(&big)
	big.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, 2*mib)}}
	joined := sendRequest[*kmsg.JoinGroupResponse](c, &big)
	if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
		t.Fatalf("JoinGroup with large metadata: %v", err)
	}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group = "big"
	sync.MemberID = joined.MemberID
	sync.Generation = joined.Generation
	sync.ProtocolType = kmsg.StringPtr("consumer")
	sync.Protocol = kmsg.StringPtr("range")
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{
		MemberID:         joined.MemberID,
		MemberAssignment: make([]byte, 2*mib),
	}}
	// Kafka also reports a group record that is too large as UNKNOWN_SERVER_ERROR.
	synced := sendRequest[*kmsg.SyncGroupResponse](c, sync)
	if err := kerr.ErrorForCode(synced.ErrorCode); !errors.Is(err, kerr.UnknownServerError) {
		t.Errorf("SyncGroup for an oversized group returned %v, want UNKNOWN_SERVER_ERROR", err)
	}
	n.produce("t", 0, 10)
}

// TestFetchSessionsAreBounded opens far more fetch sessions than the session cache can hold.
func TestFetchSessionsAreBounded(t *testing.T) {
	n := startNodeOn(t, memfs.New(), "max.incremental.fetch.session.cache.slots=50")
	n.createTopic("t", 50, nil)
	c := n.raw()
	id := c.topicID("t")
	before := heapInUse()
	cached := map[int32]bool{}
	for range 2000 {
		fetch := kmsg.NewPtrFetchRequest()
		topic := kmsg.NewFetchRequestTopic()
		topic.Topic, topic.TopicID = "t", id
		for p := range int32(50) {
			partition := kmsg.NewFetchRequestTopicPartition()
			partition.Partition, partition.PartitionMaxBytes = p, 1
			topic.Partitions = append(topic.Partitions, partition)
		}
		fetch.SessionEpoch = 0 // A fetch with session epoch 0 creates a new fetch session.
		fetch.MaxBytes, fetch.Topics = 1, append(fetch.Topics, topic)
		if resp := sendRequest[*kmsg.FetchResponse](c, fetch); resp.SessionID != 0 {
			cached[resp.SessionID] = true
		}
	}
	if grown := heapInUse() - before; grown > 20*mib {
		t.Errorf("2000 sessions of 50 partitions: the heap grew by %d MiB", grown/mib)
	}
	if len(cached) == 0 || len(cached) > 50 {
		t.Errorf("%d sessions were cached, want 1 to 50 because recent sessions cannot be evicted", len(cached))
	}
}
