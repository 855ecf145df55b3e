package replica

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// A record is remote if its bytes are only in the object store. It is either offloaded, which means that it is below
// the local log start offset, or the log has a reference in its place. The offset decides, and not the partition's
// mode, because a topic can be switched at any time (ADR 29).

// ErrRemotePending indicates that an operation must wait for the object store.
var ErrRemotePending = errors.New("the records are being read from the object store")

// RemoteReader reads remote records through a cache on disk.
type RemoteReader interface {
	// Read is like storage.Log.Read, and does not wait for the store. If the records are not cached, it returns
	// ErrRemotePending, and usually calls Replica.WakeReaders when they are.
	Read(r *Replica, q RemoteRead) (RemoteRecords, error)
}

// RemoteRead holds the arguments of RemoteReader.Read. They have the same meaning as those of storage.Log.Read.
type RemoteRead struct {
	From, UpTo kafka.Offset
	MaxBytes   int
	MinOne     bool
	// WithAborted requests the aborted transactions. UpTo must then not exceed the last stable offset.
	WithAborted bool
	// Reader is the value of FetchParams.Reader.
	Reader string
}

// RemoteRecords is the result of RemoteReader.Read.
type RemoteRecords struct {
	Records storage.Slice
	// Aborted is set only by the Tier. The log knows the aborted transactions of its references.
	Aborted []storage.AbortedTxn
	// Resume is not 0 if the tier has no records below the local log start offset. The read continues on disk at this
	// offset.
	Resume kafka.Offset
}

// readsRemote reports whether the fetch may read remote records. Other brokers get the references, and
// OFFSET_MOVED_TO_TIERED_STORAGE for offloaded records, because they do not need those records on disk.
func (p *FetchParams) readsRemote() bool { return !p.fromFollower() && !p.ForRepair }

// readForConsumer sets the records of a consumer's fetch, wherever they are, and the fields of f that describe them.
func (r *Replica) readForConsumer(f *FetchResult, q RemoteRead) error {
	records, err := r.Log().ReadForConsumer(q.From, q.MaxBytes, q.UpTo, q.MinOne)
	if err == nil {
		err = r.completeRead(f, &records, q)
	}
	switch {
	case err == nil:
		f.Records = records
		f.EndsEarly = endsEarly(&records, q.UpTo)
		return nil
	case errors.Is(err, storage.ErrOffloaded):
		return r.readOffloaded(f, q)
	default:
		return f.absorbPending(err)
	}
}

// absorbPending turns ErrRemotePending into f.Pending, and returns any other error.
func (f *FetchResult) absorbPending(err error) error {
	f.Pending = errors.Is(err, ErrRemotePending)
	if f.Pending {
		return nil
	}
	return err
}

// completeRead prepares batches that were read from disk for a consumer. It resolves their references, and sets
// f.Aborted. After an error, which may be ErrRemotePending, it releases the batches.
func (r *Replica) completeRead(f *FetchResult, records *storage.Slice, q RemoteRead) error {
	if r.manager.resolver != nil && records.HasReferences() {
		base := records.SegmentBase
		q.From = max(q.From, records.BaseOffset)
		q.UpTo = records.UpperBound
		records.Release()
		resolved, err := r.manager.resolver.Read(r, q)
		if err != nil {
			return err
		}
		*records = resolved.Records
		records.SegmentBase = base
	}
	return r.addAborted(f, records, q.From, q.WithAborted)
}

// readOffloaded is like readForConsumer for a read that starts below the local log start offset. It continues on disk
// if the tier has no records left.
func (r *Replica) readOffloaded(f *FetchResult, q RemoteRead) (err error) {
	tier, log := r.manager.tier, r.Log()
	if tier == nil {
		return kafka.Errorf(kerr.KafkaStorageError,
			"offset %d of %v is in an object store, but tiered storage is disabled", q.From, r.TopicPartition())
	}
	f.Records, err = segment.SkipPlaceholders(q.From, q.UpTo, func(from kafka.Offset) (storage.Slice, error) {
		for q.From = from; ; {
			if q.From < log.LocalLogStartOffset() {
				got, err := tier.Read(r, q)
				f.Aborted = got.Aborted
				if err != nil || got.Resume == 0 {
					return got.Records, err
				}
				q.From = got.Resume
			}
			slice, err := log.Read(q.From, q.MaxBytes, q.UpTo, q.MinOne)
			if err == nil {
				err = r.completeRead(f, &slice, q)
			}
			if !errors.Is(err, storage.ErrOffloaded) {
				return slice, err
			}
		}
	})
	f.EndsEarly = f.Records.Size > 0 // Waiting cannot make the result larger.
	return f.absorbPending(err)
}

// probeRemote is like probePartition for a consumer's fetch whose first record is remote. It has to read, because only
// a read starts the download. It counts about maxBytes, but at least one batch.
func (f *Fetch) probeRemote(r *Replica, w *FetchPartition, maxBytes int, status partitionStatus) partitionStatus {
	got, err := r.readRecords(&f.FetchParams, w, maxBytes, true)
	if err != nil {
		return partitionStatus{failed: true}
	}
	defer got.Records.Release()
	status.size = got.Records.Size
	status.endsEarly = got.EndsEarly
	status.redirected = got.Redirected || got.Diverging
	return status
}

// WakeReaders wakes the Fetch and ShareFetch requests that wait for the replica.
func (r *Replica) WakeReaders() {
	r.wakeFetches()
	r.mu.RLock()
	listeners := r.listeners
	r.mu.RUnlock()
	for _, l := range listeners {
		l.fn(r.Log().HighWatermark())
	}
}
