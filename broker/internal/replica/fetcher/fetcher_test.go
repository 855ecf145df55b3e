package fetcher

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// script runs the commands in testdata against a Fetcher, with a fake clock.
type script struct {
	f         *Fetcher
	began     time.Time
	now       time.Time
	requested map[Key]Partition
}

func TestFetcherOutputMatchesTestdataScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		now := time.Unix(1000, 0)
		s := &script{f: New(time.Second), began: now, now: now, requested: map[Key]Partition{}}
		datadriven.RunTest(t, path, s.run)
	})
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	var out strings.Builder
	for _, line := range strings.Split(d.Cmd+" "+argsOf(d)+"\n"+d.Input, "\n") {
		if words := strings.Fields(line); len(words) > 0 {
			if output := s.do(t, words[0], numbers(t, words[1:]), words[1:]); output != "" {
				fmt.Fprintln(&out, output)
			}
		}
	}
	if out.Len() == 0 {
		return "ok"
	}
	return out.String()
}

func argsOf(d *datadriven.TestData) string {
	var words []string
	for _, arg := range d.CmdArgs {
		words = append(words, arg.Key)
	}
	return strings.Join(words, " ")
}

func numbers(t *testing.T, words []string) []int {
	n := make([]int, 6)
	for i, word := range words {
		if _, err := fmt.Sscan(word, &n[i]); err != nil && i == 0 {
			t.Fatalf("%v: %v", words, err)
		}
	}
	return n
}

func keyOf(n int) Key { return Key{Partition: int32(n)} }

func stateOf(end, epoch int) State {
	return State{LogEndOffset: kafka.Offset(end), LastFetchedEpoch: kafka.LeaderEpoch(epoch)}
}

// do runs one command and returns its output. n holds the command's numeric arguments.
func (s *script) do(t *testing.T, command string, n []int, words []string) string {
	switch command {
	case "follow": // The arguments of "follow" are the partition, leader epoch, log end offset and last fetched epoch.
		s.f.Follow(keyOf(n[0]), kafka.LeaderEpoch(n[1]), stateOf(n[2], n[3]))
	case "unfollow":
		s.f.Unfollow(keyOf(n[0]))
	case "next":
		return s.next()
	case "succeeded": // The argument of "succeeded" is the fetch session ID in the response.
		s.f.RequestSucceeded(int32(n[0]))
	case "lost":
		s.f.RequestLost()
	case "rejected":
		s.f.RequestRejected(s.now)
	case "wait": // The argument of "wait" is the number of milliseconds by which the fake clock advances.
		s.now = s.now.Add(time.Duration(n[0]) * time.Millisecond)
	case "result":
		// The arguments of "result" are the partition and its fetch outcome: "records", "diverging" or an error name.
		return s.result(t, n[0], words[1])
	case "advanced":
		// The arguments of "advanced" are a partition, its new log end offset and its last fetched epoch.
		s.f.StepSucceeded(s.requested[keyOf(n[0])], stateOf(n[1], n[2]))
	case "failed":
		s.f.StepFailed(s.requested[keyOf(n[0])], stateOf(n[1], n[2]), s.now)
	default:
		t.Fatalf("unknown command %s", command)
	}
	return ""
}

func (s *script) result(t *testing.T, partition int, kind string) string {
	var partitionErr error
	switch kind {
	case "records", "diverging":
	default:
		for _, e := range []*kerr.Error{kerr.OffsetOutOfRange, kerr.NotLeaderForPartition, kerr.UnknownLeaderEpoch} {
			if e.Message == kind {
				partitionErr = e
			}
		}
		if partitionErr == nil {
			t.Fatalf("unknown result %s", kind)
		}
	}
	step, requested := s.f.HandlePartition(keyOf(partition), partitionErr, kind == "diverging", s.now)
	if step == Ignore {
		return "ignore"
	}
	s.requested[requested.Key] = requested
	return fmt.Sprintf("%s (requested in epoch %d from offset %d)",
		[]string{"ignore", "append", "truncate", "locate", "pause"}[step], requested.LeaderEpoch,
		requested.LogEndOffset)
}

func (s *script) next() string {
	r, ok := s.f.Next(s.now)
	resumes := ""
	if at, pausing := s.f.NextResumeTime(); pausing {
		resumes = fmt.Sprintf(", next pause ends in %v", at.Sub(s.now))
	}
	if !ok {
		return "nothing to fetch" + resumes
	}
	var out strings.Builder
	fmt.Fprintf(&out, "session %d epoch %d", r.SessionID, r.SessionEpoch)
	for _, p := range r.Partitions {
		fmt.Fprintf(&out, ", %d from %d (last epoch %d) as of epoch %d",
			p.Partition, p.LogEndOffset, p.LastFetchedEpoch, p.LeaderEpoch)
	}
	for _, key := range r.Forgotten {
		fmt.Fprintf(&out, ", forget %d", key.Partition)
	}
	return out.String() + resumes
}

// This test applies random operations to a Fetcher and to a model of the leader's session. After each request, the
// session must contain exactly the followed partitions that are not paused, with their current state.
func TestIncrementalRequestsKeepLeaderFetchSessionInSyncWithFollower(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		f, now := New(time.Second), time.Unix(1000, 0)
		session := map[Key]Partition{}
		wanted := map[Key]Partition{}
		epoch := 0
		pausing := map[Key]bool{}
		for range 300 {
			key := keyOf(rng.IntN(5))
			switch rng.IntN(9) {
			case 0, 1:
				epoch++
				wanted[key] = Partition{Key: key, LeaderEpoch: kafka.LeaderEpoch(epoch), State: stateOf(rng.IntN(9), 0)}
				f.Follow(key, kafka.LeaderEpoch(epoch), wanted[key].State)
				delete(pausing, key)
			case 2:
				f.Unfollow(key)
				delete(wanted, key)
				delete(pausing, key)
			case 3:
				now = now.Add(time.Hour)
				clear(pausing)
			case 4:
				if step, requested := f.HandlePartition(key, kerr.NotLeaderForPartition, false, now); step == Pause {
					pausing[requested.Key] = true
				}
			case 5:
				if step, requested := f.HandlePartition(key, nil, false, now); step == Append {
					state := stateOf(rng.IntN(9), 0)
					f.StepSucceeded(requested, state)
					wanted[key] = Partition{Key: key, LeaderEpoch: requested.LeaderEpoch, State: state}
				}
			default:
				r, ok := f.Next(now)
				if !ok {
					if len(wanted) > len(pausing) {
						t.Fatalf("seed %d: no request, but followed partitions are %v and paused partitions are %v",
							seed, wanted, pausing)
					}
					continue
				}
				if r.SessionEpoch == 0 {
					clear(session)
				}
				for _, p := range r.Partitions {
					session[p.Key] = p
				}
				for _, key := range r.Forgotten {
					delete(session, key)
				}
				if len(session) != len(wanted)-len(pausing) {
					t.Fatalf("seed %d: the session has %v, but followed partitions are %v and paused partitions are %v",
						seed, session, wanted, pausing)
				}
				for key, p := range session {
					if wanted[key] != p || pausing[key] {
						t.Fatalf("seed %d: the session has %v, want %v", seed, p, wanted[key])
					}
				}
				if rng.IntN(8) == 0 {
					f.RequestLost()
				} else {
					f.RequestSucceeded(7)
				}
			}
		}
	}
}

// Idle partitions must not add to the cost of a request.
func BenchmarkNextIdle(b *testing.B) {
	f, now := New(time.Second), time.Unix(1000, 0)
	for i := range 10_000 {
		f.Follow(keyOf(i), 1, stateOf(i, 0))
	}
	f.Next(now)
	f.RequestSucceeded(1)
	b.ReportAllocs()
	for b.Loop() {
		if r, ok := f.Next(now); !ok || len(r.Partitions) > 0 {
			b.Fatal(ok, len(r.Partitions))
		}
		f.RequestSucceeded(1)
	}
}

// Suspend and Follow must ignore calls with an old leader epoch. Otherwise the follower could resume fetching with that
// epoch, and the leader would reject every request.
func TestStopFetchingIsIgnoredForOlderLeaderEpoch(t *testing.T) {
	f := New(time.Second)
	f.Follow(Key{}, 2, State{})
	f.Suspend(Partition{LeaderEpoch: 1})
	f.Follow(Key{}, 1, State{})
	if r, ok := f.Next(time.Time{}); !ok || r.Partitions[0].LeaderEpoch != 2 {
		t.Errorf("%+v", r)
	}
}

// inSession returns a Fetcher whose leader has one partition in its session, and the entry of that partition.
func inSession(now time.Time) (*Fetcher, Partition) {
	f := New(time.Second)
	f.Follow(Key{}, 2, State{})
	r, _ := f.Next(now)
	f.RequestSucceeded(7)
	return f, r.Partitions[0]
}

func TestOnlyCurrentEventsChangeTheSession(t *testing.T) {
	now := time.Unix(1000, 0)
	moved := stateOf(5, 2)
	older, unknown := Partition{LeaderEpoch: 1}, Partition{Key: keyOf(9), LeaderEpoch: 2}
	for name, c := range map[string]struct {
		event     func(f *Fetcher, current Partition)
		hasEffect bool
	}{
		"follow again":     {func(f *Fetcher, _ Partition) { f.Follow(Key{}, 2, moved) }, false},
		"suspend":          {func(f *Fetcher, p Partition) { f.Suspend(p) }, true},
		"suspend unknown":  {func(f *Fetcher, _ Partition) { f.Suspend(unknown) }, false},
		"throttle":         {func(f *Fetcher, p Partition) { f.Throttle(p.Key, now, time.Second) }, true},
		"throttle unknown": {func(f *Fetcher, _ Partition) { f.Throttle(unknown.Key, now, time.Second) }, false},
		"success":          {func(f *Fetcher, p Partition) { f.StepSucceeded(p, moved) }, true},
		"older success":    {func(f *Fetcher, _ Partition) { f.StepSucceeded(older, moved) }, false},
		"unknown success":  {func(f *Fetcher, _ Partition) { f.StepSucceeded(unknown, moved) }, false},
		"failure":          {func(f *Fetcher, p Partition) { f.StepFailed(p, moved, now) }, true},
		"older failure":    {func(f *Fetcher, _ Partition) { f.StepFailed(older, moved, now) }, false},
		"unknown failure":  {func(f *Fetcher, _ Partition) { f.StepFailed(unknown, moved, now) }, false},
	} {
		f, current := inSession(now)
		f.Follow(keyOf(1), 2, State{}) // This partition keeps the session open.
		f.Next(now)
		f.RequestSucceeded(7)
		c.event(f, current)
		hasChanges := f.HasChanges()
		if r, _ := f.Next(now); hasChanges != c.hasEffect || r.IsUnchanged() == c.hasEffect {
			t.Errorf("%s: HasChanges is %t, and the request is %+v", name, hasChanges, r)
		}
	}
	if full := (Request{}); full.IsUnchanged() {
		t.Error("a full request leaves the session unchanged")
	}
}

func TestThrottleDoesNotShortenAPause(t *testing.T) {
	now := time.Unix(1000, 0)
	f, p := inSession(now)
	f.Throttle(p.Key, now, time.Minute)
	f.Throttle(p.Key, now, time.Second)
	if r, ok := f.Next(now.Add(time.Minute - 1)); ok {
		t.Errorf("got %+v during the pause", r)
	}
	if _, ok := f.Next(now.Add(time.Minute)); !ok {
		t.Error("the pause has not ended")
	}
}

func TestResponseIsIgnoredForAPartitionThatHasLeftAndReturned(t *testing.T) {
	f, now := New(time.Second), time.Unix(1000, 0)
	f.Follow(keyOf(0), 5, stateOf(10, 4))
	f.Next(now)
	f.Unfollow(keyOf(0))
	f.Follow(keyOf(0), 5, stateOf(20, 5))
	f.RequestSucceeded(1)
	if step, _ := f.HandlePartition(keyOf(0), nil, true, now); step != Ignore {
		t.Errorf("got the step %v for an outdated divergence", step)
	}
}
