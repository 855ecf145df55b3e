package txnstate

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
)

// TestTraces runs the scripts of one transactional id. A producer is written id/epoch; its time-out is 10s.
//
//	init [as=1/0]                                  InitProducerId
//	add as=1/0 partitions=(0,1) [v1] [conn=1]      AddPartitionsToTxn
//	commit|abort as=1/0 [v1] [conn=1] [new]        EndTxn; a new connection was opened just now
//	written                                        the markers that were sent last are
//	wait for=10s                                   timers fire
//	log is=(well|refusing|stalled)                 appends fail, or are not committed in time
//	failover                                       another shard loads the log
//	level is=1                                     transaction.version, at first 2
//	epoch is=32766                                 as if so many were used
func TestTraces(t *testing.T) {
	datadriven.Walk(t, "testdata/traces", func(t *testing.T, path string) {
		w := newWorld(2)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			w.out.Reset()
			w.run(t, d)
			return w.out.String()
		})
	})
}

// world is the least runtime that a shard needs.
type world struct {
	shard  *Shard
	now    time.Time
	log    []Record
	health string
	lastID kafka.ProducerID
	sent   *Transaction
	out    strings.Builder
}

const theID = "x"

func newWorld(level int16) *world {
	w := &world{now: time.UnixMilli(0)}
	w.load(level)
	return w
}

func (w *world) load(level int16) {
	w.shard = NewShard(Options{
		Env:          coordinator.Env{Journal: &coordinator.Journal{}, Timers: &coordinator.Timers{}},
		IDExpiration: 2 * time.Hour, IDExpirationCheckInterval: time.Hour, Logger: slog.New(slog.DiscardHandler),
		SendMarkers: func(_ string, t *Transaction) {
			w.sent = t
			fmt.Fprintf(&w.out, "markers %d/%d to %v\n", t.ID, t.Epoch, t.Partitions)
		},
	})
	for _, r := range w.log {
		r, _ = Codec{}.Decode(Codec{}.Encode(r))
		w.shard.Replay(0, coordinator.NoProducer, r)
	}
	w.shard.level = level
	w.shard.Loaded(w.now)
}

func (w *world) run(t *testing.T, d *datadriven.TestData) {
	var number int
	switch d.Cmd {
	case "init":
		w.ask(t, d, func(req Request) Decision { return w.shard.InitProducerID(w.now, req, 10_000) })
	case "add":
		var partitions []kafka.TopicPartition
		for _, text := range d.CmdArgs[1].Vals {
			id, _ := strconv.Atoi(text)
			partitions = append(partitions, kafka.TopicPartition{Topic: "t", Partition: int32(id)})
		}
		w.ask(t, d, func(req Request) Decision { return w.shard.AddPartitions(w.now, req, partitions) })
	case "commit", "abort":
		w.ask(t, d, func(req Request) Decision { return w.shard.EndTxn(w.now, req, d.Cmd == "commit") })
	case "written":
		w.write(w.shard.MarkersWritten(w.now, theID, w.sent))
	case "wait":
		long, err := time.ParseDuration(d.CmdArgs[0].Vals[0])
		if err != nil {
			t.Fatal(err)
		}
		w.wait(w.now.Add(long))
	case "log":
		d.ScanArgs(t, "is", &w.health)
	case "failover":
		w.load(w.shard.level)
	case "level":
		d.ScanArgs(t, "is", &number)
		w.shard.level = int16(number)
	case "epoch":
		d.ScanArgs(t, "is", &number)
		w.shard.Get(theID).Epoch = kafka.ProducerEpoch(number)
	default:
		t.Fatalf("no command %s", d.Cmd)
	}
}

func (w *world) wait(until time.Time) {
	timers := w.shard.opts.Timers
	for at, _ := timers.Next(); !at.After(until); at, _ = timers.Next() {
		key, _ := timers.Pop(at)
		w.now = at
		w.write(w.shard.Expire(at, key))
	}
	w.now = until
}

func (w *world) ask(t *testing.T, d *datadriven.TestData, decide func(Request) Decision) {
	req, as, conn := Request{TransactionalID: theID, Version: V2}, "-1/-1", 1
	if d.HasArg("as") {
		d.ScanArgs(t, "as", &as)
	}
	if d.HasArg("conn") {
		d.ScanArgs(t, "conn", &conn)
	}
	fmt.Sscanf(as, "%d/%d", &req.ID, &req.Epoch)
	if d.HasArg("v1") {
		req.Version, req.Connection.Number = V1, int64(conn)
	}
	if d.HasArg("new") {
		req.Connection.OpenedMs = w.now.UnixMilli()
	}
	decision := decide(req)
	if errors.Is(decision.Err, ErrNeedsProducerID) {
		w.lastID++
		req.FreshID = &w.lastID
		decision = decide(req)
	}
	var code *kerr.Error
	switch err := errors.Join(coordinator.ResponseError(w.write(decision.Result)), decision.Err); {
	case errors.Is(err, ErrEnding):
		fmt.Fprintln(&w.out, "-> waits for the markers")
	case errors.As(err, &code):
		fmt.Fprintln(&w.out, "->", code.Message)
	case d.Cmd == "add":
		fmt.Fprintln(&w.out, "-> ok")
	default:
		fmt.Fprintf(&w.out, "-> %d/%d\n", decision.Producer.ID, decision.Producer.Epoch)
	}
}

func (w *world) write(r Result) (err error) {
	switch {
	case w.health == "stalled" && !r.Soft:
		err = kerr.RequestTimedOut
	case w.health == "refusing" && len(r.Records) > 0:
		fmt.Fprintln(&w.out, "not written:", show(r.Records[0]))
		r.Records, err = nil, kerr.NotEnoughReplicas
	}
	for _, record := range r.Records {
		w.log = append(w.log, record)
		w.shard.Replay(0, coordinator.NoProducer, record)
		fmt.Fprintln(&w.out, show(record))
	}
	if r.Done != nil {
		r.Done(w.now, err)
	}
	return err
}

func show(r Record) string {
	if r.Transaction == nil {
		return "tombstone"
	}
	s := fmt.Sprintf("%v %d/%d %v at %v", r.State, r.ID, r.Epoch, r.Partitions, time.Duration(r.UpdateMs)*time.Millisecond)
	if r.NextID != kafka.NoProducerID {
		s += fmt.Sprint(", next id ", r.NextID)
	}
	if r.ValueVersion == 0 {
		s += ", in format 0"
	}
	return s
}
