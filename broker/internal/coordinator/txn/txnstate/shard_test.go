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
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// TestTransactionScriptsProduceExpectedOutput runs scripts against one transactional ID. Producers are written as
// id/epoch, and the transaction timeout is 10s. The commands are:
//
//	init [as=1/0] [2pc] [keep]                  send InitProducerId, with Enable2Pc and KeepPreparedTxn
//	add as=1/0 partitions=(0,1) [v1] [conn=1]   send AddPartitionsToTxn
//	commit|abort as=1/0 [v1] [conn=1] [new]     send EndTxn; "new" uses a newly opened connection
//	written                                     report that the last markers were written
//	wait for=10s                                advance the clock and fire timers
//	log is=(healthy|rejecting|stalled)          make appends succeed, fail or time out
//	failover                                    load the log into a new shard
//	level is=1                                  set transaction.version, which starts at 2
//	epoch is=32766                              set the producer epoch
//	owner-epoch is=32766                        set the epoch of the client that has kept the transaction
func TestTransactionScriptsProduceExpectedOutput(t *testing.T) {
	datadriven.Walk(t, "testdata/traces", func(t *testing.T, path string) {
		f := newFixture(2)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			f.out.Reset()
			f.run(t, d)
			return f.out.String()
		})
	})
}

// fixture is a minimal runtime for one shard.
type fixture struct {
	shard  *Shard
	now    time.Time
	log    []Record
	health string
	lastID kafka.ProducerID
	sent   *Transaction
	out    strings.Builder
}

const testID = "x"

func newFixture(level int16) *fixture {
	f := &fixture{now: time.UnixMilli(0)}
	f.load(level)
	return f
}

func (f *fixture) load(level int16) {
	f.shard = NewShard(Options{
		Env:          coordinator.Env{Journal: &coordinator.Journal{}, Timers: &coordinator.Timers{}},
		IDExpiration: 2 * time.Hour, IDExpirationCheckInterval: time.Hour, Logger: slog.New(slog.DiscardHandler),
		SendMarkers: func(_ string, t *Transaction) {
			f.sent = t
			fmt.Fprintf(&f.out, "markers %d/%d to %v\n", t.ID, t.Epoch, t.Partitions)
		},
	})
	for _, r := range f.log {
		r, _ = Codec{}.Decode(Codec{}.Encode(r))
		f.shard.Replay(0, coordinator.NoProducer, r)
	}
	f.shard.featureLevel = level
	f.shard.Loaded(f.now)
}

func (f *fixture) run(t *testing.T, d *datadriven.TestData) {
	var number int
	switch d.Cmd {
	case "init":
		initialize, timeoutMs := f.shard.InitProducerID, int32(10_000)
		if d.HasArg("keep") {
			initialize = f.shard.KeepPrepared
		}
		if d.HasArg("2pc") {
			timeoutMs = protocol.TwoPhaseCommitTimeoutMs
		}
		f.request(t, d, func(req Request) Decision { return initialize(f.now, req, timeoutMs) })
	case "add":
		var partitions []kafka.TopicPartition
		for _, text := range d.CmdArgs[1].Vals {
			id, _ := strconv.Atoi(text)
			partitions = append(partitions, kafka.TopicPartition{Topic: "t", Partition: int32(id)})
		}
		f.request(t, d, func(req Request) Decision { return f.shard.AddPartitions(f.now, req, partitions) })
	case "commit", "abort":
		f.request(t, d, func(req Request) Decision { return f.shard.EndTxn(f.now, req, d.Cmd == "commit") })
	case "written":
		f.write(f.shard.MarkersWritten(f.now, testID, f.sent))
	case "wait":
		duration, err := time.ParseDuration(d.CmdArgs[0].Vals[0])
		if err != nil {
			t.Fatal(err)
		}
		f.wait(f.now.Add(duration))
	case "log":
		d.ScanArgs(t, "is", &f.health)
	case "failover":
		f.load(f.shard.featureLevel)
	case "level":
		d.ScanArgs(t, "is", &number)
		f.shard.featureLevel = int16(number)
	case "epoch":
		d.ScanArgs(t, "is", &number)
		f.shard.Get(testID).Epoch = kafka.ProducerEpoch(number)
	case "owner-epoch":
		d.ScanArgs(t, "is", &number)
		f.shard.Get(testID).NextEpoch = kafka.ProducerEpoch(number)
	default:
		t.Fatalf("unknown command %s", d.Cmd)
	}
}

func (f *fixture) wait(until time.Time) {
	timers := f.shard.opts.Timers
	for at, _ := timers.Next(); !at.After(until); at, _ = timers.Next() {
		key, _ := timers.Pop(at)
		f.now = at
		f.write(f.shard.Expire(at, key))
	}
	f.now = until
}

func (f *fixture) request(t *testing.T, d *datadriven.TestData, decide func(Request) Decision) {
	req := Request{TransactionalID: testID, Version: V2}
	as := "-1/-1"
	conn := 1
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
		req.Connection = producerstate.NewConnection(req.Connection.Number, f.now)
	}
	decision := decide(req)
	if errors.Is(decision.Err, ErrNeedsProducerID) {
		f.lastID++
		req.NewProducerID = &f.lastID
		decision = decide(req)
	}
	var code *kerr.Error
	switch err := errors.Join(coordinator.ResponseError(f.write(decision.Result)), decision.Err); {
	case errors.Is(err, ErrEnding):
		fmt.Fprintln(&f.out, "-> waits for the markers")
	case errors.As(err, &code):
		fmt.Fprintln(&f.out, "->", code.Message)
	case d.Cmd == "add":
		fmt.Fprintln(&f.out, "-> ok")
	case decision.Kept != nil:
		fmt.Fprintf(&f.out, "-> %d/%d, kept %d/%d\n",
			decision.Producer.ID, decision.Producer.Epoch, decision.Kept.ID, decision.Kept.Epoch)
	default:
		fmt.Fprintf(&f.out, "-> %d/%d\n", decision.Producer.ID, decision.Producer.Epoch)
	}
}

func (f *fixture) write(r Result) (err error) {
	switch {
	case f.health == "stalled" && !r.Soft:
		err = kerr.RequestTimedOut
	case f.health == "rejecting" && len(r.Records) > 0:
		fmt.Fprintln(&f.out, "not written:", show(r.Records[0]))
		r.Records, err = nil, kerr.NotEnoughReplicas
	}
	for _, record := range r.Records {
		f.log = append(f.log, record)
		f.shard.Replay(0, coordinator.NoProducer, record)
		fmt.Fprintln(&f.out, show(record))
	}
	if r.Done != nil {
		r.Done(f.now, err)
	}
	return err
}

func show(r Record) string {
	if r.Transaction == nil {
		return "tombstone"
	}
	s := fmt.Sprintf("%v %d/%d %v at %v",
		r.State, r.ID, r.Epoch, r.Partitions, time.Duration(r.UpdateMs)*time.Millisecond)
	if r.isKept() {
		s += fmt.Sprintf(", next %d/%d", r.NextID, r.NextEpoch)
	} else if r.NextID != kafka.NoProducerID {
		s += fmt.Sprint(", next id ", r.NextID)
	}
	if r.ValueVersion == 0 {
		s += ", in format 0"
	}
	return s
}

func TestRetryKeepsTheLastEpoch(t *testing.T) {
	for _, state := range []kmsg.TransactionState{Empty, CompleteCommit} {
		f := newFixture(2)
		last := Producer{ID: 1, Epoch: lastEpoch}
		f.shard.transactions[testID] = &Transaction{
			Producer: last, State: state, Version: V2, NextID: kafka.NoProducerID, NextEpoch: kafka.NoProducerEpoch,
			previousEpoch: lastEpoch - 1,
		}
		retry := Request{TransactionalID: testID, Producer: Producer{ID: 1, Epoch: lastEpoch - 1}, Version: V2}
		d := f.shard.InitProducerID(f.now, retry, 1)
		if state == CompleteCommit {
			d = f.shard.EndTxn(f.now, retry, Commit)
		}
		if d.Err != nil || d.Producer != last {
			t.Errorf("%v: got %v, %v", state, d.Producer, d.Err)
		}
	}
}

func TestTimersActOnlyWhenTheirTimeHasCome(t *testing.T) {
	f := newFixture(2)
	transactionKey := coordinator.TimerKey{ID: testID, Kind: transactionTimer}
	expirationKey := coordinator.TimerKey{Kind: expirationTimer}
	for _, c := range []struct {
		state kmsg.TransactionState
		key   coordinator.TimerKey
		after time.Duration
		acts  bool
	}{
		{Ongoing, transactionKey, -time.Millisecond, true},
		{Ongoing, transactionKey, 0, false},
		{Ongoing, transactionKey, time.Second, true},
		{Empty, expirationKey, f.shard.opts.IDExpiration - time.Millisecond, false},
		{Empty, expirationKey, f.shard.opts.IDExpiration, true},
	} {
		f.shard.transactions[testID] = &Transaction{State: c.state, TimeoutMs: 1000, NextEpoch: kafka.NoProducerEpoch}
		if r := f.shard.Expire(f.now.Add(c.after), c.key); (len(r.Records) > 0) != c.acts {
			t.Errorf("%+v: got %d records", c, len(r.Records))
		}
	}
}
