package sharepartition

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// fixture is a share partition with a fake log, clock and coordinator state.
type fixture struct {
	*Partition
	log    []LogBatch
	now    time.Time
	stored sharestate.State
}

func newFixture(c Config) *fixture {
	return &fixture{Partition: New(time.Unix(1, 0), c, sharestate.State{}), now: time.Unix(1, 0)}
}

func (f *fixture) unread() iter.Seq[LogBatch] {
	from, _ := f.NextFetchOffset()
	return slices.Values(slices.DeleteFunc(slices.Clone(f.log), func(b LogBatch) bool { return b.End <= from }))
}

func (f *fixture) store(update sharestate.State) {
	f.stored.StartOffset = max(f.stored.StartOffset, update.StartOffset)
	f.stored.Totals.Expired = max(f.stored.Totals.Expired, update.Totals.Expired)
	f.stored.StateBatches = sharestate.Combine(f.stored.StartOffset,
		slices.Concat(f.stored.StateBatches, update.StateBatches))
}

// Each test case in testdata/traces runs on a new share partition, and each input line is one command.
func TestSharePartitionScriptsProduceExpectedOutput(t *testing.T) {
	datadriven.RunTest(t, "testdata/traces", func(t *testing.T, d *datadriven.TestData) string {
		limit, locks := 5, 100
		for name, value := range map[string]*int{"limit": &limit, "locks": &locks} {
			if d.HasArg(name) {
				d.ScanArgs(t, name, value)
			}
		}
		f := newFixture(Config{
			30 * time.Second, int16(limit), locks, !d.HasArg("no-renew"), d.HasArg("queue"), config.GroupQueue{},
		})
		var out strings.Builder
		for line := range strings.Lines(d.Input) {
			if words := strings.Fields(line); words[0] == "log" {
				f.do(words)
			} else {
				fmt.Fprintf(&out, "%s => %v\n", strings.TrimSpace(line), f.do(words))
			}
		}
		return out.String()
	})
}

func (f *fixture) do(words []string) any {
	var n int
	fmt.Sscan(words[len(words)-1], &n)
	switch words[0] {
	case "log":
		f.log = nil
		for _, word := range words[1:] {
			b := LogBatch{Undeliverable: strings.HasSuffix(word, "void")}
			fmt.Sscanf(word, "%d-%d", &b.First, &b.End)
			b.End++
			f.log = append(f.log, b)
		}
		return nil
	case "fetch", "fetch-exactly":
		return f.Acquire(f.now, AcquireRequest{words[1], n, words[0] != "fetch", 20}, f.unread())
	case "ack":
		var acks []Acknowledgement
		for _, word := range words[2:] {
			var a Acknowledgement
			fmt.Sscanf(word, "%d-%d:%s", &a.FirstOffset, &a.LastOffset, &word)
			for name := range strings.SplitSeq(word, ",") {
				a.Types = append(a.Types,
					int8(slices.Index([]string{"gap", "accept", "release", "reject", "renew"}, name)))
			}
			acks = append(acks, a)
		}
		err := Validate(acks, Renew)
		if err == nil {
			_, err = f.Acknowledge(f.now, words[1], acks)
		}
		return protocol.ErrorName(protocol.Code(err))
	case "save":
		update := f.Unsaved()
		f.store(update)
		f.MarkSaved(f.Version())
		return fmt.Sprintf("start %d, %d complete, %v",
			update.StartOffset, update.DeliveryCompleteCount, update.StateBatches)
	case "wait":
		f.now = f.now.Add(time.Duration(n) * time.Second)
		return fmt.Sprint(f.Expire(f.now), " expired")
	case "leave":
		return fmt.Sprint(f.ReleaseAll(f.now, words[1], false), " released")
	case "write-dlq":
		dead := f.Archiving()
		f.Archive(dead)
		return dead
	case "trim":
		f.Trim(kafka.Offset(n))
	case "failover":
		f.Partition = New(f.now, f.Config, f.stored)
	default:
		return "unknown command " + words[0]
	}
	return fmt.Sprint("start ", f.start)
}

func BenchmarkAcquireAndAccept(b *testing.B) {
	now := time.Now()
	p := New(now, Config{LockDuration: time.Second, DeliveryCountLimit: 5, MaxRecordLocks: 2000}, sharestate.State{})
	for b.Loop() {
		got := p.Acquire(now, AcquireRequest{"a", 500, false, 500}, func(yield func(LogBatch) bool) {
			for at := p.end; yield(LogBatch{First: at, End: at + 100}); {
				at += 100
			}
		})
		_, err := p.Acknowledge(now, "a", []Acknowledgement{{got[0].FirstOffset, got[0].LastOffset, []int8{Accept}}})
		if err != nil {
			b.Fatal(err)
		}
		p.MarkSaved(p.Version())
	}
}
