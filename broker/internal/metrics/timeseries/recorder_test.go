package timeseries

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

// broker provides the sources of a running Recorder. One record arrives per second, and no group consumes it.
type broker struct {
	*Recorder

	mu                sync.Mutex // mu guards the fields below. The test holds it except in advance.
	groups            []group.Info
	topics            []string
	denied            string // denied is a group whose topics the broker may not describe.
	leaderless        bool   // leaderless makes the lag of all groups unknown.
	listings, denials int
}

func start(t *testing.T, groups ...group.Info) *broker {
	b := &broker{groups: groups, topics: []string{"orders"}}
	began := time.Now()
	records := func() int64 { return int64(time.Since(began).Seconds()) }
	b.Recorder = NewRecorder(Sources{
		Traffic: func() historytag.Traffic { return historytag.Traffic{RecordsIn: records()} },
		Groups: func(context.Context) (group.Snapshot, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.listings++
			return group.Snapshot{Groups: slices.Clone(b.groups)}, nil
		},
		Lags: func(_ context.Context, ids []string) (map[string]Lag, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.leaderless {
				return nil, nil
			}
			lags := map[string]Lag{}
			for _, id := range ids {
				lags[id] = Lag{Records: records(), Topics: b.topics}
			}
			if slices.Contains(ids, b.denied) {
				b.denials++
				delete(lags, b.denied)
				return lags, kerr.TopicAuthorizationFailed
			}
			return lags, nil
		},
	})
	b.mu.Lock()
	go b.Run(t.Context())
	return b
}

func (b *broker) advance(d time.Duration) {
	b.mu.Unlock()
	time.Sleep(d)
	synctest.Wait()
	b.mu.Lock()
}

func TestOnlyTheLastPeriodIsKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := start(t, group.Info{ID: "billing", Offsets: 1})
		b.advance(time.Hour + 3*time.Second)
		traffic := b.Traffic()
		first, last := traffic[0], traffic[len(traffic)-1]
		if len(b.traffic) != maxSamples || first.Ago != 903*time.Second || first.Value.RecordsIn != 2700 ||
			last.Ago != 0 || last.Value.RecordsIn != 3603 {
			t.Errorf("%d samples of the traffic from %v to %v", len(b.traffic), first, last)
		}
		if lag, _ := b.Lag("billing"); len(lag) != maxSamples || lag[0].Value != 2700 {
			t.Errorf("lag: %v", lag)
		}
		b.groups = nil
		b.advance(historytag.Interval)
		if len(b.Recorder.groups) > 0 {
			t.Error("the history of a deleted group is still in memory")
		}
	})
}

func TestSamplesExpireWhileLagIsUnknown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := start(t, group.Info{ID: "billing", Offsets: 1})
		b.advance(time.Minute)
		b.leaderless = true
		b.advance(historytag.Period)
		if lag, _ := b.Lag("billing"); len(lag) != 2 {
			t.Errorf("lag: %v, want only the last two samples", lag)
		}
	})
}

func TestWorkIsBoundedWithManyGroups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		groups := []group.Info{{ID: "huge", Members: 1, Offsets: maxOffsets + 1}}
		for i := range 10 * listedPerSample {
			groups = append(groups, group.Info{ID: fmt.Sprint("idle-", i), Offsets: 1})
		}
		b := start(t, append(groups, group.Info{ID: "with members", Members: 1, Offsets: 10})...)
		b.advance(20 * historytag.Interval)
		if b.listings != 2 || len(b.Recorder.groups) != maxGroups {
			t.Errorf("%d listings and %d groups, want 2 and %d", b.listings, len(b.Recorder.groups), maxGroups)
		}
		for id, want := range map[string]int{"with members": 20, "idle-0": 20, "idle-4000": 0, "huge": 0} {
			if lag, _ := b.Lag(id); len(lag) != want {
				t.Errorf("group %s has %d samples, want %d", id, len(lag), want)
			}
		}
	})
}

func TestSamplesIncludeOnlyTheReportedTopics(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := start(t, group.Info{ID: "billing", Offsets: 1})
		for _, step := range []struct {
			topics  []string
			samples int
		}{{[]string{"secret"}, 1}, {[]string{"orders", "secret"}, 2}, {[]string{"orders"}, 1}} {
			b.topics = step.topics
			b.advance(historytag.Interval)
			if lag, topics := b.Lag("billing"); len(lag) != step.samples || !slices.Equal(topics, step.topics) {
				t.Errorf("%d samples of %v, want %d of %v", len(lag), topics, step.samples, step.topics)
			}
		}
	})
}

func TestDenialPausesOnlyTheAffectedGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := start(t, group.Info{ID: "billing", Offsets: 1}, group.Info{ID: "payroll", Offsets: 1})
		b.denied = "payroll"
		b.advance(time.Hour)
		if b.denials != 4 {
			t.Errorf("%d denied attempts in an hour, want 4", b.denials)
		}
		if lag, _ := b.Lag("billing"); len(lag) != maxSamples {
			t.Errorf("the other group has %d samples, want %d", len(lag), maxSamples)
		}
	})
}

func TestGroupKeepsItsHistoryWhenItsConsumersStop(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var groups []group.Info
		for i := range maxGroups {
			groups = append(groups, group.Info{ID: fmt.Sprint("console-consumer-", i), Offsets: 1})
		}
		b := start(t, append(groups, group.Info{ID: "orders", Members: 1, Offsets: 1})...)
		b.advance(historytag.Interval)
		b.groups[maxGroups].Members = 0
		b.advance(2 * historytag.Interval)
		if lag, _ := b.Lag("orders"); len(lag) != 3 {
			t.Errorf("%d samples, want 3", len(lag))
		}
	})
}
