// Package timeseries keeps the last 15 minutes of a broker's traffic and of its groups' lag, so that the console's
// charts are filled even if the console has not been open. Package historytag defines how clients read it.
//
// The history is in memory and is lost at a restart. Its size and the work per sample have fixed limits: traffic comes
// from three counters for the whole broker, and lag is measured for at most maxGroups groups and maxOffsets offsets.
//
// Apache Kafka has no equivalent.
package timeseries

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

const (
	// maxSamples is the number of samples that cover historytag.Period.
	maxSamples = int(historytag.Period/historytag.Interval) + 1
	// maxGroups and maxOffsets limit the groups whose lag is recorded, and the sum of their committed offsets.
	maxGroups, maxOffsets = 200, 2000
	// listedPerSample is the average number of groups that may be listed per sample. A broker with more groups selects
	// the recorded ones less often.
	listedPerSample = 500
	// lagTimeout limits the wait for the coordinator and for partition leaders.
	lagTimeout = historytag.Interval / 2
)

// Lag is the current lag of a group.
type Lag struct {
	// Records is the sum over all partitions for which the group has committed an offset.
	Records int64
	// Topics are the topics of these partitions.
	Topics []string
}

// Sources holds the functions from which a Recorder takes its samples.
type Sources struct {
	// Traffic returns the broker's counters.
	Traffic func() historytag.Traffic
	// Groups lists the groups that the broker coordinates.
	Groups func(context.Context) (group.Snapshot, error)
	// Lags measures groups by ID. It omits a group if the lag of one of its partitions is unknown. It can return both
	// a result and an error.
	Lags func(ctx context.Context, ids []string) (map[string]Lag, error)
}

// Recorder samples its Sources. Its methods are safe for concurrent use, but Run must be called only once.
type Recorder struct {
	sources Sources

	// selected holds the IDs of the groups whose lag is recorded, and nextSelection is the time to choose them again.
	// Only Run uses these fields.
	selected      []string
	nextSelection time.Time

	mu      sync.Mutex // mu guards the fields below. It is not held while a source is called.
	traffic series[historytag.Traffic]
	groups  map[string]*groupHistory
}

type groupHistory struct {
	lag series[int64]
	// topics are the sorted topics of all samples in lag.
	topics []string
}

// NewRecorder returns a recorder that has taken its first sample of the traffic.
func NewRecorder(sources Sources) *Recorder {
	r := &Recorder{sources: sources, groups: map[string]*groupHistory{}}
	r.sampleTraffic()
	return r
}

// Run takes samples until ctx ends, and then returns nil.
func (r *Recorder) Run(ctx context.Context) error {
	ticker := time.NewTicker(historytag.Interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			r.sampleTraffic()
			r.sampleLag(ctx)
		}
	}
}

func (r *Recorder) sampleTraffic() {
	traffic := r.sources.Traffic()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.traffic.add(time.Now(), traffic)
}

func (r *Recorder) sampleLag(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	now := time.Now()
	if !now.Before(r.nextSelection) {
		snapshot, err := r.sources.Groups(ctx)
		if err != nil {
			return // The coordinator is busy, so the history has a gap.
		}
		r.selected = selectGroups(snapshot.Groups, r.selected)
		r.nextSelection = now.Add(time.Duration(len(snapshot.Groups)/listedPerSample) * historytag.Interval)
	}
	var lags map[string]Lag
	if len(r.selected) > 0 {
		var err error
		lags, err = r.sources.Lags(ctx, r.selected)
		if errors.Is(err, kerr.TopicAuthorizationFailed) {
			// The broker's principal may not describe a topic. Pause the groups that could not be measured, because
			// each attempt is logged as a denial.
			r.selected = slices.DeleteFunc(r.selected, func(id string) bool {
				_, measured := lags[id]
				return !measured
			})
			r.nextSelection = now.Add(historytag.Period)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, lag := range lags {
		if r.groups[id] == nil {
			r.groups[id] = new(groupHistory)
		}
		r.groups[id].add(now, lag)
	}
	maps.DeleteFunc(r.groups, func(id string, _ *groupHistory) bool { return !slices.Contains(r.selected, id) })
}

// selectGroups returns the IDs of the groups whose lag is recorded, most important first. Groups with members have
// priority. Apart from that the order of the previous selection is kept, so that a group whose consumers have just
// stopped does not lose its history to groups that have long been idle.
func selectGroups(all []group.Info, previous []string) (ids []string) {
	rank := make(map[string]int, len(previous))
	for i, id := range previous {
		rank[id] = len(previous) - i
	}
	sorts.SortStableFunc(all, func(a, b group.Info) int {
		return cmp.Or(cmp.Compare(min(b.Members, 1), min(a.Members, 1)), cmp.Compare(rank[b.ID], rank[a.ID]))
	})
	offsets := 0
	for _, g := range all {
		if g.Offsets > 0 && offsets+g.Offsets <= maxOffsets && len(ids) < maxGroups {
			offsets += g.Offsets
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// add appends a sample. If the group has stopped reading a topic, add discards the earlier samples. They include that
// topic, which a client may not be allowed to describe.
func (g *groupHistory) add(now time.Time, lag Lag) {
	topics := sorts.Sorted(slices.Values(lag.Topics))
	for _, topic := range g.topics {
		if _, found := slices.BinarySearch(topics, topic); !found {
			g.lag = nil
		}
	}
	g.topics = topics
	g.lag.add(now, lag.Records)
}

// Traffic returns the samples of the traffic, followed by its current value.
func (r *Recorder) Traffic() []historytag.Sample[historytag.Traffic] {
	r.mu.Lock()
	samples := r.traffic.export(time.Now())
	r.mu.Unlock()
	return append(samples, historytag.Sample[historytag.Traffic]{Value: r.sources.Traffic()})
}

// Lag returns the samples of a group's lag, and the topics that they include. Both are nil if the group is not
// recorded. The caller must not modify topics.
func (r *Recorder) Lag(id string) (samples []historytag.Sample[int64], topics []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.groups[id]; g != nil {
		return g.lag.export(time.Now()), g.topics
	}
	return nil, nil
}

// series holds up to maxSamples samples, oldest first.
type series[T any] []sample[T]

type sample[T any] struct {
	at    time.Time
	value T
}

func (s *series[T]) add(now time.Time, value T) {
	if len(*s) == maxSamples {
		*s = slices.Delete(*s, 0, 1)
	}
	*s = append(*s, sample[T]{now, value})
}

// export returns the samples with their ages. It leaves out those that have expired during a gap in the sampling.
func (s *series[T]) export(now time.Time) (samples []historytag.Sample[T]) {
	for _, p := range *s {
		if ago := now.Sub(p.at); ago <= historytag.Period+historytag.Interval {
			samples = append(samples, historytag.Sample[T]{Ago: ago, Value: p.value})
		}
	}
	return samples
}
