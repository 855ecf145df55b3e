package group

import (
	"cmp"
	"errors"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// validateCommit returns an error if the client may not commit offsets for the group. A client that does not claim
// membership may commit to a group that does not exist. The first offset then creates a simple group.
func (s *Shard) validateCommit(id string, c common.Commit, records []Record) error {
	c.Partitions = func(yield func(string, common.Partition) bool) {
		for _, r := range records {
			if r := r.(OffsetCommit); !yield(r.Topic, common.Partition{TopicID: r.Value.TopicID, Index: r.Partition}) {
				return
			}
		}
	}
	// Older request versions support only the error codes of classic groups.
	isRecentTxnCommit := c.Transactional && c.Version >= 6
	recent := c.Version >= 9 || isRecentTxnCommit
	switch g := s.groups[id]; {
	case g != nil:
		err := g.validateCommit(c)
		if !recent && errors.Is(err, kerr.StaleMemberEpoch) {
			return kerr.IllegalGeneration
		}
		return err
	case c.MemberEpoch < 0:
		return nil
	case recent:
		return kafka.Errorf(kerr.GroupIDNotFound, "Group %s not found.", id)
	default:
		return kerr.IllegalGeneration
	}
}

// commitOffsets handles OffsetCommit.
func (s *Shard) commitOffsets(now time.Time, req *kmsg.OffsetCommitRequest, records []Record) (result, error) {
	c := common.Commit{
		MemberID:    req.MemberID,
		InstanceID:  req.InstanceID,
		MemberEpoch: req.Generation,
		Version:     req.Version,
	}
	if err := s.validateCommit(req.Group, c, records); err != nil {
		return result{}, err
	}
	if g, ok := s.groups[req.Group].(classicGroup); ok {
		g.ExtendSessionAfterCommit(now, req.MemberID)
	}
	return result{Records: records}, nil
}

// commitTxnOffsets handles TxnOffsetCommit. The offsets stay pending until the transaction marker arrives.
func (s *Shard) commitTxnOffsets(
	req *kmsg.TxnOffsetCommitRequest, proof producerstate.VerificationResult, records []Record,
) (result, error) {
	c := common.Commit{
		MemberID:      req.MemberID,
		InstanceID:    req.InstanceID,
		MemberEpoch:   req.Generation,
		Version:       req.Version,
		Transactional: true,
	}
	if err := s.validateCommit(req.Group, c, records); err != nil {
		return result{}, err
	}
	return result{Records: records, Proof: proof, Producer: &coordinator.Producer{
		ID: kafka.ProducerID(req.ProducerID), Epoch: kafka.ProducerEpoch(req.ProducerEpoch),
	}}, nil
}

// validateFetch checks the member ID and epoch of an OffsetFetch request, if it has them.
func (s *Shard) validateFetch(req *kmsg.OffsetFetchRequestGroup) error {
	g, ok := s.groups[req.Group].(modernGroup)
	hasNoMember := req.MemberID == nil && req.MemberEpoch < 0
	if !ok || !g.Kind().CommitsOffsets || hasNoMember {
		return nil
	}
	return g.ValidateFetch(*cmp.Or(req.MemberID, new(string)), req.MemberEpoch)
}

// topicOffsets holds a group's committed offsets for the requested partitions of one topic.
type topicOffsets struct {
	kmsg.OffsetFetchRequestGroupTopic
	committed map[int32]offset.Committed
	// unstable is the set of partitions with a pending transactional commit.
	unstable map[int32]bool
}

// lookUpOffsets returns the offsets that an OffsetFetch request wants from a group, or all of the group's offsets if
// topics is nil. Its cost is bounded by the number of stored offsets, however many partitions the request lists.
func (s *Shard) lookUpOffsets(
	group string, topics []kmsg.OffsetFetchRequestGroupTopic, requireStable bool,
) []topicOffsets {
	if topics == nil {
		for _, topic := range s.offsets.Topics(group) {
			t := kmsg.NewOffsetFetchRequestGroupTopic()
			t.Topic = topic
			t.Partitions = s.offsets.Partitions(group, topic)
			topics = append(topics, t)
		}
	}
	found := make([]topicOffsets, len(topics))
	for i, t := range topics {
		found[i].OffsetFetchRequestGroupTopic = t
		switch committed := s.offsets.OfTopic(group, t.Topic); {
		case len(t.Partitions) >= len(committed):
			found[i].committed = maps.Clone(committed)
		default:
			found[i].committed = make(map[int32]offset.Committed, len(t.Partitions))
			for _, partition := range t.Partitions {
				if c, ok := committed[partition]; ok {
					found[i].committed[partition] = c
				}
			}
		}
		if !requireStable || !s.offsets.HasPending(group) {
			continue
		}
		found[i].unstable = make(map[int32]bool)
		for _, partition := range t.Partitions {
			if s.offsets.IsPending(offset.Key{Group: group, Topic: t.Topic, Partition: partition}) {
				found[i].unstable[partition] = true
			}
		}
	}
	return found
}

// offsetFetchResponse builds the OffsetFetch response for one group.
func offsetFetchResponse(group string, topics []topicOffsets) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = group
	none := new(string)
	for i := range topics {
		t := &topics[i]
		rt := kmsg.NewOffsetFetchResponseGroupTopic()
		rt.Topic = t.Topic
		rt.TopicID = t.TopicID
		rt.Partitions = make([]kmsg.OffsetFetchResponseGroupTopicPartition, len(t.Partitions))
		for i, partition := range t.Partitions {
			rp := &rt.Partitions[i]
			rp.Default()
			rp.Partition = partition
			rp.Offset = -1
			rp.LeaderEpoch = -1
			rp.Metadata = none
			c, ok := t.committed[partition]
			switch {
			case t.unstable[partition]:
				rp.ErrorCode = kerr.UnstableOffsetCommit.Code
			case !ok, !c.TopicID.IsZero() && !kafka.UUID(t.TopicID).IsZero() && c.TopicID != t.TopicID:
				// The group has no committed offset for the partition, or the offset belongs to a deleted topic with
				// the same name.
			default:
				// Point to a copy of the metadata string, so that the whole committed offset struct does not escape to
				// the heap.
				metadata := c.Metadata
				rp.Offset = int64(c.Offset)
				rp.LeaderEpoch = int32(c.LeaderEpoch)
				rp.Metadata = &metadata
				if c.IsMirrored {
					rp.UnknownTags.Set(extension.MirroredOffsetTag, nil)
				}
			}
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// deleteOffsets handles OffsetDelete.
func (s *Shard) deleteOffsets(req *kmsg.OffsetDeleteRequest) (*kmsg.OffsetDeleteResponse, result, error) {
	g := s.groups[req.Group]
	if g == nil {
		return nil, result{}, kerr.GroupIDNotFound
	}
	if err := g.validateOffsetDelete(); err != nil {
		return nil, result{}, err
	}
	var r result
	seen := make(map[offset.Key]struct{})
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	for _, t := range req.Topics {
		rt := kmsg.NewOffsetDeleteResponseTopic()
		rt.Topic = t.Topic
		subscribed := g.subscribed(t.Topic)
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetDeleteResponseTopicPartition()
			rp.Partition = p.Partition
			k := offset.Key{Group: req.Group, Topic: t.Topic, Partition: p.Partition}
			_, committed := s.offsets.Get(k)
			_, duplicate := seen[k]
			switch {
			case subscribed:
				rp.ErrorCode = kerr.GroupSubscribedToTopic.Code
			case !duplicate && (committed || s.offsets.IsPending(k)):
				seen[k] = struct{}{}
				r.Records = append(r.Records, OffsetCommit{Key: k})
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp, r, nil
}
