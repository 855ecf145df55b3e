package mirror

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/must"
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

func TestOtherReplicasOfTheSourceConfirmItsLeader(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.source.brokers = []int32{0, 1}
		c.source.put("a", "@0")
		c.source.put("newer", "@1")
		must.Get(c.east.source.describe(t.Context(), nil))(t)
		const unreachable = 9
		for name, test := range map[string]struct {
			topic    string
			epoch    kafka.LeaderEpoch
			isr      []kafka.NodeID
			want     verdict.Result
			hasDoubt bool
		}{
			"a follower agrees": {"a", 0, []kafka.NodeID{0, 1}, verdict.Proven, false},
			"a majority agrees": {"a", 0, []kafka.NodeID{0, unreachable, 1}, verdict.Proven, true},
			"no majority":       {"a", 0, []kafka.NodeID{0, unreachable}, verdict.Unknown, true},
			"a newer epoch":     {"newer", 0, []kafka.NodeID{0, 1}, verdict.Disproven, true},
			"no epochs":         {"a", kafka.NoLeaderEpoch, []kafka.NodeID{0, unreachable}, verdict.Proven, false},
		} {
			p := &probe{tp: kafka.TopicPartition{Topic: test.topic}, route: route{epoch: test.epoch}, isr: test.isr}
			c.east.source.requireLeaders(t.Context(), []*probe{p})
			expect(t, name, []any{p.isLeader.Result, p.hasDoubt, p.err == nil},
				[]any{test.want, test.hasDoubt, test.want == verdict.Proven})
		}
	})
}

func TestComparisonOfKeysFindsErasedRecordsAndNeededTombstones(t *testing.T) {
	const none, unknown = -1, -2
	withCluster(t, func(t *testing.T, c *cluster) {
		for name, test := range map[string]struct {
			local, source string
			erased        int
			needed        []int64
		}{
			"equal":             {"a b", "a b", none, nil},
			"newer-value":       {"a b", "_ b a=w", none, nil},
			"tombstones":        {"a b", "_ _ b= c= a=", none, []int64{2, 4}},
			"copied-tombstone":  {"a a=", "_ a=", none, nil},
			"removed-tombstone": {"a a= b", "_ _ b", none, nil},
			"erased-first":      {"a b c", "_ _ c", 0, nil},
			"erased-last":       {"a b", "a _ c", 1, nil},
			"retention":         {"a b", "_ | b", none, nil},
			"aborted":           {"7:a abort7 b", "_ _ b", none, nil},
			"aborted-in-open":   {"7:a 8:b abort8 c", "7:a _ _ c commit7", none, []int64{4}},
			"aborted-later":     {"a 7:b", "a _ abort7", none, []int64{2}},
			"committed-later":   {"a 7:b", "a 7:b 8:c commit8 7:d commit7", none, []int64{5}},
			"erased-commit":     {"a _ 7:b", "a _ _ commit7", 2, nil},
			"erased-markers":    {"7:a 8:b", "_ _ a b", 0, nil},
			"open":              {"a 7:b", "a 7:b", unknown, nil},
		} {
			r, _ := c.addPair(name, test.local, test.source)
			keys, needed := c.east.compareKeys(t.Context(), &partition{replica: r})
			erased := none
			if keys.Result == verdict.Unknown {
				erased = unknown
			}
			fmt.Sscanf(keys.Reason, "the source has removed the record at offset %d", &erased)
			expect(t, name+" "+keys.Reason, []any{erased, needed}, []any{test.erased, test.needed})
		}
	})
}

func TestComparisonOfKeysFollowsASourceThatChanges(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r, source := c.addPair("a", "a b", "")
		c.source.hasShortFetches = true
		for _, test := range []struct {
			before, after string
			want          verdict.Result
		}{{"_ b", "_ b a=w", verdict.Proven}, {"a b", "a b | c", verdict.Unknown}} {
			source.fakeLog = parseLog(test.before)
			onResponse(c.source, func(*kmsg.FetchResponse) { source.fakeLog = parseLog(test.after) })
			keys, _ := c.east.compareKeys(t.Context(), &partition{replica: r})
			expect(t, test.after, keys.Result, test.want)
		}
	})
}

func TestFailedComparisonOfKeysKeepsWhatWasWatched(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r, source := c.addPair("a", "a", "_ a=")
		p := &partition{replica: r, deletes: deleteWatch{lowestRetention: time.Second, needed: []int64{7}}}
		compare := func() {
			p.deletes.check = keysWanted
			c.east.startKeyCheck(t.Context(), p)
			c.east.goroutines.Wait()
		}
		expect(t, "before an attempt", p.deletes.pendingError(), errComparingKeys)
		source.errorCode = kerr.TopicAuthorizationFailed.Code
		compare()
		expect(t, "after a failure", []any{p.deletes.lowestRetention, p.deletes.needed}, "[1s [7]]")
		expect(t, "the reason is shown", strings.Contains(p.deletes.pendingError().Error(), "AUTHORIZATION"), true)
		source.errorCode = 0
		compare()
		expect(t, "after a proof", []any{p.deletes.lowestRetention, p.deletes.needed}, "[24h0m0s [1]]")
	})
}
