// Package metalog keeps a broker's copy of the remote segment metadata, and appends to it.
//
// Every broker follows all partitions of __remote_log_metadata as a consumer, and replays them into one
// remotemeta.Index. It saves the Index in a snapshot file, so that a restart reads only the newer records.
//
// The corresponding Kafka class is TopicBasedRemoteLogMetadataManager. It has no snapshots, and reads a partition from
// its beginning whenever the broker gets a new replica.
package metalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Options configures a Log. All fields are required.
type Options struct {
	Image   func() *metadata.Image
	Brokers peer.Options
	FS      vfs.FS
	// SnapshotPath is the name of the snapshot file.
	SnapshotPath string
	// OnChange is called after records have changed the segments of a partition. It must not block.
	OnChange func(remotemeta.Partition)
	Logger   *slog.Logger
}

// Log is a broker's copy of __remote_log_metadata. It is safe for concurrent use.
type Log struct {
	opts Options
	// fetches carries the long polls, and requests all other requests.
	fetches, requests *peer.Client
	// These channels have capacity 1. hasLost signals that lost has grown.
	leadersChanged, hasLost chan struct{}

	mu    sync.RWMutex // mu guards the fields below. It is a leaf lock.
	index remotemeta.Index
	// topicID identifies the topic from which the index was built, and next holds the position in each of its
	// partitions.
	topicID kafka.UUID
	next    []position
	// advanced is closed and replaced when next changes.
	advanced chan struct{}
	// unsaved is the number of records that the snapshot file lacks.
	unsaved int
	// nextEnds is the lookup of the end offsets that has been requested but has not begun, or nil.
	nextEnds *endsLookup
	// lost lists the partitions that have lost records which the Index includes, and that await their repair.
	lost []int32

	// lookingUp is held during a lookup of the end offsets.
	lookingUp chan struct{}
}

// position is the next offset to read, with the leader epoch of the record before it. With the epoch, the leader
// detects that it has lost that record, even if its log has grown again.
type position struct {
	offset kafka.Offset
	epoch  kafka.LeaderEpoch
}

// retries sets the delays after failed requests.
var retries = backoff.Policy{Min: 20 * time.Millisecond, Max: time.Second}

// requestTimeout limits the time for which Append and Sync retry.
const requestTimeout = 30 * time.Second

// Open returns a Log with the contents of the snapshot file, if that exists and is intact.
func Open(o Options) *Log {
	o.Brokers.MaxResponseBytes = math.MaxInt32
	l := &Log{
		opts: o, fetches: peer.New(o.Brokers), requests: peer.New(o.Brokers),
		leadersChanged: make(chan struct{}, 1), advanced: make(chan struct{}), lookingUp: make(chan struct{}, 1),
		hasLost: make(chan struct{}, 1),
	}
	l.loadSnapshot()
	return l
}

// Read calls fn with the Index, which fn must not modify or retain.
func (l *Log) Read(fn func(*remotemeta.Index)) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	fn(&l.index)
}

func (l *Log) topic() (*metadata.Topic, error) {
	if topic := l.opts.Image().Topic(kafka.RemoteLogMetadataTopic); topic != nil {
		return topic, nil
	}
	return nil, fmt.Errorf("the topic %s does not exist yet", kafka.RemoteLogMetadataTopic)
}

// maxBatchRecords keeps a batch well below max.message.bytes.
const maxBatchRecords = 500

// Append writes records of one partition in order, and returns when the Index includes them. After an error, they may
// still be written.
func (l *Log) Append(ctx context.Context, records ...remotemeta.Record) error {
	for part := range slices.Chunk(records, maxBatchRecords) {
		batch := record.NewBuilder(record.NewOptions(0))
		for _, r := range part {
			batch.Append(time.Now().UnixMilli(), nil, r.AppendTo(nil))
		}
		if err := l.appendBatch(ctx, part[0].Partition, batch.Build()); err != nil {
			return fmt.Errorf("write to %s: %w", kafka.RemoteLogMetadataTopic, err)
		}
	}
	return nil
}

func (l *Log) appendBatch(ctx context.Context, p remotemeta.Partition, batch record.Batch) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var partition int32
	var base kafka.Offset
	err := retry(ctx, func() error {
		topic, err := l.topic()
		if err == nil {
			partition = p.MetadataPartition(topic.NumPartitions())
			base, err = l.requests.Produce(ctx, topic, partition, batch)
		}
		return err
	})
	if err != nil {
		return err
	}
	return l.await(ctx, partition, base+kafka.Offset(batch.Count()))
}

// retry calls try until it succeeds or ctx ends, and then returns its last error.
func retry(ctx context.Context, try func() error) error {
	return retries.Retry(ctx, try, backoff.Always)
}

// await blocks until the Index includes the records of a partition of the metadata topic below end.
func (l *Log) await(ctx context.Context, partition int32, end kafka.Offset) error {
	for {
		l.mu.RLock()
		done, advanced := int(partition) < len(l.next) && l.next[partition].offset >= end, l.advanced
		l.mu.RUnlock()
		if done || end == 0 {
			return nil
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return fmt.Errorf("this broker has not read partition %d up to offset %d: %w", partition, end, ctx.Err())
		}
	}
}

// Sync blocks until the Index includes every record about p that was committed before the call.
func (l *Log) Sync(ctx context.Context, p remotemeta.Partition) error {
	return l.sync(ctx, func(partitions int) []int32 { return []int32{p.MetadataPartition(partitions)} })
}

// SyncAll is like Sync for all partitions.
func (l *Log) SyncAll(ctx context.Context) error {
	return l.sync(ctx, func(partitions int) (all []int32) {
		for i := range int32(partitions) {
			all = append(all, i)
		}
		return all
	})
}

func (l *Log) sync(ctx context.Context, needed func(partitions int) []int32) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := retry(ctx, func() error {
		lookup, err := l.lookUpEnds(ctx)
		if err != nil {
			return err
		}
		for _, partition := range needed(len(lookup.ends)) {
			end := lookup.ends[partition]
			if end.err != nil {
				return fmt.Errorf("partition %d: %w", partition, end.err)
			}
			if err := l.await(ctx, partition, end.offset); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read %s: %w", kafka.RemoteLogMetadataTopic, err)
	}
	return nil
}

// endsLookup is one lookup of the end offsets of all partitions. Its results are valid when done is closed.
type endsLookup struct {
	done chan struct{}
	ends []listedOffset
	err  error
}

type listedOffset struct {
	offset kafka.Offset
	err    error
}

// lookupTimeout limits how long one unresponsive broker delays a lookup of the end offsets.
const lookupTimeout = 3 * time.Second

// lookUpEnds returns a lookup that began after the call. Concurrent callers share it, because a broker may become the
// leader of thousands of partitions at once.
func (l *Log) lookUpEnds(ctx context.Context) (*endsLookup, error) {
	l.mu.Lock()
	if l.nextEnds == nil {
		l.nextEnds = &endsLookup{done: make(chan struct{})}
	}
	lookup := l.nextEnds
	l.mu.Unlock()
	select {
	case <-lookup.done:
		return lookup, lookup.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case l.lookingUp <- struct{}{}:
		defer func() { <-l.lookingUp }()
	}
	l.mu.Lock()
	isPending := l.nextEnds == lookup
	if isPending {
		l.nextEnds = nil
	}
	l.mu.Unlock()
	if isPending {
		lookup.ends, lookup.err = l.listOffsets(ctx, latestTimestamp)
		close(lookup.done)
	}
	return lookup, lookup.err
}

// These are special timestamps of ListOffsets.
const (
	latestTimestamp   = -1
	earliestTimestamp = -2
)

// listOffsets asks the leaders of all partitions for an offset.
func (l *Log) listOffsets(ctx context.Context, timestamp int64) ([]listedOffset, error) {
	topic, err := l.topic()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	results := slices.Repeat([]listedOffset{{err: kerr.LeaderNotAvailable}}, topic.NumPartitions())
	var wg sync.WaitGroup
	for leader, partitions := range byLeader(topic) {
		wg.Go(func() {
			req := kmsg.NewPtrListOffsetsRequest()
			req.Version = req.MaxVersion()
			req.ReplicaID = int32(kafka.NoNode)
			req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic.Name}}
			for _, id := range partitions {
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{
					Partition: id, CurrentLeaderEpoch: int32(topic.Partition(id).LeaderEpoch), Timestamp: timestamp,
				})
			}
			resp, err := l.requests.Do(ctx, leader, req)
			if err != nil {
				for _, id := range partitions {
					results[id].err = err
				}
				return
			}
			for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
				for _, p := range t.Partitions {
					if slices.Contains(partitions, p.Partition) {
						results[p.Partition] = listedOffset{kafka.Offset(p.Offset), kerr.ErrorForCode(p.ErrorCode)}
					}
				}
			}
		})
	}
	wg.Wait()
	return results, nil
}

func byLeader(topic *metadata.Topic) map[kafka.NodeID][]int32 {
	leaders := map[kafka.NodeID][]int32{}
	for id, p := range topic.Partitions() {
		if p.Leader != kafka.NoNode {
			leaders[p.Leader] = append(leaders[p.Leader], id)
		}
	}
	return leaders
}

// Follow must be called with every change of the cluster metadata, after Options.Image has begun to return it.
func (l *Log) Follow(delta *metadata.Delta) {
	for _, change := range delta.Topics() {
		if change.New != nil && change.New.Name == kafka.RemoteLogMetadataTopic {
			select {
			case l.leadersChanged <- struct{}{}:
			default: // A restart of the fetches is already pending.
			}
		}
	}
}

// Run reads the topic until ctx is done. It then saves the snapshot and closes the Log.
func (l *Log) Run(ctx context.Context) error {
	defer l.fetches.Close()
	defer l.requests.Close()
	var repairs sync.WaitGroup
	defer repairs.Wait()
	repairs.Go(func() { l.runRepairs(ctx) })
	save := time.NewTicker(snapshotInterval)
	defer save.Stop()
	for ctx.Err() == nil {
		stop := l.startFetches(ctx)
		for changed := false; !changed && ctx.Err() == nil; {
			select {
			case <-save.C:
				l.saveSnapshot(false)
			case <-l.leadersChanged:
				changed = true
			case <-ctx.Done():
			}
		}
		stop()
	}
	l.saveSnapshot(true)
	return nil
}

// startFetches starts one goroutine per leader of the topic, and returns a function that stops them.
func (l *Log) startFetches(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	if topic, err := l.topic(); err == nil {
		l.mu.Lock()
		if l.topicID != topic.ID {
			l.index.Clear()
			l.topicID = topic.ID
			l.next = nil
		}
		for len(l.next) < topic.NumPartitions() {
			l.next = append(l.next, position{epoch: kafka.NoLeaderEpoch})
		}
		l.mu.Unlock()
		for leader, partitions := range byLeader(topic) {
			wg.Go(func() {
				for ctx.Err() == nil {
					// A failure is usually due to a leader change. The callers of Append and Sync report a lasting one.
					_ = retry(ctx, func() error { return l.fetch(ctx, topic, leader, partitions) })
				}
			})
		}
	}
	return func() {
		cancel()
		wg.Wait()
		l.fetches.Disconnect(func(kafka.NodeID) bool { return true })
	}
}

// These are the limits of a fetch.
const (
	fetchMaxWait  = 5 * time.Second
	fetchMaxBytes = 1 << 20
)

// fetch reads the next records of some partitions from their leader, and replays them.
func (l *Log) fetch(ctx context.Context, topic *metadata.Topic, leader kafka.NodeID, partitions []int32) error {
	req := kmsg.NewPtrFetchRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(kafka.NoNode)
	req.SessionEpoch = -1
	req.MaxWaitMillis = int32(fetchMaxWait.Milliseconds())
	req.MinBytes = 1
	req.MaxBytes = fetchMaxBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic.Name, TopicID: topic.ID}}
	l.mu.RLock()
	for _, id := range partitions {
		p := l.next[id].request(id)
		p.CurrentLeaderEpoch = int32(topic.Partition(id).LeaderEpoch)
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	l.mu.RUnlock()
	resp, err := l.fetches.Do(ctx, leader, req)
	if err != nil {
		return err
	}
	return l.handle(ctx, resp.(*kmsg.FetchResponse), partitions)
}

// request returns the part of a Fetch request that reads a partition from the position.
func (at position) request(partition int32) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	p.PartitionMaxBytes = fetchMaxBytes
	p.FetchOffset = int64(at.offset)
	p.LastFetchedEpoch = int32(at.epoch)
	return p
}

// handle applies the response to a fetch of the given partitions.
func (l *Log) handle(ctx context.Context, resp *kmsg.FetchResponse, partitions []int32) error {
	failure, size := kerr.ErrorForCode(resp.ErrorCode), 0
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err := kerr.ErrorForCode(p.ErrorCode)
			switch {
			case !slices.Contains(partitions, p.Partition):
			case errors.Is(err, kerr.OffsetOutOfRange):
				l.rewind(ctx, p.Partition)
			case err == nil && p.DivergingEpoch.EndOffset >= 0:
				l.goBack(p.Partition, l.forkOf(p))
			case err == nil:
				if err = l.replay(p.Partition, p.RecordBatches); err == nil {
					size += len(p.RecordBatches)
				}
			}
			failure = errors.Join(failure, err)
		}
	}
	if size > 0 {
		return nil // Do not back off while other partitions make progress.
	}
	return failure
}

// forkOf returns the position at which to continue after a response with a diverging epoch. If the log lacks the whole
// epoch of the last record that was read, a leader may have returned whose unread records begin at any earlier offset.
func (l *Log) forkOf(p kmsg.FetchResponseTopicPartition) position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if end := p.DivergingEpoch; kafka.LeaderEpoch(end.Epoch) == l.next[p.Partition].epoch {
		return position{kafka.Offset(end.EndOffset), kafka.LeaderEpoch(end.Epoch)}
	}
	return position{kafka.Offset(max(p.LogStartOffset, 0)), kafka.NoLeaderEpoch}
}

// rewind reads a partition again from its start, after it has lost records.
func (l *Log) rewind(ctx context.Context, partition int32) {
	starts, err := l.listOffsets(ctx, earliestTimestamp)
	if err == nil && starts[partition].err == nil {
		l.goBack(partition, position{starts[partition].offset, kafka.NoLeaderEpoch})
	}
}

// goBack continues a partition that has lost records at a position that its log has. The Index keeps the effect of the
// lost records, because it may hold the only reference to a segment (see repair.go).
func (l *Log) goBack(partition int32, to position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	from := l.next[partition]
	if to.epoch != kafka.NoLeaderEpoch {
		to.offset = min(to.offset, from.offset) // That epoch can be longer in the new log than in the old one.
	}
	l.opts.Logger.Error("A partition of the remote log metadata has lost records, so remote segments may be missing",
		"partition", partition, "offset", int64(from.offset), "nextOffset", int64(to.offset),
		"hint", "run 'moldau store check', and keep retention.ms=-1 on "+kafka.RemoteLogMetadataTopic)
	l.next[partition] = to
	if to.offset < from.offset {
		l.lost = append(l.lost, partition)
		select {
		case l.hasLost <- struct{}{}:
		default: // A repair is already pending.
		}
	}
}

// replay applies the complete batches of a fetch response.
func (l *Log) replay(partition int32, batches []byte) error {
	changed := map[remotemeta.Partition]bool{}
	defer func() {
		for p := range changed {
			l.opts.OnChange(p)
		}
	}()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(batches) > 0 {
		close(l.advanced)
		l.advanced = make(chan struct{})
	}
	for b, rest, err := record.Read(batches); err == nil; b, rest, err = record.Read(rest) {
		if err := b.Check(); err != nil {
			return err
		}
		for r, err := range b.Records(record.MaxStoredDecompressed) {
			switch {
			case b.IsControl(), err == nil && b.Offset(&r) < l.next[partition].offset:
				continue
			}
			var decoded remotemeta.Record
			if err == nil {
				decoded, _, err = remotemeta.Decode(r.Value)
			}
			if err == nil && l.index.Apply(decoded) {
				changed[decoded.Partition] = true
			} else if err != nil && !errors.Is(err, remotemeta.ErrUnknownRecord) {
				l.opts.Logger.Warn("Skipping an invalid record of the remote log metadata",
					"partition", partition, "offset", int64(b.BaseOffset()), "error", err)
			}
			l.unsaved++
		}
		if b.NextOffset() > l.next[partition].offset {
			l.next[partition] = position{b.NextOffset(), b.LeaderEpoch()}
		}
	}
	return nil
}
