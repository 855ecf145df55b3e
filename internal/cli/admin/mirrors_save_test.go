package admin

import (
	"bytes"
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
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/schema/serde"
)

func TestDiscardedRecordsSurviveAPowerFailure(t *testing.T) {
	fsys := memfs.New()
	saver := must.Get(newDiscardSaver(fsys, "/saved/east", "west", time.Now()))(t)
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
	saver := must.Get(newDiscardSaver(memfs.New(), "/saved", "west", time.Now()))(t)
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
