package console

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
	"moldau.dev/moldau/internal/service"
)

const (
	// A view is reused for at least minRefreshInterval, and is not served when it is older than maxSnapshotAge.
	minRefreshInterval, maxSnapshotAge = time.Second, 30 * time.Second
	// smoothingPeriod is the period over which rates are averaged. Averaging is needed because groups commit in bursts.
	smoothingPeriod = 15 * time.Second
	// chartPeriod is the period that the overview's chart covers. The chart has at most one point per
	// minRefreshInterval.
	chartPeriod = historytag.Period
)

// view is a cluster snapshot together with the rates computed from the previous snapshot. It is immutable.
type view struct {
	snapshot *admin.Snapshot
	began    time.Time
	// healthError explains why the cluster is unhealthy, groupsProblem why the consumer groups could not be read, and
	// topicsProblem why sizes or offsets are missing. All include a hint, and are empty if there is no error.
	healthError, groupsProblem, topicsProblem string
	// topics and groups are sorted by name.
	topics []*topicRow
	groups []*groupRow
	// traffic holds the chart's points: Unix milliseconds, offsets written per second, and offsets committed per
	// second.
	traffic [][3]float64
	// history is the traffic that the brokers have recorded. The overview prefers it to the field traffic.
	history *trafficHistory
}

// topicRow is the JSON for a topic in a list. In and Out are offsets written and committed per second. They are null
// until two snapshots exist.
type topicRow struct {
	*admin.TopicSnapshot
	In  *float64 `json:"in"`
	Out *float64 `json:"out"`
	// Groups is the number of groups that read the topic, and Lag is the largest lag among them.
	Groups int    `json:"groups"`
	Lag    *int64 `json:"lag"`
}

// groupRow is the JSON for a group in a list. Out is offsets committed per second, and Trend is the growth of the lag
// per second.
type groupRow struct {
	*admin.GroupSnapshot
	Out   *float64 `json:"out"`
	Trend *float64 `json:"trend"`
}

func (t *topicRow) name() string { return t.Topic }
func (g *groupRow) name() string { return g.Group }

func (g *groupRow) isInternal() bool { return admin.IsInternalGroup(g.Group) }

type named interface{ name() string }

func find[R named](sorted []R, name string) (row R) {
	i, ok := slices.BinarySearchFunc(sorted, name, func(r R, name string) int {
		return strings.Compare(r.name(), name)
	})
	if ok {
		row = sorted[i]
	}
	return row
}

// readView reads a view as the user. previous is the user's last view, or nil if there is none.
func readView(ctx context.Context, id *service.Identity, previous *view) (*view, error) {
	began := time.Now()
	snapshot, err := adminClient(id).Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	v := newView(snapshot, began, previous)
	v.history = readTrafficHistory(ctx, adminClient(id), snapshot.Status.Health)
	v.healthError = errorText(id, snapshot.Status.Health.Err())
	v.groupsProblem = errorText(id, snapshot.GroupsErr)
	v.topicsProblem = errorText(id, snapshot.TopicsErr)
	return v, nil
}

// newView returns the view of a snapshot. previous is the user's last view, or nil if there is none.
func newView(snapshot *admin.Snapshot, began time.Time, previous *view) *view {
	v := &view{snapshot: snapshot, began: began, traffic: [][3]float64{}}
	for i := range snapshot.Topics {
		v.topics = append(v.topics, &topicRow{TopicSnapshot: &snapshot.Topics[i]})
	}
	var partial []*topicRow
	for i, g := range snapshot.Groups {
		v.groups = append(v.groups, &groupRow{GroupSnapshot: &snapshot.Groups[i]})
		for name, progress := range g.Topics {
			if t := find(v.topics, name); t != nil {
				t.Groups, t.Lag = t.Groups+1, new(max(orZero(t.Lag), progress.Lag))
				if progress.IsPartial {
					partial = append(partial, t)
				}
			}
		}
	}
	for _, t := range partial {
		t.Lag = nil
	}
	if previous != nil && began.After(previous.began) && began.Sub(previous.began) < chartPeriod {
		v.addRates(previous)
	}
	return v
}

func (v *view) addRates(previous *view) {
	elapsed := v.began.Sub(previous.began).Seconds()
	weight := min(1, elapsed/smoothingPeriod.Seconds())
	smooth := func(old *float64, records int64) *float64 {
		rate := float64(records) / elapsed
		if old != nil {
			rate = *old + weight*(rate-*old)
		}
		return new(math.Trunc(1000*rate) / 1000)
	}
	committed := map[string]int64{}
	for _, g := range v.groups {
		old := find(previous.groups, g.Group)
		if old == nil {
			continue
		}
		var moved, grown int64
		for topic, now := range g.Topics {
			if then, ok := old.Topics[topic]; ok && !now.IsPartial && !then.IsPartial {
				n := max(0, now.Position-then.Position)
				committed[topic] += n
				moved, grown = moved+n, grown+now.Lag-then.Lag
			}
		}
		g.Out, g.Trend = smooth(old.Out, moved), smooth(old.Trend, grown)
	}
	point := [3]float64{float64(v.began.UnixMilli())}
	for _, t := range v.topics {
		if old := find(previous.topics, t.Topic); old != nil && old.Written >= 0 && t.Written >= old.Written {
			t.In = smooth(old.In, t.Written-old.Written)
			t.Out = smooth(old.Out, committed[t.Topic])
		}
		if !t.Internal {
			point[1], point[2] = point[1]+orZero(t.In), point[2]+orZero(t.Out)
		}
	}
	v.traffic = slices.DeleteFunc(slices.Clone(previous.traffic), func(p [3]float64) bool {
		return point[0]-p[0] > float64(chartPeriod.Milliseconds())
	})
	if elapsed >= minRefreshInterval.Seconds() {
		v.traffic = append(v.traffic, point)
	}
}

func orZero[N int64 | float64](n *N) N {
	if n == nil {
		return 0
	}
	return *n
}
