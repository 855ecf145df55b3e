package offline

import (
	"bytes"
	"context"
	"testing"

	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

var testObject = record.ObjectID{Writer: record.WriterID{Broker: 1, Process: 2}, Sequence: 3}

// appendReferences appends three references, each in an aborted transaction, and returns the path of their segment.
func (w *fixture) appendReferences() string {
	m := w.storage()
	l, _ := m.Log(kafka.TopicPartition{Topic: "events"})
	for i := range int32(3) {
		o := record.NewOptions(0)
		o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = 300, 0, i, true
		b := record.NewBuilder(o)
		b.Append(1_500_000, nil, []byte("value"))
		must.Get(l.AppendValidated(record.NewReference(b.Build(), testObject, 100*i), 2, producerstate.Append{}))(w.t)
		marker := record.NewEndTxnBatch(record.EndTxnMarker{}, 1_500_000, 300, 0)
		must.Get(l.AppendAsLeader(marker, 2, producerstate.Append{Origin: record.Coordinator}))(w.t)
	}
	l.SetHighWatermark(l.LogEndOffset())
	must.OK(w.t, m.Close(context.Background(), 42))
	return w.file(len(w.segments())-1, segment.LogSuffix)
}

func TestReferencesAreShownAndAreNotDamage(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	had := logdirs.HasReferences(w.fs, testPartitionDir)
	path := w.appendReferences()
	if has := logdirs.HasReferences(w.fs, testPartitionDir); had || !has {
		t.Errorf("HasReferences changed from %v to %v", had, has)
	}
	if got, _ := w.verify(testPartitionDir); len(got) != 1 || got[0].Code != codeReferences.Name {
		t.Errorf("got the findings %v, want only one about references", got)
	}
	var shown []Reference
	must.OK(t, dump(t.Context(), w.fs, path, DumpOptions{Records: true}, func(e Entry) error {
		if f, ok := e.(*Finding); ok {
			t.Errorf("the dump reports %+v", f)
		} else if b, ok := e.(*Batch); ok && b.Reference != nil {
			shown = append(shown, *b.Reference)
		}
		return nil
	}))
	if len(shown) != 3 || shown[2].Object != testObject.String() || shown[2].Position != 200 {
		t.Errorf("the dump shows %+v", shown)
	}
	intact := w.read(path)
	w.edit(path, func(b []byte) []byte {
		b[22] ^= 1 // This byte holds the codec.
		return b
	})
	w.repair()
	if !bytes.Equal(w.read(path), intact) {
		t.Error("the repair has not restored a reference with a flipped bit")
	}
}

func TestRepairStartsASegmentAfterALostFirstReference(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.edit(w.appendReferences(), func(b []byte) []byte {
		clear(b[:record.ReferenceSize])
		return b
	})
	w.repair()
	for _, c := range []struct{ fromEnd, want int }{{2, 1}, {1, 2}} {
		path := w.file(len(w.segments())-c.fromEnd, segment.TxnIndexSuffix)
		if got := len(w.read(path)) / producerstate.AbortedTxnSize; got != c.want {
			t.Errorf("%s has %d entries, want %d", path, got, c.want)
		}
	}
	w.readEvents()
	m := w.storage()
	defer m.Close(context.Background(), 44)
	l, _ := m.Log(kafka.TopicPartition{Topic: "events"})
	if got := must.Get(l.References())(t).Count; got != 2 {
		t.Errorf("the log finds %d references, want 2", got)
	}
}
