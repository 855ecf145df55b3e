package admin

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/recordjson"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/schema/serde"
)

// planFrozenAt returns a plan with a topic for each Unix time in seconds.
func planFrozenAt(seconds ...int64) *admin.FailbackPlan {
	plan := &admin.FailbackPlan{Mirror: "west"}
	for _, s := range seconds {
		plan.Topics = append(plan.Topics, mirrortag.Difference{SinceMs: 1000 * s})
	}
	return plan
}

func TestRepeatedFailbackSavesEachRecordOnce(t *testing.T) {
	fsys := memfs.New()
	for _, run := range []struct {
		name    string
		plan    *admin.FailbackPlan
		records int64
		// want has the number of records in each file that the run names.
		want []int64
	}{
		{"first run", planFrozenAt(10), 2, []int64{2}},
		{"same records", planFrozenAt(10), 2, []int64{2}},
		{"more topics", planFrozenAt(10, 20), 3, []int64{2, 1}},
		{"later failback", planFrozenAt(30), 3, []int64{3}},
	} {
		saver := must.Get(newDiscardSaver(fsys, "/saved", run.plan))(t)
		for offset := range run.records {
			must.OK(t, saver.Save(&kgo.Record{Topic: "orders", Offset: offset}, admin.DiscardCommitted))
		}
		var got []int64
		saver.onCommit = func() {
			for _, f := range saver.durable {
				got = append(got, f.Records)
			}
		}
		must.OK(t, saver.Commit())
		saver.close()
		if !slices.Equal(got, run.want) {
			t.Errorf("%s: got files with %v records, want %v", run.name, got, run.want)
		}
	}
}

func TestDiscardedRecordsSurviveAPowerFailure(t *testing.T) {
	fsys := memfs.New()
	saver := must.Get(newDiscardSaver(fsys, "/saved/east", planFrozenAt(1)))(t)
	for kind, topic := range map[string]string{"committed": "orders", "uncommitted": "orders", "internal": "_schemas"} {
		r := &kgo.Record{Topic: topic, Value: []byte("\xff" + kind), Timestamp: time.Now()}
		must.OK(t, saver.Save(r, admin.DiscardKind(strings.Replace(kind, "internal", "committed", 1))))
	}
	must.OK(t, saver.Commit())
	saver.close()
	if len(saver.durable) != 3 {
		t.Fatalf("got %d files, want one for each kind", len(saver.durable))
	}
	for _, f := range saver.durable {
		text := must.Get(vfs.ReadFile(fsys.CrashClone(memfs.CrashOptions{}), f.Path))(t)
		r, err := recordjson.NewReader(bytes.NewReader(text), serde.EncodingAuto, serde.EncodingAuto, time.Now).Read()
		if err != nil || r.Key != nil || string(r.Value) != "\xff"+f.Kind {
			t.Errorf("%s has %q: %v", f.Path, text, err)
		}
	}
}

func TestDelayedDeliveriesAreNotSavedForProducingAgain(t *testing.T) {
	saver := must.Get(newDiscardSaver(memfs.New(), "/saved", planFrozenAt(1)))(t)
	defer saver.close()
	for _, r := range []*kgo.Record{
		{Topic: "jobs", ProducerID: int64(extension.FirstDelayProducerID)},
		{Topic: "later", Key: []byte("__delay.outbox")},
		{Topic: "later", Headers: []kgo.RecordHeader{{Key: queueheader.Receipt, Value: []byte("0")}}},
	} {
		must.OK(t, saver.Save(r, admin.DiscardCommitted))
	}
	if saver.files[committedKind] != nil || len(saver.files) != 2 {
		t.Errorf("got the files %v, want only delivered and internal", saver.files)
	}
}
