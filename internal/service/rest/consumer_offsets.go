package rest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/client/browse"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/service"
)

type offsetJSON struct {
	partitionJSON
	Offset   int64  `json:"offset"`
	Metadata string `json:"metadata"`
}

// connectConsumer returns the Kafka connection for a consumer instance. It limits OffsetCommit to version 9, the last
// that uses topic names, because REST API v2 has no topic IDs.
func (p *proxy) connectConsumer(id *service.Identity) (*browse.Conn, error) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.OffsetCommit.Int16(), 9)
	return p.browser.Connect(func(opts ...kgo.Opt) (*kgo.Client, error) {
		return id.NewClient(append(opts, kgo.MaxVersions(versions))...)
	})
}

func (k *consumer) resolve(ctx context.Context, at browse.Position, ids []kafka.TopicPartition) (positions, error) {
	resolver := browse.Resolver{Client: k.conn.Client}
	if !k.readUncommitted {
		resolver.Isolation = 1
	}
	return resolver.Resolve(ctx, at, ids)
}

func (k *consumer) seek(c *call) (any, error) {
	var body struct {
		Offsets    boundedList[offsetJSON]
		Timestamps boundedList[struct {
			partitionJSON
			Timestamp jsonTime
		}]
	}
	if err := service.ReadJSON(c.r, &body); err != nil {
		return nil, err
	}
	to := positions{}
	for _, o := range body.Offsets {
		to[kafka.TopicPartition(o.partitionJSON)] = o.Offset
		if o.Offset < 0 {
			return nil, service.Errorf(http.StatusUnprocessableEntity, "An offset must not be negative. "+
				"To seek to the beginning or end, use positions/beginning or positions/end")
		}
	}
	for _, t := range body.Timestamps {
		found, err := k.resolve(c.ctx, browse.Since(t.Timestamp.Time), []kafka.TopicPartition{
			kafka.TopicPartition(t.partitionJSON),
		})
		if err != nil {
			return nil, err
		}
		maps.Copy(to, found)
	}
	return nil, k.seekAssigned(sortedPartitions(to), func() (positions, error) { return to, nil })
}

func (k *consumer) seekToBeginning(c *call) (any, error) { return nil, k.seekTo(c, browse.Position{}) }
func (k *consumer) seekToEnd(c *call) (any, error)       { return nil, k.seekTo(c, browse.End()) }

func (k *consumer) seekTo(c *call, at browse.Position) error {
	ids, err := c.readPartitions()
	if assigned, _ := k.snapshot(); len(ids) == 0 {
		ids = sortedPartitions(assigned)
	}
	if err != nil || len(ids) == 0 {
		return err
	}
	return k.seekAssigned(ids, func() (positions, error) { return k.resolve(c.ctx, at, ids) })
}

// seekAssigned seeks to the positions that find returns. It fails unless all partitions in ids are assigned to the
// instance.
func (k *consumer) seekAssigned(ids []kafka.TopicPartition, find func() (positions, error)) error {
	assigned, revision := k.snapshot()
	for _, id := range ids {
		if _, ok := assigned[id]; !ok {
			return service.Errorf(40903,
				"Illegal state: no current assignment for partition %v. Assign it, or poll until the group assigns it",
				id)
		}
	}
	to, err := find()
	if err == nil && !k.setPositions(revision, to) {
		return service.Errorf(40903, "Illegal state: the group has rebalanced. Check the assignments, and seek again")
	}
	return err
}

// findPositions replaces each unknown position with the committed offset or, if there is none, with the offset that
// auto.offset.reset selects.
func (k *consumer) findPositions(ctx context.Context, all positions) error {
	var unresolved []kafka.TopicPartition
	for id, offset := range all {
		if offset == unknownOffset {
			unresolved = append(unresolved, id)
		}
	}
	committed, err := k.fetchCommitted(ctx, unresolved)
	for _, o := range committed {
		all[kafka.TopicPartition(o.partitionJSON)] = o.Offset
	}
	unresolved = slices.DeleteFunc(unresolved, func(id kafka.TopicPartition) bool { return all[id] != unknownOffset })
	if err != nil || len(unresolved) == 0 {
		return err
	}
	at, err := browse.ParsePosition(k.reset, time.Time{})
	if err != nil {
		return service.Errorf(40903,
			"Illegal state: the group has no offset for %v, and auto.offset.reset is none. Seek to an offset first",
			unresolved[0])
	}
	found, err := k.resolve(ctx, at, unresolved)
	maps.Copy(all, found)
	return err
}

func (k *consumer) fetchCommitted(ctx context.Context, ids []kafka.TopicPartition) ([]offsetJSON, error) {
	found := []offsetJSON{}
	if len(ids) == 0 {
		return found, nil
	}
	all, err := kadm.NewClient(k.conn.Client).FetchOffsets(ctx, k.name.group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return found, nil
	}
	for _, id := range ids {
		o, ok := all.Lookup(id.Topic, id.Partition)
		err = cmp.Or(err, o.Err)
		if ok && o.At >= 0 {
			found = append(found, offsetJSON{partitionJSON(id), o.At, o.Metadata})
		}
	}
	return found, err
}

func (k *consumer) committedOffsets(c *call) (any, error) {
	ids, err := c.readPartitions()
	if err != nil {
		return nil, err
	}
	assigned, _ := k.snapshot()
	if len(ids) == 0 { // Default to the assigned partitions, because many HTTP clients cannot send a GET with a body.
		ids = sortedPartitions(assigned)
	}
	offsets, err := k.fetchCommitted(c.ctx, ids)
	return object{"offsets": offsets}, err
}

// commitOffsets handles a commit request. The request contains the offsets of the last processed records, so each
// offset is incremented before the commit. A request without offsets commits the current positions.
func (k *consumer) commitOffsets(c *call) (any, error) {
	var body struct{ Offsets boundedList[offsetJSON] }
	if err := service.ReadJSON(c.r, &body); err != nil {
		return nil, err
	}
	for i := range body.Offsets {
		body.Offsets[i].Offset++
	}
	if body.Offsets == nil {
		body.Offsets = k.currentOffsets()
	}
	return []object{}, k.commit(c.ctx, k.member, body.Offsets)
}

func (k *consumer) currentOffsets() (offsets []offsetJSON) {
	all, _ := k.snapshot()
	for _, id := range sortedPartitions(all) {
		if all[id] != unknownOffset {
			offsets = append(offsets, offsetJSON{partitionJSON: partitionJSON(id), Offset: all[id]})
		}
	}
	return offsets
}

// maybeAutoCommit commits the current positions if auto.commit.enable is set and they have changed.
func (k *consumer) maybeAutoCommit(ctx context.Context, member *kgo.Client) error {
	setDirty := func(dirty bool) bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.dirty, dirty = dirty, k.dirty
		return dirty
	}
	if !k.autoCommit || !setDirty(false) {
		return nil
	}
	err := k.commit(ctx, member, k.currentOffsets())
	if err != nil {
		setDirty(true)
	}
	return err
}

// commit commits offsets as the given group member, or without a member ID if member is nil.
func (k *consumer) commit(ctx context.Context, member *kgo.Client, offsets []offsetJSON) error {
	if len(offsets) == 0 {
		return nil
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = k.name.group
	if member != nil {
		req.MemberID, req.Generation = member.GroupMetadata()
	}
	for _, o := range offsets {
		if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != o.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: o.Topic})
		}
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		topic := &req.Topics[len(req.Topics)-1]
		p.Partition = o.Partition
		p.Offset = o.Offset
		p.Metadata = &o.Metadata
		topic.Partitions = append(topic.Partitions, p)
	}
	// Lock to read the consumer's owner and connection, because a rebalance commits offsets concurrently with HTTP
	// requests.
	k.mu.Lock()
	owner, conn := k.owner, k.conn
	k.mu.Unlock()
	resp, err := req.RequestWith(ctx, conn.Client)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch code := kerr.TypedErrorForCode(p.ErrorCode); code {
			case nil:
			case kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID:
				return service.Errorf(40903, "Illegal state: the group has rebalanced, or has active members and "+
					"this instance is not one of them. Poll, and commit again (%s)", code.Message)
			default:
				return owner.Explain(code, kmsg.ACLResourceTypeTopic, t.Topic, kmsg.ACLOperationRead)
			}
		}
	}
	return nil
}
