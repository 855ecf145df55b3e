package streams_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

type (
	driver = *streamstest.Driver
	userID string
)

func counting() *streams.Topology {
	t := streams.New("app", streams.DeadLetterTopic("dead"))
	streams.From[userID, uint8](t, "in").GroupByKey().Count("counts").To("out")
	return t
}

// fatal is a testing.TB that turns a failure into a panic.
type fatal struct{ testing.TB }

func (fatal) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

func (fatal) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func TestFailuresExplainWhatHappened(t *testing.T) {
	for want, test := range map[string]func(driver){
		"has another value:\n got: 1\nwant: 2":           func(d driver) { d.Want("out", "ann", 2) },
		`no unread record with the key "bob"`:            func(d driver) { d.Want("out", "bob", 1) },
		"unexpected records\nunread: key \"ann\", value": func(d driver) { d.WantNone("out") },
		"dropped by Count counts: the key is null":       func(d driver) { d.WantNone("out") },
		"skipped: Source in failed on the record":        func(d driver) { d.WantNone("out") },
		"in store counts:\n got: 1\nwant: null":          func(d driver) { d.WantValue("counts", "ann", nil) },
		`does not read the topic "ni"; it reads ["in"]`:  func(d driver) { d.Send("ni", "ann", 1) },
		`does not write the topic "tuo"`:                 func(d driver) { d.WantNone("tuo") },
		`no store named "sums"`:                          func(d driver) { d.Get("sums", "ann") },
		"for windowed tables only":                       func(d driver) { d.Get("counts", streamstest.Windowed{}) },
		"of type int, but the topology has the type uint8": func(d driver) {
			d.Send("in", "ann", 256)
		},
		"has no partition 2": func(d driver) { d.Send("in", "ann", 1, streamstest.InPartition(2)) },
	} {
		t.Run(want, func(t *testing.T) {
			d := streamstest.Start(fatal{t}, counting(), 2)
			d.Send("in", "ann", 1)
			d.Send("in", nil, 1)
			d.Send("in", "ann", streamstest.Raw("malformed"))
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the test failed with %q", got)
				}
			}()
			test(d)
		})
	}
}

func TestEachRecordIsConsumedOnce(t *testing.T) {
	d := streamstest.Start(t, counting(), 2)
	for _, user := range []userID{"ann", "bob", "ann"} {
		d.Send("in", user, 1)
	}
	d.Want("out", "bob", 1)
	d.Want("out", "ann", 1)
	if rest := d.Read("out"); len(rest) != 1 || rest[0].Key != userID("ann") || rest[0].Value != int64(2) {
		t.Errorf("the remaining records are %v", rest)
	}
	d.WantNone("out")
}

func TestRecordInTheFutureAdvancesTheClock(t *testing.T) {
	d := streamstest.Start(t, counting(), 1)
	future := time.Date(2026, time.May, 1, 0, 0, 0, 0, time.UTC)
	d.Send("in", "ann", 1, streamstest.At(future))
	d.Send("in", "bob", 1, streamstest.At(future.Add(-time.Hour)))
	if records := d.Read("out"); !d.Now().Equal(future) || !records[1].Time.Equal(future.Add(-time.Hour)) {
		t.Errorf("the time is %v, and the records are %v", d.Now(), records)
	}
}
