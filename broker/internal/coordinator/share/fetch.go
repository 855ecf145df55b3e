package share

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// fetchState is the state of one ShareFetch request. Its MaxRecords and MaxBytes fields hold the number of records and
// bytes that the request may still acquire.
type fetchState struct {
	Fetch
	session    *session
	partitions []fetchPartition
	waiter     waiter
	// gotRecords is set once records were acquired. failed is set once a partition has an error that must be returned
	// without waiting.
	gotRecords, failed bool
	// ready is set once any of the fetch's share partitions is loaded and below its limit of in-flight records, even if
	// it has no records to deliver.
	ready bool
}

// fetchPartition is one partition of a fetch.
type fetchPartition struct {
	entry *entry
	name  kafka.TopicPartition
	// partitionRef refers to the share partition. It is empty if the partition had an error before the fetch started.
	partitionRef
	err      error
	records  storage.Slice
	acquired []sharestate.Batch
}

func (s *Service) fetch(ctx context.Context, sn *session, req *Request, deadline time.Time, resp *Response) {
	f := fetchState{Fetch: *req.Fetch, session: sn, partitions: s.fetchPartitions(sn, req)}
	f.MinBytes = min(f.MinBytes, f.MaxBytes)
	f.waiter = waiter{wakeup.NewSignal(), f.MinBytes > 1 || f.MaxRecords < 0}
	if ctx.Err() == nil && !f.tryAcquire() &&
		slices.ContainsFunc(f.partitions, func(src fetchPartition) bool { return src.err == nil }) {
		resp.Waited += f.await(ctx, deadline)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range f.partitions {
		src := &f.partitions[i]
		if src.err == nil && src.acquired == nil && src.entry.mayOmit {
			continue
		}
		src.entry.mayOmit = src.err == nil
		o := resp.outcomeFor(src.entry.Partition, src.name)
		o.FetchErr = src.err
		o.Records = src.records
		o.Acquired = src.acquired
		stats := s.opts.Replicas.StatsFor(src.name.Topic)
		stats.RecordBytesOut(int64(src.records.Size))
		stats.ShareFetches.Add(1)
		if src.err != nil {
			stats.FailedShareFetches.Add(1)
		}
	}
}

// fetchPartitions returns the partitions of a session, rotated so that each fetch starts with a different one. If the
// request fetches no records, it returns only the partitions with an error, such as an unknown topic, and loads none.
func (s *Service) fetchPartitions(sn *session, req *Request) []fetchPartition {
	s.mu.Lock()
	entries, turn := sn.entries, sn.fetchCount
	sn.fetchCount++
	s.mu.Unlock()
	sources, invalid := make([]fetchPartition, len(entries)), req.Fetch.validate()
	for i := range sources {
		src := &sources[i]
		src.entry = entries[(turn+i)%len(entries)]
		src.name, src.err = s.resolveReadable(req, src.entry.Partition)
		if src.err == nil {
			src.err = invalid
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sources = slices.DeleteFunc(sources, func(src fetchPartition) bool {
		if sn.byName[src.entry.Partition] != src.entry {
			return true
		}
		return src.err == nil && !req.Fetch.mayAcquire()
	})
	for i := range sources {
		src, e := &sources[i], sources[i].entry
		switch {
		case src.err != nil, e.p != nil && e.p.ctx.Err() != nil:
			e.dropLocked()
		}
		if src.err == nil && e.p == nil {
			e.partitionRef, src.err = s.referencePartitionLocked(e.stateKey(sn.Group), src.name)
		}
		src.partitionRef = e.partitionRef
	}
	return sources
}

// await retries the fetch whenever records may be available, and once more at the deadline. It returns the time spent
// waiting.
func (f *fetchState) await(ctx context.Context, deadline time.Time) (waited time.Duration) {
	for i := range f.partitions {
		if p := f.partitions[i].p; p != nil {
			p.waiting.add(f.waiter)
			defer p.removeWaiter(f.waiter)
		}
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	for last := false; ctx.Err() == nil && !f.tryAcquire() && !last; {
		startTime := time.Now()
		select {
		case <-f.waiter.Signal:
		case <-timer.C:
			last = true
			f.MinBytes = 0
		case <-f.session.ended:
			last = true
		case <-ctx.Done():
		}
		waited += time.Since(startTime)
	}
	return waited
}

func (p *partition) removeWaiter(w waiter) {
	if others := p.waiting.remove(w); others {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.wakeWaiterLocked()
	}
}

// tryAcquire acquires the available records if they satisfy MinBytes, and reports whether the request is complete.
func (f *fetchState) tryAcquire() bool {
	if f.MinBytes > 1 && !f.hasEnough() {
		return f.failed
	}
	f.forEachAvailable(f.acquireLocked)
	mayReturnEmpty := f.ready && f.MinBytes <= 0
	return f.gotRecords || f.failed || mayReturnEmpty
}

// hasEnough reports whether the fetch can stop waiting. That is the case if MinBytes are available, or if one of its
// partitions cannot return more records by waiting longer.
func (f *fetchState) hasEnough() bool {
	size, endsEarly := 0, false
	f.forEachAvailable(func(_ *fetchPartition, got *replica.FetchResult) {
		size += got.Records.Size
		endsEarly = endsEarly || got.EndsEarly
	})
	return size >= f.MinBytes || endsEarly
}

// forEachAvailable calls visit with the available records of each partition, holding the partition's lock. It releases
// the records unless visit takes ownership of them.
func (f *fetchState) forEachAvailable(visit func(*fetchPartition, *replica.FetchResult)) {
	for i := 0; i < len(f.partitions) && f.MaxRecords > 0; i++ {
		src := &f.partitions[i]
		if src.err != nil {
			continue
		}
		var got replica.FetchResult
		src.p.lock()
		got, src.err = f.readLocked(src.partitionRef)
		if got.Records.Size > 0 {
			visit(src, &got)
		}
		src.p.unlock()
		got.Records.Release()
		f.failed = f.failed || src.err != nil
	}
}

func (f *fetchState) readLocked(u partitionRef) (replica.FetchResult, error) {
	p := u.p
	p.activity.LastFetch = time.Now()
	// Check under the partition's lock that the share session is still open. Closing a session marks it as ended and
	// then releases its records under the same lock, so a closed session never keeps acquired records.
	if p.core == nil || p.ctx.Err() != nil || u.ticket > p.confirmed || f.session.hasEnded() {
		return replica.FetchResult{}, context.Cause(p.ctx)
	}
	from, free := p.core.NextFetchOffset()
	f.ready = f.ready || free
	if !free || from >= p.replica.ReadEnd(p.isolation) {
		return replica.FetchResult{}, nil
	}
	got, err := p.replica.ReadAsLeader(p.leaderEpoch, p.isolation, from, f.MaxBytes)
	switch {
	case errors.Is(err, kerr.OffsetOutOfRange):
		// Retention has just deleted the records at the fetch offset, so retry the fetch from the new log start offset.
		f.waiter.Notify()
		return replica.FetchResult{}, nil
	case f.gotRecords && got.Records.Size > f.MaxBytes:
		got.Records.Size = 0
	}
	return got, err
}

func (f *fetchState) acquireLocked(src *fetchPartition, got *replica.FetchResult) {
	p := src.p
	now := time.Now()
	before := src.p.core.Version()
	var seen []segment.Extent
	var err error
	demand := sharepartition.AcquireRequest{
		Member: f.session.ID, MaxRecords: f.MaxRecords, RecordLimit: f.Mode == RecordLimit, BatchSize: f.BatchSize,
	}
	expiry := p.newExpiryScanLocked(now)
	if expiry != nil {
		defer expiryScans.Put(expiry)
	}
	src.acquired = p.core.Acquire(now, demand, func(yield func(sharepartition.LogBatch) bool) {
		seen, err = yieldBatches(got, expiry, yield)
	})
	if len(src.acquired) == 0 {
		if err != nil {
			src.err = kafka.Errorf(kerr.KafkaStorageError, "cannot read the log of %v; check it with moldau log verify",
				src.name)
		} else if p.core.Version() != before {
			// Retry the fetch immediately. It only skipped undeliverable or expired records, and deliverable ones may
			// follow them.
			f.waiter.Notify()
		}
		return
	}
	first := src.acquired[0].FirstOffset
	last := src.acquired[len(src.acquired)-1].LastOffset
	seen = slices.DeleteFunc(seen, func(e segment.Extent) bool { return e.End <= first || e.First > last })
	src.records = got.Records
	got.Records = storage.Slice{}
	src.records.Narrow(seen[0], seen[len(seen)-1])
	f.gotRecords = true
	f.MaxBytes = max(0, f.MaxBytes-src.records.Size)
	for _, b := range src.acquired {
		f.MaxRecords -= int(b.Len())
	}
	if p.nextExpiry.IsZero() || now.Add(p.core.Config.LockDuration).Before(p.nextExpiry) {
		p.work.Notify()
	}
}

// yieldBatches yields the batches of a read, and returns those that it has looked at. expiry may be nil.
func yieldBatches(
	got *replica.FetchResult, expiry *expiryScan, yield func(sharepartition.LogBatch) bool,
) (seen []segment.Extent, _ error) {
	err := got.Records.ReadExtents(expiry != nil, func(e segment.Extent, data []byte) bool {
		seen = append(seen, e)
		isAborted := producerstate.IsAborted(got.Aborted, e.Transaction, e.First)
		b := sharepartition.LogBatch{First: e.First, End: e.End, Undeliverable: !e.HasData || isAborted}
		if expiry == nil || b.Undeliverable {
			return yield(b)
		}
		return expiry.yieldParts(b, data, yield)
	})
	return seen, err
}
