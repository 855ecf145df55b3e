package sharepartition

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// world is a partition with its log, its clock, and what its coordinator has.
type world struct {
	*Partition
	log    []LogBatch
	now    time.Time
	stored sharestate.State
}

func newWorld(c Config) *world {
	return &world{Partition: New(c, sharestate.State{}), now: time.Unix(1, 0)}
}

func (w *world) unread() iter.Seq[LogBatch] {
	from, _ := w.NextFetchOffset()
	return slices.Values(slices.DeleteFunc(slices.Clone(w.log), func(b LogBatch) bool { return b.End <= from }))
}

func (w *world) store(update sharestate.State) {
	w.stored.StartOffset = max(w.stored.StartOffset, update.StartOffset)
	w.stored.StateBatches = sharestate.Combine(w.stored.StartOffset, slices.Concat(w.stored.StateBatches, update.StateBatches))
}

// Each block of the file is a new partition, and each of its lines a step.
func TestTraces(t *testing.T) {
	datadriven.RunTest(t, "testdata/traces", func(t *testing.T, d *datadriven.TestData) string {
		limit, locks := 5, 100
		for name, value := range map[string]*int{"limit": &limit, "locks": &locks} {
			if d.HasArg(name) {
				d.ScanArgs(t, name, value)
			}
		}
		w := newWorld(Config{30 * time.Second, int16(limit), locks, !d.HasArg("no-renew"), d.HasArg("queue")})
		var out strings.Builder
		for line := range strings.Lines(d.Input) {
			if words := strings.Fields(line); words[0] == "log" {
				w.do(words)
			} else {
				fmt.Fprintf(&out, "%s => %v\n", strings.TrimSpace(line), w.do(words))
			}
		}
		return out.String()
	})
}

func (w *world) do(words []string) any {
	var n int
	fmt.Sscan(words[len(words)-1], &n)
	switch words[0] {
	case "log":
		w.log = nil
		for _, word := range words[1:] {
			b := LogBatch{Void: strings.HasSuffix(word, "void")}
			fmt.Sscanf(word, "%d-%d", &b.First, &b.End)
			b.End++
			w.log = append(w.log, b)
		}
		return nil
	case "fetch", "fetch-exactly":
		return w.Acquire(w.now, Demand{words[1], n, words[0] != "fetch", 20}, w.unread())
	case "ack":
		var acks []Acknowledgement
		for _, word := range words[2:] {
			var a Acknowledgement
			fmt.Sscanf(word, "%d-%d:%s", &a.FirstOffset, &a.LastOffset, &word)
			for name := range strings.SplitSeq(word, ",") {
				a.Types = append(a.Types, int8(slices.Index([]string{"gap", "accept", "release", "reject", "renew"}, name)))
			}
			acks = append(acks, a)
		}
		err := Validate(acks, Renew)
		if err == nil {
			_, err = w.Acknowledge(w.now, words[1], acks)
		}
		return protocol.ErrorName(protocol.Code(err))
	case "save":
		update := w.Unsaved()
		w.store(update)
		w.Saved(w.Version())
		return fmt.Sprintf("start %d, %d complete, %v", update.StartOffset, update.DeliveryCompleteCount, update.StateBatches)
	case "wait":
		w.now = w.now.Add(time.Duration(n) * time.Second)
		return fmt.Sprint(w.Expire(w.now), " expired")
	case "leave":
		return fmt.Sprint(w.ReleaseAll(words[1]), " released")
	case "bury":
		dead := w.Archiving()
		w.Archive(dead)
		return dead
	case "trim":
		w.Trim(kafka.Offset(n))
	case "failover":
		w.Partition = New(w.Config, w.stored)
	default:
		panic(words[0])
	}
	return fmt.Sprint("start ", w.start)
}

func BenchmarkAcquireAndAccept(b *testing.B) {
	p, now := New(Config{LockDuration: time.Second, DeliveryCountLimit: 5, MaxRecordLocks: 2000}, sharestate.State{}), time.Now()
	for b.Loop() {
		got := p.Acquire(now, Demand{"a", 500, false, 500}, func(yield func(LogBatch) bool) {
			for at := p.end; yield(LogBatch{First: at, End: at + 100}); {
				at += 100
			}
		})
		if _, err := p.Acknowledge(now, "a", []Acknowledgement{{got[0].FirstOffset, got[0].LastOffset, []int8{Accept}}}); err != nil {
			b.Fatal(err)
		}
		p.Saved(p.Version())
	}
}
