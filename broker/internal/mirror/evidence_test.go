package mirror

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestLeaderNeedsAMajorityAndNoObjection(t *testing.T) {
	timeout := errors.New("timeout")
	for _, test := range []struct {
		responses []error
		want      verdict.Result
	}{
		{nil, verdict.Proven},
		{[]error{nil, timeout}, verdict.Proven},
		{[]error{kerr.UnknownLeaderEpoch}, verdict.Proven},
		{[]error{timeout}, verdict.Unknown},
		{[]error{timeout, errOmitted}, verdict.Unknown},
		{[]error{nil, kerr.FencedLeaderEpoch}, verdict.Disproven},
	} {
		if got := countVotes(time.Now(), test.responses); got.Result != test.want {
			t.Errorf("the responses %v give %+v, want %v", test.responses, got, test.want)
		}
	}
}

// cursorOf returns a cursor that reads one record at a time, from an offset on.
func cursorOf(records []*kgo.Record, from int64) *cursor {
	return &cursor{next: from, end: math.MaxInt64, read: func(from, end int64) ([]*kgo.Record, int64, error) {
		if i := slices.IndexFunc(records, func(r *kgo.Record) bool { return r.Offset >= from }); i >= 0 {
			return records[i : i+1], records[i].Offset + 1, nil
		}
		return nil, end, nil
	}}
}

func TestScanFindsExactlyTheErasedKeys(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		var local, source []*kgo.Record
		lastLocal, lastInSource := map[byte]*kgo.Record{}, map[byte]int64{}
		for offset := range int64(rapid.IntRange(0, 12).Draw(t, "records")) {
			r := &kgo.Record{Offset: offset, Key: []byte{rapid.ByteMax(3).Draw(t, "key")}}
			if rapid.IntRange(0, 3).Draw(t, "value") > 0 {
				r.Value = r.Key
			}
			if rapid.Bool().Draw(t, "local") {
				local, lastLocal[r.Key[0]] = append(local, r), r
			}
			if rapid.Bool().Draw(t, "source") {
				source, lastInSource[r.Key[0]] = append(source, r), offset
			}
		}
		erased := map[int64]bool{}
		for key, r := range lastLocal {
			if last, ok := lastInSource[key]; r.Value != nil && (!ok || last < r.Offset) {
				erased[r.Offset] = true
			}
		}
		limit, got := rapid.IntRange(1, 4).Draw(t, "limit"), int64(-1)
		for from := int64(0); from < math.MaxInt64 && got < 0; {
			keys := newMissingKeys(limit, func(int64) {})
			if err := keys.scan(cursorOf(local, from), cursorOf(source, from)); err != nil {
				t.Fatal(err)
			}
			from, got = keys.resumeAt, keys.first()
		}
		if got < 0 && len(erased) > 0 || got >= 0 && !erased[got] {
			t.Fatalf("found offset %d, want one of %v", got, erased)
		}
	})
}

func TestLocalAuthorDoesNotSignTheSourcesSettings(t *testing.T) {
	local := map[string]string{config.DeadLetterTopicKey: "dlq.local", config.DeadLetterAuthorKey: "User:admin@"}
	for topic, want := range map[string]string{"dlq.local": "User:admin@", "dlq.other": ""} {
		merged := translateShareConfigs(local, []kmsg.DescribeConfigsResponseResourceConfig{
			{Name: config.DeadLetterTopicKey, Value: &topic, Source: kmsg.ConfigSourceGroupConfig},
		})
		if got := merged[config.DeadLetterAuthorKey]; got != want {
			t.Errorf("with %s in the source, the author is %q, want %q", topic, got, want)
		}
	}
}

func TestMirrorKeepsPromotedTopicsOnlyInTheAuthorOfTheSameSettings(t *testing.T) {
	local := map[string]string{config.DeadLetterTopicKey: "dlq", config.DeadLetterAuthorKey: "Mirror:a,b@"}
	for topic, want := range map[string]string{"dlq": "Mirror:a,b,c@", "other": "Mirror:b,c@"} {
		wanted := map[string]string{config.DeadLetterTopicKey: topic}
		if got := mirrorAuthor(local, wanted, []string{"b", "c"}).String(); got != want {
			t.Errorf("with %s in the source, the author is %q, want %q", topic, got, want)
		}
	}
}

func TestOnlyReplicatedRecordsDateTheLag(t *testing.T) {
	var r replication
	for _, step := range []struct{ end, highWatermark, want kafka.Offset }{
		{5, 5, 5}, {10, 5, 5}, {15, 5, 5}, {20, 12, 10}, {25, 19, 10}, {25, 25, 25},
	} {
		r.update(progress{end: step.end}, step.highWatermark)
		if r.committed.end != step.want {
			t.Errorf("after %+v, the lag is dated by the log up to offset %d", step, r.committed.end)
		}
	}
}
