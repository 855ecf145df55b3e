package producerstate

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestBatchRejectedAsPossiblyDelayedIsAcceptedOnRetry(t *testing.T) {
	const nowMs = 100
	a := Connection{Number: 1}
	b := Connection{Number: 2}
	fresh := Connection{Number: 3, OpenedMs: nowMs + 1}
	m := New(partition, nil)
	try := func(name string, origin record.Origin, epoch kafka.ProducerEpoch, c Connection, want error) {
		t.Helper()
		err := m.Admit(dataSpec{id: 1, epoch: epoch, transactional: true}.batch(),
			Append{Origin: origin, Connection: c}, nowMs)
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
	}
	try("the first batch", record.Client, 0, a, nil)
	m.Update(markerSpec{id: 1, commit: true}.batch())
	try("after a commit, which sequence numbers protect", record.Client, 0, b, nil)
	m.Update(markerSpec{id: 1, offset: 1}.batch())
	try("after an abort", record.Client, 0, a, ErrMayBeLate)
	behind := dataSpec{id: 1, sequence: 1, transactional: true}.batch()
	if _, err := m.CheckAppend(behind, Append{Origin: record.Client, Connection: a}); !errors.Is(err, ErrMayBeLate) {
		t.Errorf("got %v for the batch in flight behind a rejected one, want ErrMayBeLate", err)
	}
	try("on another connection", record.Client, 0, b, ErrMayBeLate)
	try("again", record.Client, 0, b, nil)
	try("the next batch on the abandoned connection", record.Client, 0, a, ErrMayBeLate)
	m.Update(markerSpec{id: 1, offset: 2}.batch())
	try("on a connection that was rejected before another abort", record.Client, 0, a, ErrMayBeLate)
	try("from a client that reconnects after each error", record.Client, 0, fresh, nil)
	try("with transaction version 2", record.Client, 0, Connection{}, nil)
	try("with a new epoch", record.Client, 1, a, nil)
	try("the first offsets", record.Coordinator, 2, b, nil)
	try("offsets on another connection", record.Coordinator, 2, a, ErrMayBeLate)
	m.RemoveExpired(DefaultExpiration.Milliseconds())
	if len(m.senders) > 0 {
		t.Error("a sender outlives its producer")
	}
}

func TestConditionalMarkerIsRejectedIfProducerStateChanged(t *testing.T) {
	m := New(partition, nil)
	m.Update(dataSpec{id: 1, transactional: true}.batch())
	marker := markerSpec{id: 1, epoch: 1, offset: 2}.batch()
	seen := Append{Origin: record.Coordinator, IfUnchanged: &m.OpenTransactions()[0]}
	_, err := m.CheckAppend(marker, seen)
	must.OK(t, err)
	m.Update(dataSpec{id: 1, sequence: 1, offset: 1, transactional: true}.batch())
	if _, err := m.CheckAppend(marker, seen); !errors.Is(err, kerr.InvalidTxnState) {
		t.Errorf("after another batch: %v", err)
	}
}

func TestDelayedBatchDoesNotBlockNextTransaction(t *testing.T) {
	m := New(partition, nil)
	m.Update(dataSpec{id: 1, transactional: true}.batch())
	m.Update(markerSpec{id: 1, offset: 1, commit: true}.batch())
	for _, sequence := range []int32{0, 1} {
		// Verify two batches: a delayed retry from the committed transaction (sequence 0), and then the first batch of
		// the next transaction (sequence 1).
		_, err := m.StartVerification(Verification{ProducerID: 1, BaseSequence: sequence})
		must.OK(t, err)
	}
	_, err := m.Check(dataSpec{id: 1, sequence: 1, offset: 2, transactional: true}.batch(), record.Client)
	must.OK(t, err)
}

func TestNewRecordsAreNotTakenForADuplicateOfAnAbortedBatch(t *testing.T) {
	m := New(partition, nil)
	from := Append{Origin: record.Client, Connection: Connection{Number: 1}}
	aborted := dataSpec{id: 1, transactional: true}.batch()
	next := dataSpec{id: 1, sequence: 1, offset: 2, transactional: true}.batch()
	m.Update(aborted)
	m.Update(markerSpec{id: 1, offset: 1}.batch())
	m.Update(next)
	if _, err := m.CheckAppend(aborted, from); !errors.Is(err, kerr.OutOfOrderSequenceNumber) {
		t.Errorf("got %v for the sequence number of an aborted batch, want OUT_OF_ORDER_SEQUENCE_NUMBER", err)
	}
	if duplicate, err := m.CheckAppend(next, from); duplicate == nil {
		t.Errorf("a retry in the current transaction is no duplicate: %v", err)
	}
}

func TestConnectionKeepsItsExactOpeningTime(t *testing.T) {
	opened := time.Unix(5, 1_234_567)
	c := NewConnection(1, opened)
	if c.OpenedAfter(opened) || !c.OpenedAfter(opened.Add(-time.Nanosecond)) {
		t.Errorf("%+v was not opened at %v", c, opened)
	}
}

func TestSenderAdmitsAConnectionOpenedAfterTheFirstRejection(t *testing.T) {
	var s Sender
	for i, want := range []bool{false, false, true} {
		// The first connection is rejected at the time 100, and the second one at 200.
		c := Connection{Number: int64(i + 1), OpenedMs: int64(99 + i)}
		if got := s.Admit(c, 100*c.Number); got != want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestSenderRemembersOnlyTheLatestRejections(t *testing.T) {
	for retried, want := range map[int64]bool{1: false, 2: true} {
		var s Sender
		for number := range int64(maxRejected + 1) {
			s.Admit(Connection{Number: number + 1}, 0)
		}
		if got := s.Admit(Connection{Number: retried}, 0); got != want {
			t.Errorf("retry on connection %d: got %t", retried, got)
		}
	}
}

func TestExpirationOfAnotherProducerKeepsTheCheckForDelayedBatches(t *testing.T) {
	m := managerWith(markerSpec{id: 1}.batch(), markerSpec{id: 2, offset: 1, timestamp: 1}.batch())
	m.RemoveExpired(DefaultExpiration.Milliseconds())
	from := Append{Origin: record.Client, Connection: Connection{Number: 1}}
	for id, want := range map[kafka.ProducerID]error{1: nil, 2: ErrMayBeLate} {
		if err := m.Admit(dataSpec{id: id, transactional: true}.batch(), from, 0); !errors.Is(err, want) {
			t.Errorf("producer %d: got %v, want %v", id, err, want)
		}
	}
}
