package replica

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Produce appends a batch from this broker like that of a client with acks=all, and waits for the result.
func (r *Replica) Produce(ctx context.Context, batch record.Batch, timeout time.Duration) error {
	appended, err := r.append(batch, kafka.NoLeaderEpoch, AcksAll, producerstate.Append{Origin: record.Client}, nil)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	r.manager.Await([]Appended{appended}, timeout, func(bool) { close(done) })
	select {
	case <-done:
	case <-ctx.Done():
	}
	if acknowledged, err := appended.Acknowledged(); acknowledged {
		return err
	}
	return kerr.RequestTimedOut
}

// AppendInEpoch appends a batch that the broker itself has created. It fails unless the replica is the leader in the
// given epoch. It does not wait for replication.
func (r *Replica) AppendInEpoch(batch record.Batch, epoch kafka.LeaderEpoch) error {
	_, err := r.append(batch, epoch, AcksAll, producerstate.Append{Origin: record.Coordinator}, nil)
	return err
}

// ReadStable reads at least one batch and its aborted transactions, on a leader or a follower. upTo must not exceed the
// last stable offset. If the result is empty and not Pending, the log has no records in the range.
func (r *Replica) ReadStable(from, upTo kafka.Offset, maxBytes int) (f FetchResult, err error) {
	f.Records, err = r.Log().ReadVerified(from, maxBytes, upTo, true)
	if errors.Is(err, storage.ErrOffloaded) {
		err = r.readOffloaded(&f,
			RemoteRead{From: from, UpTo: upTo, MaxBytes: maxBytes, MinOne: true, WithAborted: true})
	} else if err == nil {
		err = r.addAborted(&f, &f.Records, from, true)
	}
	return f, err
}
