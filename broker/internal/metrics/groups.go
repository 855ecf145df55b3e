package metrics

import (
	"context"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/internal/base/sorts"
)

// classicStates maps each state of a consumer group that uses the classic protocol to the gauge that counts such
// groups.
var classicStates = []struct {
	id    id
	state string
}{
	{numGroupsPreparingRebalance, "PreparingRebalance"},
	{numGroupsCompletingRebalance, "CompletingRebalance"},
	{numGroupsStable, "Stable"},
	{numGroupsEmpty, "Empty"},
	{numGroupsDead, "Dead"},
}

// modernTypes lists the metrics and states of each group type other than classic: consumer, share and streams.
var modernTypes = []struct {
	name              group.Type
	count, rebalances id
	states            []string
}{
	{
		"consumer", consumerGroupCount, consumerGroupRebalances, []string{
			"Empty", "Assigning", "Reconciling", "Stable", "Dead",
		},
	},
	{"share", shareGroupCount, shareGroupRebalances, []string{"Empty", "Stable", "Dead"}},
	{
		"streams", streamsGroupCount, streamsGroupRebalances, []string{
			"Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead",
		},
	},
}

// writeGroups writes the state and lag of groups. It returns the numbers of omitted groups and omitted group
// partitions.
func (x *Exporter) writeGroups(ctx context.Context, e *exposition, s *Sources) (omitted, omittedPartitions int) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	snapshot, err := s.Groups.Snapshot(ctx)
	if err != nil {
		return 0, 0 // Omit the group metrics, because the group coordinator timed out or the scrape was canceled.
	}
	writeGroupCounts(e, &snapshot, s.Groups)
	shown := snapshot.Groups
	if limit := x.options.Limits.Groups; len(shown) > limit {
		omitted = len(shown) - limit
		shown = shown[:limit]
	}
	e.begin(groupState)
	for i := range shown {
		e.sample(1, shown[i].ID, shown[i].State)
	}
	e.begin(groupMembers)
	for i := range shown {
		e.sample(float64(shown[i].Members), shown[i].ID)
	}
	var ids []string
	left := x.options.Limits.Partitions
	for i := range shown {
		if shown[i].Offsets > left {
			omittedPartitions += shown[i].Offsets
			continue
		}
		left -= shown[i].Offsets
		ids = append(ids, shown[i].ID)
	}
	groups, err := s.Groups.Progress(ctx, ids)
	if err != nil {
		return omitted, omittedPartitions
	}
	var lags []lag
	for i := range groups {
		var skipped int
		lags, skipped = appendLags(lags, s.Metadata.Image(), &groups[i], x.options.Limits.Partitions)
		omittedPartitions += skipped
	}
	if s.Shares != nil {
		lags = appendShared(lags, s.Shares.Positions(ctx))
	}
	omittedPartitions += max(0, len(lags)-x.options.Limits.Partitions)
	lags = lags[:min(len(lags), x.options.Limits.Partitions)]
	x.measureLags(ctx, s, lags)
	writeLags(e, lags)
	writeQueues(e, lags)
	return omitted, omittedPartitions
}

func writeGroupCounts(e *exposition, s *group.Snapshot, service Groups) {
	type key struct {
		group.Type
		state string
	}
	byState := map[key]int{}
	byType := map[group.Type]int{group.Classic: 0}
	offsets := 0
	for _, t := range modernTypes {
		byType[t.name] = 0
	}
	for i := range s.Groups {
		byType[s.Groups[i].Type]++
		offsets += s.Groups[i].Offsets
		byState[key{s.Groups[i].Type, s.Groups[i].State}]++
	}
	e.writeSingle(numGroups, float64(len(s.Groups)))
	for _, state := range classicStates {
		e.writeSingle(state.id, float64(byState[key{group.Classic, state.state}]))
	}
	e.begin(groupCount)
	for _, t := range sorts.SortedKeys(byType) {
		e.sample(float64(byType[t]), string(t))
	}
	for _, t := range modernTypes {
		e.begin(t.count)
		for _, state := range t.states {
			e.sample(float64(byState[key{t.name, state}]), state)
		}
		e.writeSingle(t.rebalances, float64(service.Rebalances(t.name)))
	}
	e.writeSingle(numOffsets, float64(offsets))
	e.begin(groupPartitions)
	e.sample(float64(s.Active), "active")
	e.sample(float64(s.Loading), "loading")
	e.sample(float64(s.Failed), "failed")
}
