package console

import (
	"math"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/client/admin"
)

const (
	// smoothing is the time over which rates are averaged: groups commit in steps.
	smoothing = 15 * time.Second
	// trafficFor is how far back the overview's chart goes, with a point every freshFor at most.
	trafficFor = 10 * time.Minute
)

// view is a snapshot, with the rates that follow from the one before. It does not change.
type view struct {
	snapshot *admin.Snapshot
	began    time.Time
	took     time.Duration
	// healthError and groupsProblem are the snapshot's errors with their hints, or empty.
	healthError, groupsProblem string
	// topics and groups are sorted by name.
	topics []*topicRow
	groups []*groupRow
	// traffic has Unix milliseconds, records written and records committed a second.
	traffic [][3]float64
}

// topicRow is a topic in JSON. Rates are records a second, and null until they are known.
type topicRow struct {
	*admin.TopicSnapshot
	In  *float64 `json:"in"`
	Out *float64 `json:"out"`
	// Lag is the largest of the Groups that read it.
	Groups int    `json:"groups"`
	Lag    *int64 `json:"lag"`
}

// groupRow is a group in JSON. Trend is how fast its lag grows.
type groupRow struct {
	*admin.GroupSnapshot
	Out   *float64 `json:"out"`
	Trend *float64 `json:"trend"`
}

func (t *topicRow) name() string { return t.Topic }
func (g *groupRow) name() string { return g.Group }

type named interface{ name() string }

func find[R named](sorted []R, name string) (row R) {
	if i, ok := slices.BinarySearchFunc(sorted, name, func(r R, name string) int { return strings.Compare(r.name(), name) }); ok {
		row = sorted[i]
	}
	return row
}

// newView takes nil for before at the first look.
func newView(snapshot *admin.Snapshot, began time.Time, took time.Duration, before *view) *view {
	v := &view{snapshot: snapshot, began: began, took: took, traffic: [][3]float64{}}
	for i := range snapshot.Topics {
		v.topics = append(v.topics, &topicRow{TopicSnapshot: &snapshot.Topics[i]})
	}
	for i, g := range snapshot.Groups {
		v.groups = append(v.groups, &groupRow{GroupSnapshot: &snapshot.Groups[i]})
		for name, progress := range g.Topics {
			if t := find(v.topics, name); t != nil {
				t.Groups, t.Lag = t.Groups+1, new(max(or0(t.Lag), progress.Lag))
			}
		}
	}
	if before != nil && began.After(before.began) && began.Sub(before.began) < trafficFor {
		v.addRates(before)
	}
	return v
}

func (v *view) addRates(before *view) {
	passed := v.began.Sub(before.began).Seconds()
	weight := min(1, passed/smoothing.Seconds())
	smooth := func(old *float64, records int64) *float64 {
		rate := float64(records) / passed
		if old != nil {
			rate = *old + weight*(rate-*old)
		}
		return new(math.Trunc(1000*rate) / 1000)
	}
	committed := map[string]int64{}
	for _, g := range v.groups {
		old := find(before.groups, g.Group)
		if old == nil {
			continue
		}
		var moved, grown int64
		for topic, now := range g.Topics {
			if then, ok := old.Topics[topic]; ok {
				n := max(0, now.Position-then.Position)
				committed[topic] += n
				moved, grown = moved+n, grown+now.Lag-then.Lag
			}
		}
		g.Out, g.Trend = smooth(old.Out, moved), smooth(old.Trend, grown)
	}
	point := [3]float64{float64(v.began.UnixMilli())}
	for _, t := range v.topics {
		if old := find(before.topics, t.Topic); old != nil && old.Written >= 0 && t.Written >= old.Written {
			t.In, t.Out = smooth(old.In, t.Written-old.Written), smooth(old.Out, committed[t.Topic])
		}
		if !t.Internal {
			point[1], point[2] = point[1]+or0(t.In), point[2]+or0(t.Out)
		}
	}
	v.traffic = slices.DeleteFunc(slices.Clone(before.traffic), func(p [3]float64) bool { return point[0]-p[0] > float64(trafficFor.Milliseconds()) })
	if passed >= freshFor.Seconds() {
		v.traffic = append(v.traffic, point)
	}
}

func or0[N int64 | float64](n *N) N {
	if n == nil {
		return 0
	}
	return *n
}
