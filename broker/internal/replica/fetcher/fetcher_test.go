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

// script runs the commands of testdata against a Fetcher, with a clock that only the
// script moves.
type script struct {
	f     *Fetcher
	began time.Time
	now   time.Time
	asked map[Key]Partition
}

func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		now := time.Unix(1000, 0)
		s := &script{f: New(time.Second), began: now, now: now, asked: map[Key]Partition{}}
		datadriven.RunTest(t, path, s.run)
	})
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	var out strings.Builder
	for _, line := range strings.Split(d.Cmd+" "+argsOf(d)+"\n"+d.Input, "\n") {
		if words := strings.Fields(line); len(words) > 0 {
			if said := s.do(t, words[0], numbers(t, words[1:]), words[1:]); said != "" {
				fmt.Fprintln(&out, said)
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

// do runs one command. The first number is the partition, or the time in ms.
func (s *script) do(t *testing.T, command string, n []int, words []string) string {
	switch command {
	case "follow": // partition, leader epoch, log end offset, last epoch
		s.f.Follow(keyOf(n[0]), kafka.LeaderEpoch(n[1]), stateOf(n[2], n[3]))
	case "unfollow":
		s.f.Unfollow(keyOf(n[0]))
	case "next":
		return s.next()
	case "answered": // session
		s.f.Answered(int32(n[0]))
	case "lost":
		s.f.Lost()
	case "refused":
		s.f.Refused(s.now)
	case "wait": // ms
		s.now = s.now.Add(time.Duration(n[0]) * time.Millisecond)
	case "answer": // partition, what
		return s.answer(t, n[0], words[1])
	case "advanced": // partition, log end offset, last epoch
		s.f.Advanced(s.asked[keyOf(n[0])], stateOf(n[1], n[2]))
	case "failed":
		s.f.Failed(s.asked[keyOf(n[0])], stateOf(n[1], n[2]), s.now)
	default:
		t.Fatalf("unknown command %s", command)
	}
	return ""
}

func (s *script) answer(t *testing.T, partition int, what string) string {
	var refusal error
	switch what {
	case "records", "diverging":
	default:
		for _, e := range []*kerr.Error{kerr.OffsetOutOfRange, kerr.NotLeaderForPartition, kerr.UnknownLeaderEpoch} {
			if e.Message == what {
				refusal = e
			}
		}
		if refusal == nil {
			t.Fatalf("unknown answer %s", what)
		}
	}
	step, asked := s.f.Answer(keyOf(partition), refusal, what == "diverging", s.now)
	if step == Ignore {
		return "ignore"
	}
	s.asked[asked.Key] = asked
	return fmt.Sprintf("%s what epoch %d has from %d", []string{"ignore", "append", "truncate to", "locate", "pause after"}[step], asked.LeaderEpoch, asked.LogEndOffset)
}

func (s *script) next() string {
	r, ok := s.f.Next(s.now)
	resumes := ""
	if at, pausing := s.f.Resumes(); pausing {
		resumes = fmt.Sprintf(", something goes on after %v", at.Sub(s.now))
	}
	if !ok {
		return "nothing to fetch" + resumes
	}
	var out strings.Builder
	fmt.Fprintf(&out, "session %d epoch %d", r.SessionID, r.SessionEpoch)
	for _, p := range r.Partitions {
		fmt.Fprintf(&out, ", %d from %d (last epoch %d) as of epoch %d", p.Partition, p.LogEndOffset, p.LastFetchedEpoch, p.LeaderEpoch)
	}
	for _, key := range r.Forgotten {
		fmt.Fprintf(&out, ", forget %d", key.Partition)
	}
	return out.String() + resumes
}

// TestTheSessionIsWhatIsFollowed keeps a leader's session beside a Fetcher through random
// histories: after each request the session has exactly what is followed and does not pause,
// as it is.
func TestTheSessionIsWhatIsFollowed(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		f, now := New(time.Second), time.Unix(1000, 0)
		session, wanted, epoch := map[Key]Partition{}, map[Key]Partition{}, 0
		pausing := map[Key]bool{}
		for range 300 {
			key := keyOf(random.IntN(5))
			switch random.IntN(9) {
			case 0, 1:
				epoch++
				wanted[key] = Partition{Key: key, LeaderEpoch: kafka.LeaderEpoch(epoch), State: stateOf(random.IntN(9), 0)}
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
				if step, asked := f.Answer(key, kerr.NotLeaderForPartition, false, now); step == Pause {
					pausing[asked.Key] = true
				}
			case 5:
				if step, asked := f.Answer(key, nil, false, now); step == Append {
					state := stateOf(random.IntN(9), 0)
					f.Advanced(asked, state)
					wanted[key] = Partition{Key: key, LeaderEpoch: asked.LeaderEpoch, State: state}
				}
			default:
				r, ok := f.Next(now)
				if !ok {
					if len(wanted) > len(pausing) {
						t.Fatalf("seed %d: nothing to fetch, and %v is followed, of which %v pauses", seed, wanted, pausing)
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
					t.Fatalf("seed %d: the session has %v, followed is %v, of which %v pauses", seed, session, wanted, pausing)
				}
				for key, p := range session {
					if wanted[key] != p || pausing[key] {
						t.Fatalf("seed %d: the session has %v for %v", seed, p, wanted[key])
					}
				}
				if random.IntN(8) == 0 {
					f.Lost()
				} else {
					f.Answered(7)
				}
			}
		}
	}
}

// An idle partition costs a request nothing.
func BenchmarkNextIdle(b *testing.B) {
	f, now := New(time.Second), time.Unix(1000, 0)
	for i := range 10_000 {
		f.Follow(keyOf(i), 1, stateOf(i, 0))
	}
	f.Next(now)
	f.Answered(1)
	b.ReportAllocs()
	for b.Loop() {
		if r, ok := f.Next(now); !ok || len(r.Partitions) > 0 {
			b.Fatal(ok, len(r.Partitions))
		}
		f.Answered(1)
	}
}

// Else the partition would be fetched, and refused, under the old epoch for ever.
func TestLateSuspensionLeavesANewerEpochAlone(t *testing.T) {
	f := New(time.Second)
	f.Follow(Key{}, 2, State{})
	f.Suspend(Partition{LeaderEpoch: 1})
	f.Follow(Key{}, 1, State{})
	if r, ok := f.Next(time.Time{}); !ok || r.Partitions[0].LeaderEpoch != 2 {
		t.Errorf("%+v", r)
	}
}
