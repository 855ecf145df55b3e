package streams_test

import (
	"bytes"
	"compress/gzip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/streams"
)

// stopsNot fails the test if the instance stops before the test ends.
func (r *running) stopsNot() {
	r.t.Cleanup(func() {
		if err := r.Wait(); err != nil {
			r.t.Errorf("the instance has stopped: %v", err)
		}
	})
}

func TestRecordFromTheFutureFailsInsteadOfBeingRejectedByTheBroker(t *testing.T) {
	b := startBroker(t, "out", "dead")
	b.CreateTopic("events", 1, "message.timestamp.after.max.ms=9223372036854775807")
	tomorrow := record("events", "a", "tomorrow")
	tomorrow.Timestamp = time.Now().Add(24 * time.Hour)
	produce(t, b, record("events", "a", "2100"), record("events", "a", "3000"), tomorrow, record("events", "a", "2000"))

	topology := streams.New("app", streams.DeadLetterTopic("dead"))
	newYear := func(_, value string) time.Time {
		year, _ := strconv.Atoi(value)
		return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	streams.From(topology, "events", streams.StreamOptions[string, string]{EventTime: newYear}).To("out")
	start(t, b, topology, streams.Config{}).stopsNot()
	b.WantRecords("out", "2000")
	b.WantRecords("dead", "2100", "3000", "tomorrow")
}

func TestHugeKeysAndHeadersDoNotStopTheInstance(t *testing.T) {
	b := startBroker(t, "events", "out", "dead")
	huge := bytes.Repeat([]byte("x"), 5000)
	withHeader := record("events", "a", "header")
	withHeader.Headers = []kgo.RecordHeader{{Key: "trace", Value: huge}}
	produce(t, b, &kgo.Record{Topic: "events", Key: huge}, record("events", string(huge), "key"), withHeader,
		record("events", "a", "1"))

	topology := streams.New("app", streams.DeadLetterTopic("dead"))
	streams.TableFrom[string, string](topology, "events").To("out")
	start(t, b, topology, streams.Config{MaxRecordSize: 2000}).stopsNot()
	b.WantRecords("out", "1")
	b.Records("dead", 3)
}

// paddedGzip appends a byte to the gzip stream. Brokers and Java's consumer ignore it.
type paddedGzip struct{}

func (paddedGzip) Compress(dst *bytes.Buffer, src []byte, _ ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	w := gzip.NewWriter(dst)
	w.Write(src)
	w.Close()
	return append(dst.Bytes(), 0), kgo.CodecGzip
}

func TestEveryBatchThatTheBrokerAcceptsCanBeRead(t *testing.T) {
	b := startBroker(t, "events", "out")
	padded := record("events", strings.Repeat("a", 1000), "1")
	if err := b.Client(kgo.WithCompressor(paddedGzip{})).ProduceSync(t.Context(), padded).FirstErr(); err != nil {
		t.Fatal(err)
	}
	start(t, b, incrementing(strconv.Atoi), streams.Config{})
	b.WantRecords("out", "2")
}
