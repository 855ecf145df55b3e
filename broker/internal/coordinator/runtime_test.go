package coordinator_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.uber.org/goleak"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var tp = kafka.TopicPartition{Topic: "__test", Partition: 0}

// words is a shard that collects the records it replays.
type words struct {
	coordinator.Env
	list    map[int]string
	pending map[kafka.ProducerID][]string
	image   *metadata.Image
	gaveUp  func(error)
}

func (w *words) Replay(_ kafka.Offset, producer coordinator.Producer, r string) {
	switch {
	case r == "unreplayable":
		w.add("half of it")
		panic("no such word")
	case producer != coordinator.NoProducer:
		coordinator.Set(w.Journal, w.pending, producer.ID, append(slices.Clone(w.pending[producer.ID]), r))
	default:
		w.add(r)
	}
}

func (w *words) add(word string) { coordinator.Set(w.Journal, w.list, len(w.list), word) }

func (w *words) ReplayEndTransaction(producer coordinator.Producer, committed bool) {
	if committed {
		for _, word := range w.pending[producer.ID] {
			w.add(word)
		}
	}
	coordinator.Delete(w.Journal, w.pending, producer.ID)
}

func (w *words) Loaded(time.Time) {}

func (w *words) Unloaded(_ time.Time, err error) { w.gaveUp(err) }

func (w *words) Follow(_ time.Time, topics []metadata.TopicChange, image *metadata.Image) (r coordinator.Result[string]) {
	w.image = image
	for _, t := range topics {
		if t.New == nil {
			r.Records = append(r.Records, "no "+t.Old.Name)
		}
	}
	return r
}

func (w *words) Expire(_ time.Time, key coordinator.TimerKey) coordinator.Result[string] {
	return coordinator.Result[string]{Records: []string{key.ID}}
}

func (w *words) text() []string {
	var text []string
	for i := range len(w.list) {
		text = append(text, w.list[i])
	}
	return text
}

type wordCodec struct{}

func (wordCodec) Encode(r string) (key, value []byte) { return []byte(r), []byte{} }

func (wordCodec) Decode(key, _ []byte) (string, error) {
	if strings.HasPrefix(string(key), "future") {
		return "", coordinator.ErrUnknownRecord
	}
	return string(key), nil
}

// world is a runtime on a log in memory.
type world struct {
	t   *testing.T
	log *coordinatortest.Log
	rt  *coordinator.Runtime[*words, string]

	mu      sync.Mutex
	unloads []error
}

// The node that the runtime runs on, and another one.
const self, other kafka.NodeID = 1, 2

// elect makes this node the leader of all partitions, resign the other one.
func (w *world) elect(epoch kafka.LeaderEpoch) {
	w.rt.Follow(coordinatortest.Led(tp.Topic, 1, self, epoch))
}

func (w *world) resign(epoch kafka.LeaderEpoch) {
	w.rt.Follow(coordinatortest.Led(tp.Topic, 1, other, epoch))
}

func (w *world) unloaded() []error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.unloads)
}

// run calls f in a bubble with a running runtime that has the partition loaded.
func run(t *testing.T, adjust func(*coordinator.Options[*words, string]), f func(w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{t: t, log: coordinatortest.NewLog()}
		opts := coordinator.Options[*words, string]{
			Name: "test", Topic: tp.Topic, NodeID: self, Log: w.log, Codec: wordCodec{}, Threads: 2,
			Settings: func() coordinator.Settings { return coordinator.Settings{AppendLinger: coordinator.AdaptiveLinger} },
			Logger:   slog.New(slog.DiscardHandler),
			NewShard: func(_ kafka.TopicPartition, env coordinator.Env) *words {
				return &words{
					Env: env, list: make(map[int]string), pending: make(map[kafka.ProducerID][]string),
					gaveUp: func(err error) {
						w.mu.Lock()
						defer w.mu.Unlock()
						w.unloads = append(w.unloads, err)
					},
				}
			},
		}
		if adjust != nil {
			adjust(&opts)
		}
		w.rt = coordinator.New(opts)
		ctx, cancel := context.WithCancel(t.Context())
		var group sync.WaitGroup
		group.Go(func() { _ = w.rt.Run(ctx) })
		w.elect(1)
		synctest.Wait()
		f(w)
		cancel()
		group.Wait()
	})
}

func (w *world) write(records ...string) error {
	return w.rt.Write(w.t.Context(), tp, func(*words, time.Time) (coordinator.Result[string], error) {
		return coordinator.Result[string]{Records: records}, nil
	})
}

// submit writes without waiting.
func (w *world) submit(records ...string) <-chan error {
	return w.submitResult(coordinator.Result[string]{Records: records})
}

func (w *world) submitResult(r coordinator.Result[string]) <-chan error {
	outcome := make(chan error, 1)
	w.rt.Submit(tp, func(*words, time.Time) (coordinator.Result[string], error) { return r, nil },
		func(err error) { outcome <- err })
	return outcome
}

// read gives what is committed.
func (w *world) read() (text []string, err error) {
	outcome := make(chan error, 1)
	w.rt.Read(tp, func(s *words) { text = s.text() }, func(err error) { outcome <- err })
	return text, <-outcome
}

// latest waits until everything is committed.
func (w *world) latest() (text []string, err error) {
	err = w.rt.Write(w.t.Context(), tp, func(s *words, _ time.Time) (coordinator.Result[string], error) {
		text = s.text()
		return coordinator.Result[string]{}, nil
	})
	return text, err
}

func (w *world) wantWords(want ...string) {
	w.t.Helper()
	got, err := w.read()
	if err != nil || !slices.Equal(got, want) {
		w.t.Errorf("words are %q, %v, want %q", got, err, want)
	}
}

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("error is %v, want %v", got, want)
	}
}

// pending fails if the outcome is known already.
func pending(t *testing.T, outcome <-chan error) {
	t.Helper()
	synctest.Wait()
	select {
	case err := <-outcome:
		t.Errorf("released with %v before it was committed", err)
	default:
	}
}

func TestWriteIsReplayedAtOnceAndReleasedWhenCommitted(t *testing.T) {
	run(t, nil, func(w *world) {
		w.log.HoldCommits()
		first := w.submit("a")
		pending(t, first)
		second := w.submit("b")
		latest := make(chan error, 1)
		go func() { _, err := w.latest(); latest <- err }()
		pending(t, second)
		pending(t, latest)
		// This one finds no open batch, only what is not committed yet.
		late := make(chan error, 1)
		go func() { _, err := w.latest(); late <- err }()
		pending(t, late)
		w.log.Commit(tp)
		for _, outcome := range []<-chan error{first, second, latest, late} {
			wantErr(t, <-outcome, nil)
		}
		w.wantWords("a", "b")
	})
}

// Whatever becomes of the rest.
func TestWhatIsCommittedCanBeReadAtOnce(t *testing.T) {
	run(t, nil, func(w *world) {
		wantErr(t, w.write("a"), nil)
		w.log.HoldCommits()
		b := w.submit("b")
		pending(t, b)
		begun := time.Now()
		w.wantWords("a")
		c := w.submit("c")
		w.wantWords("a")
		if took := time.Since(begun); took != 0 {
			t.Errorf("reads took %v", took)
		}
		wantErr(t, <-b, kerr.RequestTimedOut)
		wantErr(t, <-c, kerr.RequestTimedOut)
		w.wantWords("a")
		w.log.Commit(tp)
		synctest.Wait()
		w.wantWords("a", "b", "c")
	})
}

func TestWhatIsQueuedGoesIntoOneBatch(t *testing.T) {
	run(t, nil, func(w *world) {
		// One event holds the loop until all the others are queued behind it.
		hold := make(chan struct{})
		w.rt.Submit(tp, func(*words, time.Time) (coordinator.Result[string], error) {
			<-hold
			return coordinator.Result[string]{}, nil
		}, func(error) {})
		synctest.Wait()
		var outcomes []<-chan error
		for i := range 100 {
			outcomes = append(outcomes, w.submit(fmt.Sprint(i)))
		}
		close(hold)
		for _, outcome := range outcomes {
			wantErr(t, <-outcome, nil)
		}
		if batches := w.log.Batches(tp); len(batches) != 1 || batches[0].Count() != 100 || batches[0].LeaderEpoch() != 1 {
			t.Errorf("batches: %v", batches)
		}
	})
}

func TestLingerFillsABatchUntilItsTime(t *testing.T) {
	linger := func(o *coordinator.Options[*words, string]) {
		o.Settings = func() coordinator.Settings { return coordinator.Settings{AppendLinger: 10 * time.Millisecond} }
	}
	run(t, linger, func(w *world) {
		first := w.submit("a")
		pending(t, first)
		time.Sleep(9 * time.Millisecond)
		second := w.submit("b")
		pending(t, second)
		time.Sleep(time.Millisecond)
		wantErr(t, <-first, nil)
		wantErr(t, <-second, nil)
		if n := len(w.log.Batches(tp)); n != 1 {
			t.Errorf("%d batches, want 1", n)
		}
	})
}

func TestBatchesStayBelowTheMaximum(t *testing.T) {
	run(t, nil, func(w *world) {
		w.log.SetMaxBatchSize(1000)
		word := strings.Repeat("x", 300)
		wantErr(t, w.write(word, word, word, word, word), nil)
		batches := w.log.Batches(tp)
		if len(batches) != 3 {
			t.Errorf("%d batches, want 3", len(batches))
		}
		for _, b := range batches {
			if b.Size() > 1000 {
				t.Errorf("batch of %d bytes", b.Size())
			}
		}
		w.submit(word)
		wantErr(t, <-w.submitResult(coordinator.Result[string]{Records: []string{word, word}, Atomic: true}), nil)
		if batches = w.log.Batches(tp); batches[len(batches)-1].Count() != 2 {
			t.Errorf("an atomic write was split: %v", batches)
		}
	})
}

// What is not committed is remembered, so there is an end to it.
func TestWritesAreRefusedWhileTooMuchIsNotCommitted(t *testing.T) {
	run(t, nil, func(w *world) {
		w.log.HoldCommits()
		many := w.submit(slices.Repeat([]string{"a"}, 1<<17)...)
		pending(t, many)
		wantErr(t, w.write("b"), kerr.CoordinatorNotAvailable)
		w.log.Commit(tp)
		wantErr(t, <-many, nil)
		c := w.submit("c")
		pending(t, c)
		w.log.Commit(tp)
		wantErr(t, <-c, nil)
	})
}

func TestAppendFailureTakesTheBatchBack(t *testing.T) {
	run(t, nil, func(w *world) {
		wantErr(t, w.write("kept"), nil)
		w.log.FailAppends(kerr.KafkaStorageError)
		var hooked error
		outcome := w.submitResult(coordinator.Result[string]{
			Records: []string{"lost"}, Done: func(_ time.Time, err error) { hooked = err },
		})
		wantErr(t, <-outcome, kerr.KafkaStorageError)
		wantErr(t, hooked, kerr.KafkaStorageError)
		w.wantWords("kept")
		wantErr(t, w.write("next"), nil)
		w.wantWords("kept", "next")
		if n := w.log.Reads(tp); n != 1 || len(w.unloaded()) > 0 {
			t.Errorf("log read %d times, unloads %v: the shard was rebuilt", n, w.unloaded())
		}
	})
}

// A bug costs the operation that meets it, and leaves nothing behind.
func TestAPanicFailsTheOperation(t *testing.T) {
	run(t, nil, func(w *world) {
		wantErr(t, w.write("a"), nil)
		wantErr(t, w.write("b", "unreplayable"), kerr.UnknownServerError)
		err := w.rt.Write(w.t.Context(), tp, func(*words, time.Time) (coordinator.Result[string], error) { panic("in the decision") })
		wantErr(t, err, kerr.UnknownServerError)
		wantErr(t, <-w.submitResult(coordinator.Result[string]{
			Records: []string{"c"}, Done: func(time.Time, error) { panic("in the hook") },
		}), nil)
		outcome := make(chan error, 1)
		w.rt.Read(tp, func(*words) { panic("in a read") }, func(err error) { outcome <- err })
		wantErr(t, <-outcome, kerr.UnknownServerError)
		w.wantWords("a", "c")
	})
}

func TestARefusedAppendIsToldBeforeAnythingIsReplayed(t *testing.T) {
	run(t, nil, func(w *world) {
		w.log.FailCheck(kerr.NotEnoughReplicas)
		wantErr(t, w.write("a"), kerr.NotEnoughReplicas)
		w.wantWords()
		if n := w.log.Reads(tp); n != 1 {
			t.Errorf("log read %d times: the shard was rebuilt", n)
		}
		w.log.FailCheck(nil)
		wantErr(t, w.write("b"), nil)
		w.wantWords("b")
	})
}

func TestUnloadFailsWhatWaits(t *testing.T) {
	run(t, nil, func(w *world) {
		w.log.HoldCommits()
		outcome := w.submit("a")
		pending(t, outcome)
		w.resign(2)
		wantErr(t, <-outcome, kerr.NotCoordinator)
		synctest.Wait()
		wantErr(t, w.write("b"), kerr.NotCoordinator)
		if len(w.rt.Partitions()) != 0 {
			t.Error("the partition is still known")
		}
		w.elect(3)
		synctest.Wait()
		w.wantWords("a") // It is in the log: a new leader cannot tell that nobody was told so.
	})
}

func TestALeaderThatStaysKeepsItsState(t *testing.T) {
	run(t, nil, func(w *world) {
		w.elect(2)
		w.resign(1) // It comes late.
		synctest.Wait()
		wantErr(t, w.write("a"), nil)
		if n := w.log.Reads(tp); n != 1 {
			t.Errorf("log read %d times", n)
		}
		if b := w.log.Batches(tp)[0]; b.LeaderEpoch() != 2 {
			t.Errorf("written with epoch %d, want 2", b.LeaderEpoch())
		}
		// Somebody else has led in epoch 3, and was never heard of.
		w.elect(4)
		synctest.Wait()
		w.wantWords("a")
		if n := w.log.Reads(tp); n != 2 {
			t.Errorf("log read %d times, want 2", n)
		}
	})
}

func TestALogThatHasChangedIsLoadedAgain(t *testing.T) {
	run(t, nil, func(w *world) {
		wantErr(t, w.write("a"), nil)
		batch := w.log.Batches(tp)[0]
		if _, err := w.log.Append(tp, 1, batch); err != nil {
			t.Fatal(err)
		}
		wantErr(t, w.write("b"), kerr.NotCoordinator)
		synctest.Wait()
		w.wantWords("a", "a", "b")
	})
}

func TestWhileLoadingEverythingIsRefused(t *testing.T) {
	run(t, nil, func(w *world) {
		wantErr(t, w.write("a", "future-1", "b"), nil)
		w.resign(2)
		gate := make(chan struct{})
		w.log.GateReads(gate)
		w.elect(3)
		synctest.Wait()
		wantErr(t, w.write("x"), kerr.CoordinatorLoadInProgress)
		_, err := w.read()
		wantErr(t, err, kerr.CoordinatorLoadInProgress)
		gate <- struct{}{}
		synctest.Wait()
		w.wantWords("a", "b") // what a newer version wrote is skipped.

		w.resign(4)
		w.elect(5) // loading when the test ends: nothing may leak.
		synctest.Wait()
	})
}

func TestAFailedLoadIsNotCoordinatorUntilTheNextElection(t *testing.T) {
	run(t, nil, func(w *world) {
		w.log.Resign(tp)
		w.resign(2)
		w.elect(3)
		synctest.Wait()
		_, err := w.read()
		wantErr(t, err, kerr.NotCoordinator)
	})
}

func TestALoadThatFailsIsTriedAgain(t *testing.T) {
	run(t, nil, func(w *world) {
		wantErr(t, w.write("a"), nil)
		w.resign(2)
		w.log.FailReads(io.ErrUnexpectedEOF, io.ErrUnexpectedEOF)
		begun := time.Now()
		w.elect(3)
		synctest.Wait()
		wantErr(t, w.write("b"), kerr.NotCoordinator)
		time.Sleep(time.Second)
		synctest.Wait()
		wantErr(t, w.write("b"), kerr.NotCoordinator)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		w.wantWords("a")
		if took := time.Since(begun); took != 3*time.Second {
			t.Errorf("took %v, want 3s", took)
		}

		w.resign(4)
		w.log.FailReads(io.ErrUnexpectedEOF)
		w.elect(5)
		synctest.Wait()
		reads := w.log.Reads(tp)
		w.resign(6)
		time.Sleep(time.Hour)
		if n := w.log.Reads(tp); n != reads {
			t.Error("a partition that has moved is still loaded")
		}
	})
}

func TestAnOperationThatIsNotCommittedTimesOut(t *testing.T) {
	run(t, nil, func(w *world) {
		w.log.HoldCommits()
		var hooked error
		begun := time.Now()
		outcome := w.submitResult(coordinator.Result[string]{
			Records: []string{"a"}, Done: func(_ time.Time, err error) { hooked = err },
		})
		wantErr(t, <-outcome, kerr.RequestTimedOut)
		wantErr(t, hooked, kerr.RequestTimedOut)
		if took := time.Since(begun); took != 5*time.Second {
			t.Errorf("took %v, want 5s", took)
		}
		w.log.Commit(tp)
		w.wantWords("a") // it was written all the same.
	})
}

func (w *world) setTimer(id string, after time.Duration) {
	w.t.Helper()
	wantErr(w.t, w.rt.Write(w.t.Context(), tp, func(s *words, now time.Time) (coordinator.Result[string], error) {
		s.Timers.Set(coordinator.TimerKey{ID: id}, now, after)
		return coordinator.Result[string]{}, nil
	}), nil)
}

func TestTimersFire(t *testing.T) {
	run(t, nil, func(w *world) {
		w.setTimer("late", time.Hour)
		w.setTimer("early", time.Minute)
		time.Sleep(time.Minute)
		synctest.Wait()
		w.wantWords("early")
		time.Sleep(time.Hour)
		synctest.Wait()
		w.wantWords("early", "late")
		w.setTimer("overdue", -time.Hour)
		time.Sleep(time.Millisecond)
		synctest.Wait()
		w.wantWords("early", "late", "overdue")
	})
}

func TestATimerWhoseDecisionCannotBeWrittenFiresAgain(t *testing.T) {
	run(t, nil, func(w *world) {
		w.setTimer("session", time.Minute)
		w.log.FailCheck(kerr.NotEnoughReplicas)
		time.Sleep(10 * time.Minute)
		w.wantWords()
		w.log.FailCheck(nil)
		time.Sleep(time.Second)
		synctest.Wait()
		w.wantWords("session")
	})
}

// metadata reaches the shards that are loaded, and those that will be.
func TestShardsFollowTheMetadata(t *testing.T) {
	run(t, nil, func(w *world) {
		topic := kafka.UUID{7}
		_, image := coordinatortest.Led(tp.Topic, 1, self, 1)
		_, image = coordinatortest.Changed(image, &metadata.TopicRecord{Name: "t", TopicID: topic})
		w.rt.Follow(coordinatortest.Changed(image, &metadata.RemoveTopicRecord{TopicID: topic}))
		synctest.Wait()
		w.wantWords("no t")
		w.resign(2)
		w.elect(3)
		synctest.Wait()
		w.rt.Read(tp, func(s *words) {
			if s.image.Topic(tp.Topic) == nil {
				t.Error("a shard that was loaded does not know the metadata")
			}
		}, func(err error) { wantErr(t, err, nil) })
		synctest.Wait()
	})
}

func TestTransactionsAreSeenWithTheirMarker(t *testing.T) {
	run(t, nil, func(w *world) {
		for i, committed := range []bool{true, false} {
			producer := coordinator.Producer{ID: kafka.ProducerID(i), Epoch: 1}
			word := fmt.Sprint("txn", i)
			wantErr(t, <-w.submitResult(coordinator.Result[string]{Records: []string{word}, Producer: &producer}), nil)
			wantErr(t, coordinator.Wait(w.t.Context(), func(done func(error)) {
				w.rt.EndTransaction(tp, coordinator.Marker{Producer: producer, Committed: committed}, done)
			}), nil)
		}
		w.wantWords("txn0")
		batches := w.log.Batches(tp)
		if len(batches) != 4 || !batches[0].IsTransactional() || !batches[1].IsControl() {
			t.Errorf("batches: %v", batches)
		}
		w.resign(2)
		w.elect(3)
		synctest.Wait()
		w.wantWords("txn0")
	})
}

func TestShutdownFailsWhatWaits(t *testing.T) {
	var got error
	run(t, nil, func(w *world) {
		w.log.HoldCommits()
		w.rt.Submit(tp, func(*words, time.Time) (coordinator.Result[string], error) {
			return coordinator.Result[string]{Records: []string{"a"}}, nil
		}, func(err error) { got = err })
		synctest.Wait()
		if got != nil {
			t.Errorf("released with %v before it was committed", got)
		}
	})
	wantErr(t, got, kerr.CoordinatorNotAvailable)
}

func TestResponseError(t *testing.T) {
	for from, want := range map[error]error{
		kerr.NetworkException:          kerr.CoordinatorLoadInProgress,
		kerr.UnknownTopicOrPartition:   kerr.CoordinatorNotAvailable,
		kerr.NotEnoughReplicas:         kerr.CoordinatorNotAvailable,
		kerr.RequestTimedOut:           kerr.CoordinatorNotAvailable,
		kerr.NotLeaderForPartition:     kerr.NotCoordinator,
		kerr.KafkaStorageError:         kerr.NotCoordinator,
		kerr.MessageTooLarge:           kerr.UnknownServerError,
		kerr.CoordinatorLoadInProgress: kerr.CoordinatorLoadInProgress,
		io.EOF:                         io.EOF,
	} {
		if got := coordinator.ResponseError(fmt.Errorf("append: %w", from)); !errors.Is(got, want) {
			t.Errorf("%v becomes %v, want %v", from, got, want)
		}
	}
}

// A decision that no batch can hold is refused before it is replayed: it costs
// its own caller, not everybody who shares the partition.
func TestWhatFitsIntoNoBatchIsRefusedAlone(t *testing.T) {
	word, long := strings.Repeat("x", 300), strings.Repeat("y", 2000)
	for name, refused := range map[string]coordinator.Result[string]{
		"record":        {Records: []string{"small", long}},
		"atomic":        {Records: []string{word, word, word, word}, Atomic: true},
		"transactional": {Records: []string{word, word, word, word}, Producer: &coordinator.Producer{ID: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, func(w *world) {
				w.log.SetMaxBatchSize(1000)
				wantErr(t, w.write("before"), nil)
				var hooked error
				refused.Done = func(_ time.Time, err error) { hooked = err }
				wantErr(t, <-w.submitResult(refused), kerr.MessageTooLarge)
				wantErr(t, hooked, kerr.MessageTooLarge)
				wantErr(t, w.write("after"), nil)
				w.wantWords("before", "after")
				if n := w.log.Reads(tp); n != 1 {
					t.Errorf("log read %d times: the shard was rebuilt", n)
				}
			})
		})
	}
}

// What only fits when it is compressed is written.
func TestWhatFitsCompressedIsWritten(t *testing.T) {
	gzip := func(o *coordinator.Options[*words, string]) {
		o.Settings = func() coordinator.Settings { return coordinator.Settings{Compression: compress.Gzip} }
	}
	run(t, gzip, func(w *world) {
		w.log.SetMaxBatchSize(1000)
		long := strings.Repeat("y", 2000)
		wantErr(t, w.write(long), nil)
		w.wantWords(long)
	})
}

// On a full disk every append fails. Reads go on, and so do writes when there is
// space again.
func TestAppendsThatKeepFailing(t *testing.T) {
	run(t, nil, func(w *world) {
		wantErr(t, w.write("kept"), nil)
		w.log.FailAppends(slices.Repeat([]error{kerr.KafkaStorageError}, 1000)...)
		for range 100 {
			wantErr(t, w.write("lost"), kerr.KafkaStorageError)
			w.wantWords("kept")
		}
		w.log.EndFailures()
		wantErr(t, w.write("next"), nil)
		w.wantWords("kept", "next")
		if n := w.log.Reads(tp); n != 1 {
			t.Errorf("log read %d times", n)
		}
	})
}

// A broker has fifty such partitions, most of which hold nothing.
func TestOfAnEmptyPartitionNothingIsSaid(t *testing.T) {
	var lines bytes.Buffer
	logged := func(o *coordinator.Options[*words, string]) { o.Logger = slog.New(slog.NewTextHandler(&lines, nil)) }
	run(t, logged, func(w *world) {
		w.resign(2)
		w.elect(3)
		synctest.Wait()
		if lines.Len() > 0 {
			t.Errorf("the empty partition says:\n%s", &lines)
		}
		wantErr(t, w.write("a"), nil)
		w.resign(4)
		w.elect(5)
		synctest.Wait()
	})
	if got := lines.String(); !strings.Contains(got, "Unloaded the") || strings.Count(got, "Loaded the") != 1 {
		t.Errorf("the other one says:\n%s", got)
	}
}

// A log that could not be read for long, for want of disk space, is loaded soon
// after it can be, and has not filled the broker's log meanwhile.
func TestALongFailureToLoadEndsSoonAfterItsCause(t *testing.T) {
	var lines bytes.Buffer
	logged := func(o *coordinator.Options[*words, string]) { o.Logger = slog.New(slog.NewTextHandler(&lines, nil)) }
	run(t, logged, func(w *world) {
		wantErr(t, w.write("a"), nil)
		w.resign(2)
		w.log.FailReads(slices.Repeat([]error{kerr.KafkaStorageError}, 1000)...)
		w.elect(3)
		time.Sleep(time.Hour)
		w.log.EndFailures()
		time.Sleep(30 * time.Second)
		synctest.Wait()
		w.wantWords("a")
	})
	if n := strings.Count(lines.String(), "level=ERROR"); n == 0 || n > 10 {
		t.Errorf("%d lines:\n%s", n, &lines)
	}
}
