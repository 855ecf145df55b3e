package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// msPerOffset is the distance between the timestamps of two records of parseLog.
const msPerOffset = 1_000_000

type fakeLog struct {
	batches []record.Batch
	epochs  []int32 // epochs holds the leader epoch of each offset.
	epoch   int32   // epoch is the current leader epoch.
	start   int64
}

// parseLog returns a log with one batch for each word of a text. It begins in the leader epoch 3.
//
//	a, a=w, a=       a record with the key a, one with another value, and a tombstone
//	7:a              a record in a transaction of the producer 7
//	commit7, abort7  a marker of that producer
//	_                an offset that compaction has removed
//	|                the log start offset, which takes no offset
//	@4, @failover    the start of the epoch with that last digit, or of one after a failover; it takes no offset
func parseLog(text string) *fakeLog {
	l := &fakeLog{epoch: 3}
	for word := range strings.FieldsSeq(text) {
		switch {
		case word == "|":
			l.start = l.end()
		case word == "@failover":
			l.epoch += int32(kafka.RestoreEpochGap)
		case word[0] == '@':
			l.epoch += int32(word[1]-'0') - l.epoch%10
		case word == "_":
			l.epochs = append(l.epochs, l.epoch)
		default:
			b := parseBatch(word, l.end()*msPerOffset)
			b.SetBaseOffset(kafka.Offset(l.end()))
			b.SetLeaderEpoch(kafka.LeaderEpoch(l.epoch))
			l.batches = append(l.batches, b)
			l.epochs = append(l.epochs, l.epoch)
		}
	}
	return l
}

func parseBatch(word string, atMs int64) record.Batch {
	if kind := word[:len(word)-1]; kind == "commit" || kind == "abort" {
		marker := record.EndTxnMarker{Commit: kind == "commit"}
		return record.NewEndTxnBatch(marker, atMs, kafka.ProducerID(word[len(kind)]-'0'), 0)
	}
	producer, rest, isTransactional := strings.Cut(word, ":")
	key, _, _ := strings.Cut(cmp.Or(rest, word), "=")
	value := []byte(word)
	if strings.HasSuffix(word, "=") {
		value = nil
	}
	builder := record.NewBuilder(record.NewOptions(0))
	builder.Append(atMs, []byte(key), value)
	b := builder.Build()
	if isTransactional {
		b.SetTransactional(kafka.ProducerID(producer[0]-'0'), 0, 0)
	}
	return b
}

func (l *fakeLog) end() int64 { return int64(len(l.epochs)) }

// visible returns the end for an isolation level, and the transactions that were aborted at or after an offset.
func (l *fakeLog) visible(isolation int8, from int64) (end int64, aborted []abortedTransaction) {
	if isolation == int8(replica.ReadUncommitted) {
		return l.end(), nil
	}
	open := map[int64]int64{}
	for _, b := range l.batches {
		id := int64(b.ProducerID())
		first, isOpen := open[id]
		switch {
		case b.IsControl():
			isAbort := b.CRC() == parseBatch(fmt.Sprint("abort", id), b.MaxTimestamp()).CRC()
			if isOpen && isAbort && int64(b.BaseOffset()) >= from {
				aborted = append(aborted, abortedTransaction{ProducerID: id, FirstOffset: first})
			}
			delete(open, id)
		case b.IsTransactional() && !isOpen:
			open[id] = int64(b.BaseOffset())
		}
	}
	return slices.Min(append(slices.Collect(maps.Values(open)), l.end())), aborted
}

// fakeTopic is a topic of the source. All its partitions have the same log.
type fakeTopic struct {
	*fakeLog
	id         kafka.UUID
	partitions int32
	configs    map[string]string
	errorCode  int16
	isDenied   bool
	isReadOnly bool
}

// fakeGroup is a group of the source. It has offsets in partition 0, and a member for each element of members.
type fakeGroup struct {
	isShare, isCopy          bool
	protocolType             string
	offsets                  map[string]int64
	lag                      int64
	members                  []string // Each element is the assigned topic, or "".
	configs                  map[string]string
	errorCode, partitionCode int16
}

// fakeSource is the cluster "source". All its brokers share one listener, and the first one leads all partitions.
type fakeSource struct {
	mu        sync.Mutex // mu guards the fields below.
	clusterID string
	brokers   []int32
	topics    map[string]*fakeTopic
	groups    map[string]*fakeGroup
	// alter can change or replace a response. If it returns nil, the request times out.
	alter func(kmsg.Response) kmsg.Response
	// hasShortFetches limits each partition of a response to one batch.
	hasShortFetches bool
}

func (s *fakeSource) edit(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// put creates or replaces a topic with one partition and an unlimited retention.
func (s *fakeSource) put(name, log string) *fakeTopic {
	topic := &fakeTopic{
		fakeLog: parseLog(log), id: replicatest.TopicID(name), partitions: 1,
		configs: map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"},
	}
	s.edit(func() { s.topics[name] = topic })
	return topic
}

// onResponse lets a function change the responses of one type. It replaces an earlier onResponse or mute.
func onResponse[R kmsg.Response](s *fakeSource, change func(R)) {
	s.edit(func() {
		s.alter = func(resp kmsg.Response) kmsg.Response {
			if typed, ok := resp.(R); ok {
				change(typed)
			}
			return resp
		}
	})
}

// mute lets the requests of the given APIs time out. It replaces an earlier onResponse or mute.
func (s *fakeSource) mute(keys ...kmsg.Key) {
	s.edit(func() {
		s.alter = func(resp kmsg.Response) kmsg.Response {
			if slices.Contains(keys, kmsg.Key(resp.Key())) {
				return nil
			}
			return resp
		}
	})
}

func (s *fakeSource) handle(_ protocol.Header, req kmsg.Request) kmsg.Response {
	resp := req.ResponseKind()
	var wait time.Duration
	s.edit(func() {
		switch req := req.(type) {
		case *kmsg.MetadataRequest:
			s.describe(req, resp.(*kmsg.MetadataResponse))
		case *kmsg.ListOffsetsRequest:
			s.listOffsets(req, resp.(*kmsg.ListOffsetsResponse))
		case *kmsg.OffsetForLeaderEpochRequest:
			s.endEpochs(req, resp.(*kmsg.OffsetForLeaderEpochResponse))
		case *kmsg.FetchRequest:
			wait = s.fetch(req, resp.(*kmsg.FetchResponse))
		case *kmsg.DescribeConfigsRequest:
			s.describeConfigs(req, resp.(*kmsg.DescribeConfigsResponse))
		default:
			s.coordinate(req, resp)
		}
		resp = s.alter(resp)
	})
	time.Sleep(wait)
	return resp
}

func (s *fakeSource) describe(req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	resp.ClusterID = new(s.clusterID)
	resp.ControllerID = s.brokers[0]
	for _, id := range s.brokers {
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: id, Host: "source", Port: 9092})
	}
	for name, topic := range s.topics {
		isRequested := slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
			return t.TopicID == topic.id || *cmp.Or(t.Topic, new("")) == name
		})
		if !isRequested && (req.Topics != nil || topic.isDenied) {
			continue
		}
		if topic.isDenied {
			denied := kmsg.MetadataResponseTopic{Topic: &name, ErrorCode: kerr.TopicAuthorizationFailed.Code}
			resp.Topics = append(resp.Topics, denied)
			continue
		}
		t := kmsg.MetadataResponseTopic{Topic: &name, TopicID: topic.id, ErrorCode: topic.errorCode}
		if topic.isReadOnly {
			t.UnknownTags.Set(extension.StoreTag, nil)
		}
		for id := range topic.partitions {
			t.Partitions = append(t.Partitions, kmsg.MetadataResponseTopicPartition{
				Partition: id, Leader: s.brokers[0], LeaderEpoch: topic.epoch, Replicas: s.brokers, ISR: s.brokers,
			})
		}
		resp.Topics = append(resp.Topics, t)
	}
}

// lookUp returns the log of a topic, and the error code for a request in a leader epoch.
func (s *fakeSource) lookUp(name string, id kafka.UUID, epoch int32) (*fakeLog, int16) {
	for other, topic := range s.topics {
		if other != name && topic.id != id {
			continue
		} else if epoch >= 0 && epoch < topic.epoch {
			return topic.fakeLog, kerr.FencedLeaderEpoch.Code
		}
		return topic.fakeLog, 0
	}
	return new(fakeLog), kerr.UnknownTopicOrPartition.Code
}

func (s *fakeSource) listOffsets(req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	for _, t := range req.Topics {
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			l, code := s.lookUp(t.Topic, kafka.UUID{}, p.CurrentLeaderEpoch)
			offset := max(l.start, (p.Timestamp+msPerOffset-1)/msPerOffset)
			if p.Timestamp == replica.LatestTimestamp {
				offset, _ = l.visible(req.IsolationLevel, 0)
			} else if p.Timestamp >= 0 && offset >= l.end() {
				offset = -1
			}
			topic.Partitions = append(topic.Partitions,
				kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: code, Offset: offset})
		}
		resp.Topics = append(resp.Topics, topic)
	}
}

func (s *fakeSource) endEpochs(req *kmsg.OffsetForLeaderEpochRequest, resp *kmsg.OffsetForLeaderEpochResponse) {
	for _, t := range req.Topics {
		topic := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			l, code := s.lookUp(t.Topic, kafka.UUID{}, p.CurrentLeaderEpoch)
			got := kmsg.OffsetForLeaderEpochResponseTopicPartition{
				Partition: p.Partition, ErrorCode: code, LeaderEpoch: p.LeaderEpoch,
			}
			if end, _ := slices.BinarySearch(l.epochs, p.LeaderEpoch+1); end > 0 {
				got.LeaderEpoch = l.epochs[end-1]
				got.EndOffset = int64(end)
			}
			topic.Partitions = append(topic.Partitions, got)
		}
		resp.Topics = append(resp.Topics, topic)
	}
}

// fetch returns the time for which the broker holds the request.
func (s *fakeSource) fetch(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) time.Duration {
	wait := time.Duration(req.MaxWaitMillis) * time.Millisecond
	for _, t := range req.Topics {
		topic := kmsg.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			l, code := s.lookUp(t.Topic, t.TopicID, p.CurrentLeaderEpoch)
			got := kmsg.NewFetchResponseTopicPartition()
			got.Partition = p.Partition
			got.ErrorCode = code
			got.LogStartOffset = l.start
			got.HighWatermark = l.end()
			got.LastStableOffset, got.AbortedTransactions = l.visible(req.IsolationLevel, p.FetchOffset)
			if p.FetchOffset < l.start || p.FetchOffset > l.end() {
				got.ErrorCode = kerr.OffsetOutOfRange.Code
			}
			for _, b := range l.batches {
				at := int64(b.BaseOffset())
				fits := !s.hasShortFetches && len(got.RecordBatches)+len(b) <= int(p.PartitionMaxBytes)
				hasRoom := fits || got.RecordBatches == nil
				if at >= p.FetchOffset && at < got.LastStableOffset && hasRoom {
					got.RecordBatches = append(got.RecordBatches, b...)
					wait = 0
				}
			}
			topic.Partitions = append(topic.Partitions, got)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return wait
}

func (s *fakeSource) describeConfigs(req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) {
	for _, r := range req.Resources {
		got := kmsg.DescribeConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		if r.ResourceType == kmsg.ConfigResourceTypeGroupConfig {
			got.Configs = configsFrom(kmsg.ConfigSourceGroupConfig, s.groups[r.ResourceName].configs)
		} else if topic := s.topics[r.ResourceName]; topic.configs != nil {
			got.Configs = configsFrom(kmsg.ConfigSourceDynamicTopicConfig, topic.configs)
		} else {
			got.ErrorCode = kerr.TopicAuthorizationFailed.Code
		}
		resp.Resources = append(resp.Resources, got)
	}
}

// coordinate responds to the requests about groups. It leaves other responses empty.
func (s *fakeSource) coordinate(req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.FindCoordinatorResponse:
		for _, key := range req.(*kmsg.FindCoordinatorRequest).CoordinatorKeys {
			resp.Coordinators = append(resp.Coordinators,
				kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: s.brokers[0], Host: "source", Port: 9092})
		}
	case *kmsg.ListGroupsResponse:
		for name, g := range s.groups {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{
				Group: name, ProtocolType: g.protocolType,
				GroupType:  map[bool]string{false: "consumer", true: "share"}[g.isShare],
				GroupState: map[bool]string{false: "Empty", true: "Stable"}[g.members != nil],
			})
		}
	case *kmsg.OffsetFetchResponse:
		for _, asked := range req.(*kmsg.OffsetFetchRequest).Groups {
			g := s.groups[asked.Group]
			got := kmsg.OffsetFetchResponseGroup{Group: asked.Group, ErrorCode: g.errorCode}
			for _, name := range sorts.SortedKeys(g.offsets) {
				got.Topics = append(got.Topics, kmsg.OffsetFetchResponseGroupTopic{
					Topic: name, TopicID: s.topics[name].id, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{
						{Offset: g.offsets[name], ErrorCode: g.partitionCode},
					},
				})
			}
			resp.Groups = append(resp.Groups, got)
		}
	case *kmsg.DescribeShareGroupOffsetsResponse:
		for _, asked := range req.(*kmsg.DescribeShareGroupOffsetsRequest).Groups {
			g := s.groups[asked.GroupID]
			got := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: asked.GroupID, ErrorCode: g.errorCode}
			for name, offset := range g.offsets {
				p := []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{{StartOffset: offset, Lag: g.lag}}
				if g.isCopy {
					p[0].UnknownTags.Set(extension.MirroredOffsetTag, nil)
				}
				got.Topics = append(got.Topics,
					kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: name, Partitions: p})
			}
			resp.Groups = append(resp.Groups, got)
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, name := range req.(*kmsg.ConsumerGroupDescribeRequest).Groups {
			got := kmsg.ConsumerGroupDescribeResponseGroup{Group: name, State: "Stable"}
			for _, topic := range s.groups[name].members {
				var m kmsg.ConsumerGroupDescribeResponseGroupMember
				if topic != "" {
					assigned := kmsg.AssignmentTopicPartition{Topic: topic, Partitions: []int32{0}}
					m.Assignment.TopicPartitions = append(m.Assignment.TopicPartitions, assigned)
				}
				got.Members = append(got.Members, m)
			}
			resp.Groups = append(resp.Groups, got)
		}
	}
}
