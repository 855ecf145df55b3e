package delay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/delay/schedule"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/kafka/record"
)

// delayed returns a record that is due after an hour.
func delayed(key, value []byte) record.Record {
	after := record.Header{Key: queueheader.DeliverAfter, Value: []byte("1h")}
	return record.Record{Key: key, Value: value, Headers: []record.Header{after}}
}

func batchOf(records ...record.Record) record.Batch {
	b := record.NewBuilder(record.NewOptions(0))
	for _, r := range records {
		b.Append(time.Now().UnixMilli(), r.Key, r.Value, r.Headers...)
	}
	return b.Build()
}

func repeated(r record.Record, n int) record.Batch {
	return batchOf(slices.Repeat([]record.Record{r}, n)...)
}

func (f *fixture) admit(b record.Batch) error {
	_, _, err := f.service.Admit(f.replica, b)
	return err
}

func TestAdmitRejectsRecordsThatCannotBeDelivered(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		key, value := []byte("k"), []byte("v")
		receipt := []record.Header{{Key: queueheader.Receipt, Value: []byte("0")}}
		malformed := []record.Header{{Key: queueheader.DeliverAt, Value: []byte("soon")}}
		// The batch for the largest value may have 300 bytes: 127 for its framing, 10 for that of the record, 30 for
		// six lengths, and 16 for the key and the header.
		const largest = 117
		for name, test := range map[string]struct {
			record  record.Record
			isValid bool
		}{
			"a delayed record":           {delayed(key, value), true},
			"no key":                     {delayed(nil, value), true},
			"a cancellation":             {record.Record{Key: key}, true},
			"a cancellation without key": {record.Record{}, false},
			"a delayed cancellation":     {delayed(key, nil), false},
			"no delay":                   {record.Record{Key: key, Value: value}, false},
			"a malformed header":         {record.Record{Key: key, Headers: malformed}, false},
			"a receipt":                  {record.Record{Key: key, Headers: receipt}, false},
			"an outbox":                  {delayed([]byte(schedule.OutboxKey), value), false},
			"the largest value":          {delayed(key, make([]byte, largest)), true},
			"a larger value":             {delayed(key, make([]byte, largest+1)), false},
		} {
			_, bad, err := f.service.Admit(f.replica, batchOf(delayed(key, value), test.record))
			if test.isValid {
				wantError(t, name, err, nil)
				continue
			}
			wantError(t, name, err, kerr.InvalidRecord)
			wantEqual(t, "the index of "+name, bad[0].Index, 1)
		}
		compacted := *f.broker.Config("target")
		compacted.Cleanup.Compact = true
		f.service.opts.TopicConfig = func(string) *config.Topic { return &compacted }
		wantMessage(t, f.admit(batchOf(delayed(nil, value))), "the target is compacted")
		must.OK(t, f.admit(batchOf(delayed(key, value))))
	})
}

func TestDeliveryFitsIntoAQuarterOfASegment(t *testing.T) {
	target := &config.Topic{SegmentBytes: 1 << 30, MaxMessageBytes: 1 << 20}
	wantEqual(t, "the limit", maxDeliveryBytes(&config.Topic{SegmentBytes: 1 << 20}, target), 1<<18)
}

func TestAdmitLimitsItsWork(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		_, bad, _ := f.service.Admit(f.replica, repeated(record.Record{}, maxRecordErrors+1))
		wantEqual(t, "the number of errors", len(bad), maxRecordErrors)
		for excess, want := range []error{kerr.InvalidRecord, kerr.MessageTooLarge} {
			b := batchOf(record.Record{Key: []byte("k")})
			binary.BigEndian.PutUint32(b[record.HeaderSize-4:], uint32(maxBatchRecords+excess))
			wantError(t, "a batch with a false count", f.admit(b), want)
		}
	})
}

func TestAdmissionHasTheTimeAndTheSizeOfDelayedRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		time.Sleep(time.Nanosecond)
		b := batchOf(delayed([]byte("k"), []byte("v")), record.Record{Key: []byte("canceled")})
		got, _, err := f.service.Admit(f.replica, b)
		must.OK(t, err)
		const lengths = 6
		wantEqual(t, "the admission", got, Admission{time.Now().UnixMilli() + 1, lengths + len("kvdeliver-after1h")})
		f.broker.Apply(witness(2))
		wantError(t, "before the clocks are compared", f.admit(b), kerr.NotEnoughReplicas)
		f.broker.Elect("delayed", kafka.NoNode)
		wantError(t, "a follower", f.admit(b), kerr.NotLeaderForPartition)
	})
}

func TestAdmitKeepsAPartitionWithinItsShareOfTheLimit(t *testing.T) {
	for _, test := range []struct {
		indexed, unindexed, more int
		want                     error
	}{
		{0, 0, 3, nil},
		{2, 0, 1, nil},
		{3, 0, 1, kerr.PolicyViolation},
		{0, 2, 4, kerr.PolicyViolation},
		// A record that is not indexed yet may be a delayed one or a cancellation.
		{1, 1, 1, nil},
		{2, 1, 1, kerr.NotEnoughReplicas},
		{3, 1, 1, kerr.NotEnoughReplicas},
	} {
		withFixture(t, func(t *testing.T, f *fixture) {
			f.restartWith("moldau.delay.max.records", "5", secondPartition("delayed")) // The share is rounded up.
			for i := range test.indexed + test.unindexed {
				f.write(strconv.Itoa(i), "1", time.Hour)
				if i < test.indexed {
					must.OK(t, f.catchUp(kafka.Offset(i+1)))
				}
			}
			wantError(t, fmt.Sprint(test), f.admit(repeated(delayed(nil, []byte("1")), test.more)), test.want)
		})
	}
}

func TestWithoutATargetOnlyRetriesAndCancellationsAreAdmitted(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		from := func(id kafka.ProducerID, epoch kafka.ProducerEpoch, sequence int32) record.Batch {
			options := record.NewOptions(0)
			options.ProducerID = id
			options.ProducerEpoch = epoch
			options.BaseSequence = sequence
			b := record.NewBuilder(options)
			b.Append(time.Now().UnixMilli(), nil, []byte("1"), delayed(nil, nil).Headers...)
			return b.Build()
		}
		must.OK(t, f.replica.Produce(t.Context(), from(7, 0, 0), time.Second))
		f.broker.Apply(&metadata.RemoveTopicRecord{TopicID: replicatest.TopicID("target")})
		wantError(t, "a retry", f.admit(from(7, 0, 0)), nil)
		wantError(t, "a cancellation", f.admit(batchOf(record.Record{Key: []byte("k")})), nil)
		wantError(t, "the next batch", f.admit(from(7, 0, 1)), kerr.PolicyViolation)
		wantError(t, "no epoch", f.admit(from(7, -1, -1)), kerr.PolicyViolation)
		wantError(t, "no producer ID", f.admit(from(-1, 0, -1)), kerr.PolicyViolation)
		wantEqual(t, "the problem for a user without access to the target", f.status(false).Problem, "")
		wantMessage(t, errors.New(f.status(true).Problem), "does not exist")
	})
}

func TestQueueRejectsDelayedRecordsAndLogsThat(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		must.Get(CheckQueued("target", batchOf(record.Record{})))(t)
		_, err := CheckQueued("target", batchOf(delayed(nil, nil)))
		wantError(t, "a delayed record", err, kerr.InvalidRecord)
		f.service.LogRejection(f.name, kerr.NotEnoughReplicas)
		f.logged.Want(f.t, "rejected", 0)
		f.service.LogRejection(f.name, err)
		f.logged.Want(f.t, "rejected", 1)
	})
}

func TestProducerIsThrottledWhileTheIndexLags(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const n = 12_000
		must.OK(t, f.replica.AppendInEpoch(repeated(record.Record{Key: []byte("k")}, n), 0))
		for next, want := range map[kafka.Offset]bool{0: true, n / 2: false} {
			atomicptr.Store(&f.position, &schedule.Position{Next: next})
			wantEqual(t, fmt.Sprint("throttled at ", next), f.service.Throttle(f.replica) > time.Millisecond, want)
		}
	})
}
