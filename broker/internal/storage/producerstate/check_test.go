package producerstate

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func wantCode(t *testing.T, err error, code *kerr.Error, message string) {
	t.Helper()
	if !errors.Is(err, code) || !strings.Contains(err.Error(), message) {
		t.Errorf("error %v, want %v with %q", err, code.Message, message)
	}
}

// managerWith returns a Manager to which the given batches have been applied.
func managerWith(batches ...record.Batch) *Manager {
	m := New(partition, nil)
	for _, b := range batches {
		m.Update(b)
	}
	return m
}

func TestCheckValidatesSequenceNumbers(t *testing.T) {
	first := dataSpec{id: 1, sequence: 0, count: 3}.batch()
	for name, test := range map[string]struct {
		before  []record.Batch
		batch   dataSpec
		origin  record.Origin
		code    *kerr.Error
		message string
	}{
		"no state, any sequence": {batch: dataSpec{id: 1, sequence: 77}},
		"in order": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 1, sequence: 3, offset: 3},
		},
		"a gap": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 1, sequence: 4, offset: 3},
			code:   kerr.OutOfOrderSequenceNumber,
			message: "Out of order sequence number for producer 1 at offset 3 in partition t-0: 4 (incoming seq. " +
				"number), 2 (current end sequence number)",
		},
		"an overlap is not a duplicate": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 1, sequence: 1, count: 2, offset: 3},
			code:   kerr.OutOfOrderSequenceNumber,
		},
		"wrap-around": {
			before: []record.Batch{dataSpec{id: 1, sequence: math.MaxInt32}.batch()},
			batch:  dataSpec{id: 1, sequence: 0, offset: 1},
		},
		"wrap-around within a batch": {
			before: []record.Batch{dataSpec{id: 1, sequence: math.MaxInt32 - 1, count: 4}.batch()},
			batch:  dataSpec{id: 1, sequence: 2, offset: 4},
		},
		"new epoch begins at 0": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 1, epoch: 1, sequence: 0, offset: 3},
		},
		"new epoch must not continue the sequence": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 1, epoch: 1, sequence: 3, offset: 3},
			code:   kerr.OutOfOrderSequenceNumber,
			message: "Invalid sequence number for new epoch of producer 1 at offset 3 in partition t-0: " +
				"1 (request epoch), 3 (seq. number), 0 (current producer epoch)",
		},
		"old epoch": {
			before:  []record.Batch{dataSpec{id: 1, epoch: 5}.batch()},
			batch:   dataSpec{id: 1, epoch: 4, sequence: 1, offset: 1},
			code:    kerr.InvalidProducerEpoch,
			message: "Epoch of producer 1 at offset 1 in t-0 is 4, which is smaller than the last seen epoch 5",
		},
		"after a marker, begins at 0": {
			before: []record.Batch{markerSpec{id: 1, epoch: 2}.batch()},
			batch:  dataSpec{id: 1, epoch: 2, sequence: 0, offset: 1},
		},
		"after a marker, a gap": {
			before: []record.Batch{markerSpec{id: 1, epoch: 2}.batch()},
			batch:  dataSpec{id: 1, epoch: 2, sequence: 1, offset: 1},
			code:   kerr.OutOfOrderSequenceNumber,
		},
		"a coordinator write has no sequence": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 1, sequence: -1, offset: 3},
			origin: record.Coordinator,
		},
		"a follower accepts a gap": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 1, sequence: 9, offset: 3},
			origin: record.Replication,
		},
		"a follower accepts old epochs": {
			before: []record.Batch{dataSpec{id: 1, epoch: 5}.batch()},
			batch:  dataSpec{id: 1, epoch: 4, offset: 1},
			origin: record.Replication,
		},
		"other producers do not matter": {
			before: []record.Batch{first},
			batch:  dataSpec{id: 2, sequence: 9, offset: 3},
		},
		"plain write in a transaction": {
			before:  []record.Batch{dataSpec{id: 1, transactional: true}.batch()},
			batch:   dataSpec{id: 1, sequence: 1, offset: 1},
			code:    kerr.InvalidTxnState,
			message: "Expected transactional write from producer 1",
		},
		"no producer id": {
			before: []record.Batch{first},
			batch: dataSpec{
				id:       kafka.NoProducerID,
				epoch:    kafka.NoProducerEpoch,
				sequence: kafka.NoSequence,
				offset:   3,
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := managerWith(test.before...)
			duplicate, err := m.Check(test.batch.batch(), test.origin)
			if duplicate != nil {
				t.Errorf("duplicate %+v", duplicate)
			}
			if test.code != nil {
				wantCode(t, err, test.code, test.message)
				return
			}
			must.OK(t, err)
		})
	}
}

func TestLastFiveBatchesAreDetectedAsDuplicates(t *testing.T) {
	m := New(partition, nil)
	var writes []dataSpec
	for i := range int32(8) {
		w := dataSpec{id: 1, sequence: 2 * i, count: 2, offset: kafka.Offset(10 + 2*i), timestamp: int64(100 + i)}
		m.Update(w.batch())
		writes = append(writes, w)
	}
	for i, w := range writes {
		again := w
		again.offset = 1000
		duplicate, err := m.Check(again.batch(), record.Client)
		if i < len(writes)-maxRecentBatches {
			wantCode(t, err, kerr.OutOfOrderSequenceNumber, "")
			continue
		}
		must.OK(t, err)
		if duplicate == nil || duplicate.FirstOffset() != w.offset || duplicate.Timestamp != w.timestamp ||
			duplicate.LastOffset != w.offset+1 {
			t.Errorf("batch %d: duplicate %+v", i, duplicate)
		}
	}
	if d, err := m.Check(writes[7].batch(), record.Coordinator); d != nil || err != nil {
		t.Errorf("duplicate %+v, %v for a coordinator", d, err)
	}
	// A new producer epoch discards the batches of the old epoch.
	m.Update(dataSpec{id: 1, epoch: 1, offset: 50}.batch())
	_, err := m.Check(writes[7].batch(), record.Client)
	wantCode(t, err, kerr.InvalidProducerEpoch, "")
}

func TestDuplicateIsDetectedAcrossSequenceWraparound(t *testing.T) {
	w := dataSpec{id: 1, sequence: math.MaxInt32 - 1, count: 4}
	m := managerWith(w.batch())
	d, err := m.Check(w.batch(), record.Client)
	must.OK(t, err)
	if d == nil || d.FirstSequence() != math.MaxInt32-1 || d.LastSequence != 1 {
		t.Errorf("duplicate %+v", d)
	}
}

func TestCheckValidatesTransactionMarkers(t *testing.T) {
	open := dataSpec{id: 1, epoch: 3, transactional: true}.batch()
	ended := markerSpec{id: 1, epoch: 4, offset: 1, coordinator: 7}.batch()
	for name, test := range map[string]struct {
		before  []record.Batch
		marker  markerSpec
		version int16
		origin  record.Origin
		code    *kerr.Error
		message string
	}{
		"same epoch": {before: []record.Batch{open}, marker: markerSpec{id: 1, epoch: 3}},
		"same epoch, version 2": {
			before:  []record.Batch{open},
			marker:  markerSpec{id: 1, epoch: 3},
			version: 2,
			code:    kerr.InvalidProducerEpoch,
			message: "which is <= the last seen epoch 3 (TV2)",
		},
		"next epoch, version 2": {
			before:  []record.Batch{open},
			marker:  markerSpec{id: 1, epoch: 4},
			version: 2,
		},
		"old epoch": {
			before:  []record.Batch{open},
			marker:  markerSpec{id: 1, epoch: 2},
			code:    kerr.InvalidProducerEpoch,
			message: "Epoch of producer 1 is 2, which is smaller than the last seen epoch 3",
		},
		"sent again, version 2": {
			before:  []record.Batch{open, ended},
			marker:  markerSpec{id: 1, epoch: 4, coordinator: 7},
			version: 2,
		},
		"old coordinator": {
			before:  []record.Batch{open, ended},
			marker:  markerSpec{id: 1, epoch: 4, coordinator: 6},
			code:    kerr.TransactionCoordinatorFenced,
			message: "6 (zombie), 7 (current)",
		},
		"old coordinator on a follower": {
			before: []record.Batch{open, ended},
			marker: markerSpec{id: 1, epoch: 4, coordinator: 6},
			origin: record.Replication,
		},
		"largest epoch, version 2": {
			before:  []record.Batch{dataSpec{id: 1, epoch: math.MaxInt16, transactional: true}.batch()},
			marker:  markerSpec{id: 1, epoch: math.MaxInt16},
			version: 2,
		},
		"no state": {marker: markerSpec{id: 1, epoch: 0}, version: 2},
	} {
		t.Run(name, func(t *testing.T) {
			origin := test.origin
			if origin == record.Client {
				origin = record.Coordinator
			}
			test.marker.offset = 2
			_, err := managerWith(test.before...).CheckAppend(test.marker.batch(), Append{
				Origin:             origin,
				TransactionVersion: test.version,
			})
			if test.code != nil {
				wantCode(t, err, test.code, test.message)
				return
			}
			must.OK(t, err)
		})
	}
}

// controlBatch returns a control batch of producer 1 with a single record.
func controlBatch(key, value []byte) record.Batch {
	o := record.NewOptions(0)
	o.ProducerID = 1
	o.ProducerEpoch = 0
	o.Control = true
	o.Transactional = true
	b := record.NewBuilder(o)
	b.Append(0, key, value)
	return b.Build()
}

func TestMalformedMarkersAreRejected(t *testing.T) {
	good := record.EndTxnMarker{Commit: true}
	for name, b := range map[string]record.Batch{
		"null key":          controlBatch(nil, good.Value()),
		"short key":         controlBatch(good.Type().Key()[:3], good.Value()),
		"short value":       controlBatch(good.Type().Key(), good.Value()[:5]),
		"null value":        controlBatch(good.Type().Key(), nil),
		"not a transaction": controlBatch(record.ControlLeaderChange.Key(), good.Value()),
	} {
		for _, origin := range []record.Origin{record.Coordinator, record.Replication} {
			_, err := New(partition, nil).Check(b, origin)
			wantCode(t, err, kerr.InvalidRecord, "Malformed end transaction marker")
		}
		m := New(partition, nil)
		if _, err := m.Replay(b); err == nil || m.Len() != 0 || m.MapEndOffset() != 0 {
			t.Errorf("%s: Replay = %v, %d producers, map end %d", name, err, m.Len(), m.MapEndOffset())
		}
	}
}

func TestTransactionalAppendRequiresVerificationWithCoordinator(t *testing.T) {
	config := new(Config)
	config.VerifyTransactions.Store(true)
	start := func(m *Manager, epoch kafka.ProducerEpoch, sequence int32, v2 bool) Guard {
		t.Helper()
		g, err := m.StartVerification(Verification{
			ProducerID:        1,
			ProducerEpoch:     epoch,
			BaseSequence:      sequence,
			SupportsEpochBump: v2,
			NowMs:             1,
		})
		must.OK(t, err)
		return g
	}
	check := func(m *Manager, w dataSpec, g Guard) error {
		_, err := m.CheckAppend(w.batch(), Append{Origin: record.Client, Guard: g})
		return err
	}
	w := dataSpec{id: 1, transactional: true}

	m := New(partition, config)
	wantCode(t, check(m, w, NoGuard), kerr.InvalidTxnState, "Record was not part of an ongoing transaction")
	g := start(m, 0, 0, false)
	if again := start(m, 0, 0, false); g == NoGuard || again != g {
		t.Fatalf("guards %d, %d", g, again)
	}
	wantCode(t, check(m, w, g+1), kerr.InvalidTxnState, "")
	must.OK(t, check(m, w, g))
	m.Update(w.batch())
	// Once the transaction is open in the partition, further batches need no verification guard (KIP-890).
	if g := start(m, 0, 1, false); g != NoGuard {
		t.Errorf("guard %d for an open transaction", g)
	}
	must.OK(t, check(m, dataSpec{id: 1, sequence: 1, offset: 1, transactional: true}, NoGuard))
	// A transaction marker invalidates the verification guard (KIP-890) of the transaction that it ends.
	m.Update(markerSpec{id: 1, offset: 1, commit: true}.batch())
	wantCode(t, check(m, dataSpec{id: 1, sequence: 1, offset: 2, transactional: true}, g), kerr.InvalidTxnState, "")
	// A transaction marker also invalidates a verification guard (KIP-890) that no append has used yet.
	g = start(m, 0, 1, false)
	m.Update(markerSpec{id: 1, offset: 2, commit: true}.batch())
	wantCode(t, check(m, dataSpec{id: 1, sequence: 1, offset: 3, transactional: true}, g), kerr.InvalidTxnState, "")
	// In transaction version 2, a verification guard (KIP-890) for the next producer epoch stays valid after the marker
	// that bumps to that epoch.
	g = start(m, 1, 0, true)
	m.Update(markerSpec{id: 1, epoch: 1, offset: 3, commit: true}.batch())
	must.OK(t, check(m, dataSpec{id: 1, epoch: 1, offset: 4, transactional: true}, g))
	// Writes outside of transactions are not verified.
	must.OK(t, check(m, dataSpec{id: 9, offset: 4}, NoGuard))
	_, err := m.StartVerification(Verification{ProducerID: 1, ProducerEpoch: 0})
	wantCode(t, err, kerr.InvalidProducerEpoch, "Epoch of producer 1 is 0, which is smaller than the last seen epoch 1")
	wantCode(t, check(m, dataSpec{id: 1, offset: 4, transactional: true}, g), kerr.InvalidProducerEpoch, "")
}

func TestTransactionVerificationPreservesBatchOrder(t *testing.T) {
	// If batches 0 and 1 of a new transaction are verified concurrently, batch 1 must not be appended first.
	config := new(Config)
	config.VerifyTransactions.Store(true)
	m := New(partition, config)
	for _, sequence := range []int32{1, 0} {
		_, err := m.StartVerification(Verification{ProducerID: 1, BaseSequence: sequence})
		must.OK(t, err)
	}
	g := m.verifications[1].guard
	_, err := m.CheckAppend(dataSpec{id: 1, sequence: 1, transactional: true}.batch(), Append{Guard: g})
	wantCode(t, err, kerr.OutOfOrderSequenceNumber, "1 (incoming seq. number), 0 (earliest seen sequence)")
	_, err = m.CheckAppend(dataSpec{id: 1, sequence: 0, transactional: true}.batch(), Append{Guard: g})
	must.OK(t, err)

	// In transaction version 2, the first sequence number of an unknown producer must be 0 (KAFKA-18202).
	m = New(partition, config)
	g, err = m.StartVerification(Verification{ProducerID: 1, BaseSequence: 5, SupportsEpochBump: true})
	must.OK(t, err)
	_, err = m.CheckAppend(dataSpec{id: 1, sequence: 5, transactional: true}.batch(), Append{Guard: g})
	wantCode(t, err, kerr.OutOfOrderSequenceNumber,
		"Expected sequence 0 for transactions v2 idempotent producer with no existing state.")
}

func TestAppendByKnownProducerDoesNotAllocate(t *testing.T) {
	m := managerWith(dataSpec{id: 1, transactional: true}.batch())
	b := dataSpec{id: 1, sequence: 1, offset: 1, transactional: true}.batch()
	plain := dataSpec{id: kafka.NoProducerID, offset: 1}.batch()
	sequence, origin := int32(1), record.Client
	got := testing.AllocsPerRun(100, func() {
		if d, err := m.Check(b, origin); d == nil && err != nil {
			t.Fatal(err)
		}
		m.Update(b)
		if _, err := m.Check(plain, origin); err != nil {
			t.Fatal(err)
		}
		m.Update(plain)
		sequence++
	})
	if got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
	if m := managerWith(plain); m.producers != nil || m.verifications != nil {
		t.Error("a Manager without producers has allocated a map")
	}
}

func TestBatchWithAPredecessorMustFollowAKnownBatch(t *testing.T) {
	m := managerWith(dataSpec{id: 1}.batch())
	for spec, want := range map[dataSpec]error{
		{id: 1, sequence: 1}: nil,
		{id: 1, sequence: 2}: ErrOvertakes,
		{id: 2, sequence: 1}: ErrOvertakes,
	} {
		_, err := m.CheckAppend(spec.batch(), Append{Origin: record.Client, HasPredecessor: true})
		if !errors.Is(err, want) {
			t.Errorf("%+v: got %v, want %v", spec, err, want)
		}
	}
}

func TestOnlyAHigherEpochReplacesAPendingVerification(t *testing.T) {
	first := Verification{ProducerID: 1, ProducerEpoch: 1, BaseSequence: 3}
	for name, test := range map[string]struct {
		second Verification
		// highest is the highest sequence number that the producer's first batch may have.
		highest int32
	}{
		"same epoch":            {Verification{ProducerEpoch: 1, BaseSequence: 5, SupportsEpochBump: true}, 3},
		"old epoch":             {Verification{ProducerEpoch: 0, BaseSequence: 1, SupportsEpochBump: true}, 3},
		"new epoch":             {Verification{ProducerEpoch: 2, BaseSequence: 5}, 5},
		"new epoch and version": {Verification{ProducerEpoch: 2, BaseSequence: 5, SupportsEpochBump: true}, 0},
	} {
		m := New(partition, nil)
		test.second.ProducerID = 1
		must.Get(m.StartVerification(first))(t)
		must.Get(m.StartVerification(test.second))(t)
		for sequence := range int32(7) {
			spec := dataSpec{id: 1, epoch: max(1, test.second.ProducerEpoch), sequence: sequence, transactional: true}
			if _, err := m.Check(spec.batch(), record.Client); (err == nil) != (sequence <= test.highest) {
				t.Errorf("%s: sequence number %d: %v", name, sequence, err)
			}
		}
	}
}
