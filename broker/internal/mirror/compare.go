package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
)

// probe holds what the lookups have found out about one partition of the source.
type probe struct {
	tp    kafka.TopicPartition
	route route
	// err is the first failure. Later steps skip the probe.
	err                    error
	sourceStart, sourceEnd kafka.Offset
	// isr holds the source's in-sync replicas, and isLeader is their verdict on the route. hasDoubt is
	// true if the source's metadata may have changed nevertheless.
	isr      []kafka.NodeID
	isLeader verdict.Verdict
	hasDoubt bool

	// log is the local log, of which the offsets from start up to end are compared.
	replica    *replica.Replica
	log        *storage.Log
	start, end kafka.Offset
	// common is the offset up to which the leader epochs of the logs agree. It can be below start.
	common kafka.Offset
	// content is the result of comparing the batches before common.
	content content
	// lastWrittenMs is the timestamp of the local batch before common, or 0 if the log no longer has that batch.
	lastWrittenMs int64
	// missesDeletes is true if the mirror would halt with MissedDeletes as soon as it continued at common.
	missesDeletes bool
	aborted       []mirrortag.Transaction
	// maySpan is true unless it is proven that no locally committed transaction spans common.
	maySpan bool
	// undecided, revived and lacksStart are as in mirrortag.PartitionDifference.
	undecided, revived kafka.Offset
	lacksStart         bool
	// retention is that of the source's topic.
	retention retention
}

type content int8

const (
	// contentUnknown means that retention or compaction has removed the batch on one side.
	contentUnknown content = iota
	contentSame
	contentDiffers
)

func newProbe(local *replica.Replica, r route, end kafka.Offset) *probe {
	log := local.Log()
	return &probe{
		tp: log.TopicPartition(), route: r, replica: local, log: log, start: min(log.LogStartOffset(), end), end: end,
	}
}

// overlaps reports whether both logs still have the offset before common.
func (p *probe) overlaps() bool { return p.common > max(p.start, p.sourceStart) }

// isCut reports whether the local log has both common and other records, so that a transaction can span common.
func (p *probe) isCut() bool { return p.overlaps() && p.common < p.end && p.content != contentDiffers }

// leader sends requests about the partitions that one broker of the source leads.
type leader struct {
	client *peer.Client
	id     kafka.NodeID
	// storeTimeout is how long a read waits for an object store on either side. The probe fails afterwards.
	storeTimeout time.Duration
}

// lookupStoreTimeout is the storeTimeout of the lookups that a client waits for. A worker must not wait.
const lookupStoreTimeout = 10 * time.Second

// askLeaders groups the probes that have not failed by their leaders, and calls ask for all groups concurrently.
func (s *source) askLeaders(probes []*probe, ask func(leader, []*probe)) {
	groups := map[kafka.NodeID][]*probe{}
	for _, p := range selectProbes(probes, nil) {
		groups[p.route.leader] = append(groups[p.route.leader], p)
	}
	var all sync.WaitGroup
	for id, group := range groups {
		all.Go(func() { ask(leader{s.lookups, id, lookupStoreTimeout}, group) })
	}
	all.Wait()
}

// selectProbes returns the probes that have not failed and that satisfy the optional condition.
func selectProbes(probes []*probe, condition func(*probe) bool) []*probe {
	return slices.DeleteFunc(slices.Clone(probes), func(p *probe) bool {
		if p.err != nil {
			return true
		}
		return condition != nil && !condition(p)
	})
}

var errOmitted = errors.New("the source's response lacks the partition")

// ask sends a request about the probes, and returns the response or nil. It sets the error of every probe, and returns
// an index with which the caller replaces the errors of the partitions in the response.
func (l leader) ask(
	ctx context.Context, req kmsg.Request, probes []*probe,
) (kmsg.Response, map[kafka.TopicPartition]*probe) {
	if len(probes) == 0 {
		return nil, nil
	}
	resp, err := l.client.Do(ctx, l.id, req)
	index := map[kafka.TopicPartition]*probe{}
	for _, p := range probes {
		index[p.tp] = p
		p.err = errOmitted
		if err != nil {
			p.err = fmt.Errorf("cannot reach the source: %w", err)
		}
	}
	return resp, index
}

func errOpenInSource(offset int64) error {
	return fmt.Errorf("the source has an open transaction from offset %d on", offset)
}

func sourceError(code int16) error {
	if err := kerr.ErrorForCode(code); err != nil {
		return fmt.Errorf("the source responds with %w", err)
	}
	return nil
}

// listOffsets sets sourceStart for replica.EarliestTimestamp, and sourceEnd for replica.LatestTimestamp.
func (l leader) listOffsets(ctx context.Context, probes []*probe, timestamp int64) {
	timestampOf := func(*probe) int64 { return timestamp }
	l.lookUpOffsets(ctx, probes, kafka.NoNode, timestampOf, func(p *probe, offset kafka.Offset) bool {
		if timestamp == replica.EarliestTimestamp {
			p.sourceStart = offset
		} else {
			p.sourceEnd = offset
		}
		return offset >= 0 && offset <= maxOffset
	})
}

// lookUpOffsets sends ListOffsets with a replica ID. A probe fails if accept returns false for its result.
func (l leader) lookUpOffsets(
	ctx context.Context, probes []*probe, as kafka.NodeID, timestampOf func(*probe) int64,
	accept func(*probe, kafka.Offset) bool,
) {
	probes = selectProbes(probes, nil)
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(as)
	topics := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, p := range probes {
		topics[p.tp.Topic] = append(topics[p.tp.Topic], kmsg.ListOffsetsRequestTopicPartition{
			Partition: p.tp.Partition, CurrentLeaderEpoch: int32(p.route.epoch), Timestamp: timestampOf(p),
		})
	}
	for name, partitions := range topics {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: partitions})
	}
	resp, index := l.ask(ctx, req, probes)
	if resp == nil {
		return
	}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, got := range t.Partitions {
			p := index[kafka.TopicPartition{Topic: t.Topic, Partition: got.Partition}]
			if p != nil && (got.ErrorCode != 0 || accept(p, kafka.Offset(got.Offset))) {
				p.err = sourceError(got.ErrorCode)
			}
		}
	}
}

// compare finds out how much of each local log the source has. It sets the probes' fields up to content.
func (l leader) compare(ctx context.Context, probes []*probe) {
	l.listOffsets(ctx, probes, replica.EarliestTimestamp)
	l.listOffsets(ctx, probes, replica.LatestTimestamp)
	for _, p := range probes {
		p.common = min(p.end, p.sourceEnd)
	}
	for open := probes; len(open) > 0; {
		open = l.compareEpochs(ctx, open)
	}
	for chunk := range slices.Chunk(selectProbes(probes, (*probe).overlaps), probesPerFetch) {
		l.compareBatches(ctx, chunk)
	}
}

// compareEpochs lowers common to the end of the last local epoch that the source has too (KIP-279). It returns the
// probes whose common offset has moved, because the epoch before that offset must be looked up again.
func (l leader) compareEpochs(ctx context.Context, probes []*probe) (moved []*probe) {
	epochs := map[*probe]kafka.LeaderEpoch{}
	probes = selectProbes(probes, func(p *probe) bool {
		epoch, ok := p.log.EpochForOffset(p.common - 1)
		epochs[p] = min(epoch, p.route.epoch)
		return ok && p.route.epoch >= 0 && p.common > p.start
	})
	l.lookUpEpochs(ctx, probes, func(p *probe) kafka.LeaderEpoch { return epochs[p] },
		func(p *probe, got *kmsg.OffsetForLeaderEpochResponseTopicPartition) {
			if p.limitToEpoch(got) {
				moved = append(moved, p)
			}
		})
	return moved
}

// lookUpEpochs asks for the end of one epoch of each partition. visit must replace the probe's error.
func (l leader) lookUpEpochs(
	ctx context.Context, probes []*probe, epochOf func(*probe) kafka.LeaderEpoch,
	visit func(*probe, *kmsg.OffsetForLeaderEpochResponseTopicPartition),
) {
	topics := map[string][]kmsg.OffsetForLeaderEpochRequestTopicPartition{}
	for _, p := range probes {
		topics[p.tp.Topic] = append(topics[p.tp.Topic], kmsg.OffsetForLeaderEpochRequestTopicPartition{
			Partition: p.tp.Partition, CurrentLeaderEpoch: int32(p.route.epoch), LeaderEpoch: int32(epochOf(p)),
		})
	}
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(kafka.NoNode)
	for name, partitions := range topics {
		req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: name, Partitions: partitions})
	}
	if resp, index := l.ask(ctx, req, probes); resp != nil {
		for _, t := range resp.(*kmsg.OffsetForLeaderEpochResponse).Topics {
			for _, got := range t.Partitions {
				if p := index[kafka.TopicPartition{Topic: t.Topic, Partition: got.Partition}]; p != nil {
					visit(p, &got)
				}
			}
		}
	}
	for _, p := range probes {
		// Kafka before 2.3 lets only brokers look up epochs. The comparison of the batches must then suffice.
		if errors.Is(p.err, kerr.UnsupportedVersion) || errors.Is(p.err, kerr.ClusterAuthorizationFailed) {
			p.err = nil
		}
	}
}

// limitToEpoch applies the source's end of an epoch, and reports whether common has moved to an earlier epoch.
func (p *probe) limitToEpoch(got *kmsg.OffsetForLeaderEpochResponseTopicPartition) bool {
	p.err = sourceError(got.ErrorCode)
	if p.err != nil || got.LeaderEpoch < 0 || got.EndOffset < 0 {
		return false
	}
	before, _ := p.log.EpochForOffset(p.common - 1)
	p.common = min(p.common, kafka.Offset(got.EndOffset))
	for _, e := range p.log.Epochs() {
		if e.Epoch > kafka.LeaderEpoch(got.LeaderEpoch) {
			p.common = min(p.common, e.StartOffset)
		}
	}
	after, _ := p.log.EpochForOffset(p.common - 1)
	return after < before
}

const (
	// probesPerFetch limits the size of the responses to read.
	probesPerFetch = 128
	// maxProbeBytes limits such a response, except for its first batch.
	maxProbeBytes = 32 << 20
)

// compareBatches compares the batches before common.
func (l leader) compareBatches(ctx context.Context, probes []*probe) {
	headers, deadline := map[*probe]record.Batch{}, time.Now().Add(l.storeTimeout)
	isDone := func(p *probe) bool { return !errors.Is(p.err, errNotReadable) }
	for attempt, pending := 0, probes; len(pending) > 0; attempt++ {
		for _, p := range pending {
			headers[p], p.err = readHeader(p.replica, p.common-1)
		}
		pending = slices.DeleteFunc(slices.Clone(pending), isDone)
		if len(pending) > 0 && (!time.Now().Before(deadline) || pollPolicy.Wait(ctx, attempt) != nil) {
			break
		}
	}
	l.read(ctx, selectProbes(probes, func(p *probe) bool { return headers[p] != nil }), replica.ReadUncommitted,
		func(p *probe) (kafka.Offset, int) { return p.common - 1, headers[p].ResolvedSize() },
		func(p *probe, got *kmsg.FetchResponseTopicPartition) {
			p.content = compareHeaders(headers[p], got.RecordBatches, p.common-1)
			if headers[p].BaseOffset() < p.common {
				p.lastWrittenMs = headers[p].MaxTimestamp()
			}
		})
}

// readHeader returns the header of the first batch at or after an offset, or nil if retention or compaction has removed
// it. If that batch is the reference of a diskless topic, the result includes all of it. readHeader does not wait, and
// returns errNotReadable while the batch is being read from the object store.
func readHeader(r *replica.Replica, offset kafka.Offset) (record.Batch, error) {
	slice, err := r.Log().Read(offset, 1, r.Log().LogEndOffset(), true)
	if errors.Is(err, storage.ErrOffloaded) {
		var got replica.FetchResult
		got, err = r.ReadAsLeader(kafka.NoLeaderEpoch, replica.ReadUncommitted, offset, 1)
		if got.Pending {
			err = errNotReadable
		}
		slice = got.Records
	}
	defer slice.Release()
	isAtEnd := err == nil && slice.Size == 0
	if errors.Is(err, kerr.OffsetOutOfRange) || isAtEnd {
		return nil, nil
	}
	header := make(record.Batch, min(slice.Size, record.ReferenceSize))
	if err == nil {
		_, err = slice.ReadAt(header, 0)
	}
	if err == nil {
		switch {
		case len(header) < record.HeaderSize, header.IsReference() && len(header) < record.ReferenceSize:
			err = kerr.CorruptMessage
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the local offset %d: %w", offset, err)
	}
	return header, nil
}

// compareHeaders compares the first batches at or after an offset in two logs.
func compareHeaders(local, source record.Batch, offset kafka.Offset) content {
	for _, b := range []record.Batch{local, source} {
		if _, isRewritten := b.DeleteHorizon(); isRewritten || b.BaseOffset() > offset || hasHoles(b) {
			return contentUnknown
		}
	}
	if local.BaseOffset() == source.BaseOffset() && hasSameRecords(local, source) {
		return contentSame
	}
	return contentDiffers
}

// hasSameRecords reports whether a result of readHeader describes the source's batch.
func hasSameRecords(local, source record.Batch) bool {
	switch {
	case !local.IsReference():
		return local.CRC() == source.CRC()
	case local.TimestampType() == record.LogAppendTime:
		// The append time may have changed the checksum after the upload, so only the headers can be compared.
		return local.MaxTimestamp() == source.MaxTimestamp() && local.BaseTimestamp() == source.BaseTimestamp() &&
			local.ResolvedSize() == source.Size() && local.Count() == source.Count() &&
			local.ProducerID() == source.ProducerID() && local.BaseSequence() == source.BaseSequence()
	default:
		return local.TargetCRC() == source.CRC()
	}
}

// hasHoles reports whether compaction has removed records from a batch.
func hasHoles(b record.Batch) bool { return b.Count() <= b.LastOffsetDelta() }

// findAborted sets aborted and undecided for the partitions that have local records after common. A committed read of
// one header lists each aborted transaction that spans its offset. A larger read from Moldau's tier may omit some.
func (l leader) findAborted(ctx context.Context, probes []*probe) {
	for chunk := range slices.Chunk(selectProbes(probes, (*probe).isCut), probesPerFetch) {
		l.read(ctx, chunk, replica.ReadCommitted,
			func(p *probe) (kafka.Offset, int) { return p.common - p.undecided - 1, record.HeaderSize },
			func(p *probe, got *kmsg.FetchResponseTopicPartition) {
				for _, t := range got.AbortedTransactions {
					if t.FirstOffset < int64(p.common) {
						p.aborted = append(p.aborted, mirrortag.Transaction{
							Partition: p.tp.Partition, ProducerID: t.ProducerID, FirstOffset: t.FirstOffset,
						})
					}
				}
			})
		l.ruleOutSpanning(ctx, chunk)
	}
}

// ruleOutSpanning sets maySpan. It only saves work: it spares most partitions the search of checkLocalTransactions.
//
// A failover aborts all open transactions, and writes their markers before any other batch of its leader epoch. No
// committed transaction spans common if the local log has failed over there. No transaction at all does if the source
// has failed over there, and has an ordinary batch at that offset. If the source ends at common, findAborted has seen
// its open transactions.
func (l leader) ruleOutSpanning(ctx context.Context, probes []*probe) {
	for _, p := range probes {
		epoch, _ := p.log.EpochForOffset(p.common)
		p.maySpan = !p.beginsFailover(epoch) && p.common < p.sourceEnd
	}
	l.read(ctx, selectProbes(probes, func(p *probe) bool { return p.maySpan && len(p.aborted) == 0 }),
		replica.ReadUncommitted, func(p *probe) (kafka.Offset, int) { return p.common, record.HeaderSize },
		func(p *probe, got *kmsg.FetchResponseTopicPartition) {
			p.maySpan = !p.isFailoverWithoutAborts(got.RecordBatches)
		})
}

// beginsFailover reports whether a batch at common with the given leader epoch was written after a failover or a
// restore at that offset.
func (p *probe) beginsFailover(epoch kafka.LeaderEpoch) bool {
	before, ok := p.log.EpochForOffset(p.common - 1)
	return ok && isFailover(before, epoch)
}

// isFailoverWithoutAborts reports whether the source's first batch at or after common shows a failover at that offset
// that has found no open transaction. A hole or an empty batch may have held a marker.
func (p *probe) isFailoverWithoutAborts(header record.Batch) bool {
	hasRecords := !header.IsControl() && header.Count() > 0
	return hasRecords && header.BaseOffset() == p.common && p.beginsFailover(header.LeaderEpoch())
}

// checkLocalTransactions looks at the local transactions that span common. It sets revived for the aborted ones that
// findAborted has not listed, and raises undecided for the others.
//
// Only the local log can tell where these transactions begin. Compaction makes the source forget aborted transactions
// or their first records, and its settings do not show whether it was compacted in the past.
func (p *probe) checkLocalTransactions(ctx context.Context) error {
	data, err := awaitLocal(ctx, p.replica, p.common-1, record.HeaderSize)
	if err != nil {
		return fmt.Errorf("cannot read the local offset %d: %w", p.common-1, err)
	}
	for _, local := range data.AbortedTransactions {
		isSame := func(t mirrortag.Transaction) bool { return t.ProducerID == local.ProducerID }
		if !slices.ContainsFunc(p.aborted, isSame) {
			p.revived = max(p.revived, p.common-max(kafka.Offset(local.FirstOffset), p.start))
		}
	}
	if !p.maySpan {
		return nil
	}
	stable, err := p.replica.StableOffsetAt(ctx, p.common)
	p.undecided = max(p.undecided, p.common-max(stable, p.start))
	return err
}

// read fetches each partition with the offset and the size in bytes that span returns, and calls visit if it gets at
// least a batch header. The other probes fail. A source may leave out the records of all partitions but one, or may
// first have to read them from its object store. read therefore repeats the request while it makes progress, and until
// storeTimeout.
//
// If a committed read finds the source's last stable offset below common, read sets undecided. It then calls span
// again, unless a log lacks the offset before the last stable one.
func (l leader) read(
	ctx context.Context, probes []*probe, isolation replica.Isolation,
	span func(*probe) (kafka.Offset, int), visit func(*probe, *kmsg.FetchResponseTopicPartition),
) {
	reasons, deadline := map[*probe]error{}, time.Now().Add(l.storeTimeout)
	for attempt := 0; len(probes) > 0; {
		req, index := newFetch(maxProbeBytes), fetchIndex[*probe]{}
		req.IsolationLevel = int8(isolation)
		for _, p := range probes {
			offset, size := span(p)
			addToFetch(req, p.tp, p.route, offset, size)
			index.put(p.tp, p.route, p)
		}
		if resp, _ := l.ask(ctx, req, probes); resp != nil {
			index.each(resp.(*kmsg.FetchResponse), func(p *probe, got *kmsg.FetchResponseTopicPartition) {
				p.err = sourceError(got.ErrorCode)
				reasons[p] = nil
				switch stable := kafka.Offset(got.LastStableOffset); {
				case p.err != nil:
				case len(got.RecordBatches) >= record.HeaderSize:
					visit(p, got)
				case isolation == replica.ReadCommitted && stable >= 0 && stable < p.common-p.undecided:
					p.undecided = p.common - stable
					if stable > max(p.start, p.sourceStart) {
						reasons[p] = errOpenInSource(got.LastStableOffset)
					}
				default:
					offset, _ := span(p)
					reasons[p] = fmt.Errorf("the source returns no records at offset %d", offset)
				}
			})
		}
		before := len(probes)
		probes = selectProbes(probes, func(p *probe) bool { return reasons[p] != nil })
		if len(probes) == before {
			if !time.Now().Before(deadline) || pollPolicy.Wait(ctx, attempt) != nil {
				break
			}
			attempt++
		}
	}
	for _, p := range probes {
		p.err = reasons[p]
	}
}
