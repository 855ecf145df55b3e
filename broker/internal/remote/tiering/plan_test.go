package tiering

import (
	"math"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// remote returns a finished segment with one byte per offset, whose timestamp is its end offset.
func remote(start, end kafka.Offset, broker kafka.NodeID, seedEnd kafka.Offset) *remotemeta.Segment {
	s := &remotemeta.Segment{
		ID: kafka.NewUUID(), Start: start, End: end, Size: int32(end - start), MaxTimestampMs: int64(end),
		Broker: broker, UploaderEpoch: kafka.LeaderEpoch(broker), State: remotemeta.CopyFinished,
	}
	s.SetExtras(remotemeta.Extra{SeedEnd: seedEnd})
	return s
}

// stateOf returns the state of broker 1 at time 1000. Its disk has segments of 100 offsets from localStart to 400.
func stateOf(localStart kafka.Offset, change func(*config.Topic), segments ...*remotemeta.Segment) *logState {
	c := &config.Topic{
		Cleanup: config.Cleanup{Delete: true}, RetentionMs: -1, RetentionBytes: -1,
		Tier: config.TopicTier{Enabled: true, LocalRetentionMs: -1, LocalRetentionBytes: -1, CopyLagBytes: -1},
	}
	if change != nil {
		change(c)
	}
	s := &logState{
		config: c, view: remotemeta.NewView(segments, nil), self: 1, nowMs: 1000,
		localStart: localStart, stable: 400, highWatermark: 400,
		retentionLimit: math.MaxInt64, compactionLimit: math.MaxInt64,
	}
	if !c.Tier.Enabled {
		s.choice = untieredByTopic
	}
	for start := localStart; start < 400; start += 100 {
		end := start + 100
		s.local = append(s.local,
			extent{start: start, end: end, size: 100, timestampMs: int64(end), localTimestampMs: int64(end)})
	}
	return s
}

func compacted(c *config.Topic) {
	c.Cleanup, c.Tier.LocalRetentionMs = config.Cleanup{Compact: true}, 750
}

func TestPlanUpload(t *testing.T) {
	unstable := stateOf(0, nil)
	unstable.stable = 250
	unstableSeed := stateOf(0, compacted)
	unstableSeed.stable = 50
	future := stateOf(0, func(c *config.Topic) { c.Tier.CopyLagMs = 1 })
	future.local[0].timestampMs = future.nowMs + 1
	future.local[1].timestampMs = future.nowMs
	referenced := stateOf(0, func(c *config.Topic) { c.Tier.CopyLagMs = -1 })
	referenced.local[1].referenced = 1
	for name, c := range map[string]struct {
		state *logState
		cut   kafka.Offset
		want  uploadPlan
	}{
		"closed segments":     {stateOf(0, nil), noCut, uploadPlan{to: 300}},
		"other boundaries":    {stateOf(0, nil, remote(0, 150, 2, 0)), noCut, uploadPlan{from: 150, to: 300}},
		"an open transaction": {unstable, noCut, uploadPlan{to: 200}},
		"a backup":            {unstable, 380, uploadPlan{to: 380}},
		"remote.copy.lag.ms": {
			stateOf(0, func(c *config.Topic) { c.Tier.CopyLagMs = 850 }), noCut, uploadPlan{to: 100},
		},
		"remote.copy.lag.bytes": {
			stateOf(0, func(c *config.Topic) { c.Tier.CopyLagMs, c.Tier.CopyLagBytes = 850, 200 }), noCut,
			uploadPlan{to: 200},
		},
		"exactly remote.copy.lag.ms": {
			stateOf(0, func(c *config.Topic) { c.Tier.CopyLagMs = 800 }), noCut, uploadPlan{to: 200},
		},
		"current and future timestamps": {future, noCut, uploadPlan{to: 100}},
		"references":                    {referenced, noCut, uploadPlan{to: 200}},
		"a lag of 0 bytes": {
			stateOf(0, func(c *config.Topic) { c.Tier.CopyLagMs, c.Tier.CopyLagBytes = -1, 0 }), noCut,
			uploadPlan{to: 300},
		},
		"a cut at the end of the seed": {stateOf(0, compacted, remote(0, 100, 1, 350)), 350, uploadPlan{100, 350, 350}},
		"a seed from two brokers": {
			stateOf(0, compacted, remote(0, 100, 2, 200), remote(100, 200, 1, 200)), noCut, uploadPlan{0, 400, 400},
		},
		"a seed from two attempts": {
			stateOf(0, compacted, remote(0, 100, 1, 200), remote(100, 200, 1, 300)), noCut, uploadPlan{100, 200, 200},
		},
		"a complete seed in two parts": {
			stateOf(0, compacted, remote(0, 100, 1, 200), remote(100, 200, 1, 200)), noCut, uploadPlan{200, 300, 0},
		},
		"an offloaded seed": {stateOf(100, compacted, remote(0, 100, 1, 350)), noCut, uploadPlan{100, 300, 0}},
		"no seed is due":    {unstableSeed, noCut, uploadPlan{}},
		"remote.log.copy.disable": {
			stateOf(0, func(c *config.Topic) { c.Tier.CopyDisabled = true }), noCut, uploadPlan{},
		},
		"a new seed":               {stateOf(0, compacted), noCut, uploadPlan{to: 400, seedEnd: 400}},
		"this broker's seed":       {stateOf(0, compacted, remote(0, 100, 1, 350)), noCut, uploadPlan{100, 350, 350}},
		"a seed of another broker": {stateOf(0, compacted, remote(0, 100, 2, 350)), noCut, uploadPlan{0, 400, 400}},
		"a complete seed of another": {
			stateOf(0, compacted, remote(0, 150, 2, 150)), noCut, uploadPlan{from: 150, to: 300},
		},
	} {
		if got := c.state.planUpload(c.cut); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestPlanLogStart(t *testing.T) {
	tier := []*remotemeta.Segment{remote(0, 50, 1, 0), remote(50, 250, 1, 0)}
	held := stateOf(100, func(c *config.Topic) { c.RetentionMs = 650 }, tier...)
	held.retentionLimit = 249
	createdAt900 := func(timestampMs int64) *logState {
		segment := remote(0, 100, 1, 0)
		segment.MaxTimestampMs = timestampMs
		segment.CreatedMs = 900
		return stateOf(100, func(c *config.Topic) { c.RetentionMs = 750 }, segment)
	}
	for name, c := range map[string]struct {
		state *logState
		want  kafka.Offset
	}{
		"no limit": {stateOf(100, nil, tier...), 0},
		// Kafka has counted such records twice, and deleted too much (KAFKA-20732).
		"records in both places":     {stateOf(100, func(c *config.Topic) { c.RetentionBytes = 351 }, tier...), 0},
		"retention.bytes":            {stateOf(100, func(c *config.Topic) { c.RetentionBytes = 350 }, tier...), 50},
		"records that await upload":  {stateOf(100, func(c *config.Topic) { c.RetentionMs = 650 }, tier...), 300},
		"exactly retention.ms":       {stateOf(100, func(c *config.Topic) { c.RetentionMs = 950 }, tier...), 0},
		"no timestamps":              {createdAt900(-1), 0},
		"the timestamp 0":            {createdAt900(0), 200},
		"a recent first segment":     {createdAt900(900), 0},
		"a kept tier":                {stateOf(100, func(c *config.Topic) { c.Tier.Enabled = false }, tier...), 0},
		"a mirror":                   {stateOf(0, func(c *config.Topic) { c.RetentionMs, c.IsMirrored = 0, true }), 0},
		"records that await a table": {held, 50},
		"deleted by a former leader": {stateOf(100, nil, tier[1]), 50},
		"the tier is disabled": {
			stateOf(100, func(c *config.Topic) { c.Tier = config.TopicTier{DeleteOnDisable: true} }, tier...), 100,
		},
	} {
		if got := c.state.planLogStart(); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestPlanOffload(t *testing.T) {
	expired := func(c *config.Topic) { c.Tier.LocalRetentionMs = 0 }
	future := stateOf(0, expired, remote(0, 300, 1, 0))
	for i := range future.local {
		future.local[i].timestampMs = 2 * future.nowMs
	}
	for name, c := range map[string]struct {
		state        *logState
		urgent, want kafka.Offset
		roll         bool
	}{
		"within the local retention": {state: stateOf(0, nil, remote(0, 300, 1, 0))},
		"a full disk":                {state: stateOf(0, nil, remote(0, 250, 1, 0)), urgent: 400, want: 200},
		"a gap in the tier": {
			state: stateOf(0, expired, remote(0, 120, 1, 0), remote(130, 300, 1, 0)),
			want:  100,
		},
		"everything has expired":    {state: stateOf(0, expired, remote(0, 300, 1, 0)), want: 300, roll: true},
		"future timestamps":         {state: future, want: 300},
		"a part of the seed":        {state: stateOf(0, compacted, remote(0, 250, 1, 250))},
		"a seed that stays on disk": {state: stateOf(0, onlyCompact, remote(0, 200, 1, 200))},
		"the whole seed":            {state: stateOf(0, compacted, remote(0, 200, 1, 200)), want: 200},
		"the rest of the seed":      {state: stateOf(200, compacted, remote(0, 300, 1, 250)), want: 300},
	} {
		if got, roll := c.state.planOffload(c.urgent); got != c.want || roll != c.roll {
			t.Errorf("%s: got %d and %t, want %d and %t", name, got, roll, c.want, c.roll)
		}
	}
}

func TestActiveSegmentWithReferencesIsRolledWhenTheyAreDue(t *testing.T) {
	for name, c := range map[string]struct {
		sinceMs, referenced int64
		tierEnd             kafka.Offset
		diskless, want      bool
	}{
		"recent references":         {901, 1, 399, true, false},
		"old references":            {900, 1, 399, true, true},
		"a clock that was set back": {1100, 1, 399, true, true},
		"uploaded references":       {901, 1, 400, true, true},
		"a former diskless topic":   {901, 1, 399, false, true},
		"no references":             {900, 0, 400, true, false},
	} {
		s := stateOf(300, func(c *config.Topic) { c.SegmentMs = 500 }, remote(0, c.tierEnd, 1, 0))
		s.config.Tier.Diskless = c.diskless
		s.local[0].referenced = c.referenced
		s.local[0].referencedSinceMs = c.sinceMs
		if got := s.mustRollReferences(100); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestFormerLeaderDeletesNothingOfItsSuccessor(t *testing.T) {
	own, replaced, successors := remote(0, 100, 1, 0), remote(100, 200, 2, 0), remote(100, 200, 3, 0)
	unfinished := remote(200, 300, 3, 0)
	unfinished.State = remotemeta.CopyStarted
	s := stateOf(200, nil, own, replaced, successors, unfinished)
	s.nowMs = staleUploadMs
	idle := func(*remotemeta.Segment) bool { return false }
	if got := s.planDeletions(1, replicaState{}, idle); len(got) > 0 {
		t.Errorf("the former leader deletes %v", got)
	}
	got := s.planDeletions(4, replicaState{lowWatermark: 100}, idle)
	if len(got) != 3 || got[0] != own || got[1] != replaced || got[2] != unfinished {
		t.Errorf("the current leader deletes %v", got)
	}
}

// A replica outside the ISR may have offloaded more than the leader, or the records of another history.
func TestSegmentsAboveTheLogStartAreDeletedOnlyIfAllReplicasAreInSync(t *testing.T) {
	segment := remote(100, 200, 1, 0)
	disabled := stateOf(100, func(c *config.Topic) { c.Tier = config.TopicTier{DeleteOnDisable: true} }, segment)
	forked := stateOf(0, func(c *config.Topic) { c.Cleanup = config.Cleanup{Compact: true} })
	forked.view = remotemeta.NewView([]*remotemeta.Segment{segment}, []leaderepoch.Entry{{Epoch: 2, StartOffset: 100}})
	for name, s := range map[string]*logState{"a disabled tier": disabled, "a forked segment": forked} {
		for allInSync, want := range map[bool]int{false: 0, true: 1} {
			got := s.planDeletions(2, replicaState{100, allInSync}, func(*remotemeta.Segment) bool { return false })
			if len(got) != want {
				t.Errorf("%s, all in sync: %t: got %d deletions, want %d", name, allInSync, len(got), want)
			}
		}
	}
}

// Replicas that have copied a compacted log under Apache Kafka can have different epochs for the same records.
func TestForkedSegmentIsKeptIfItMayBeTheOnlyCopy(t *testing.T) {
	for name, s := range map[string]*logState{
		"offloaded records": stateOf(200, func(c *config.Topic) { c.Cleanup = config.Cleanup{Compact: true} }),
		"a local retention": stateOf(0, compacted),
		"a local retention of 0 ms": stateOf(0, func(c *config.Topic) {
			onlyCompact(c)
			c.Tier.LocalRetentionMs = 0
		}),
		"a local retention of 0 bytes": stateOf(0, func(c *config.Topic) {
			onlyCompact(c)
			offloadAll(c)
		}),
	} {
		s.view = remotemeta.NewView([]*remotemeta.Segment{remote(100, 200, 1, 0)},
			[]leaderepoch.Entry{{Epoch: 2, StartOffset: 100}})
		if got := s.planDeletions(2, replicaState{allInSync: true}, nil); len(got) > 0 {
			t.Errorf("%s: the leader deletes %v", name, got)
		}
		if got := s.countKeptForks(); got != 1 {
			t.Errorf("%s: the leader reports %d segments, want 1", name, got)
		}
		s.start = 200
		if got := s.planDeletions(2, replicaState{lowWatermark: 200}, nil); len(got) != 1 || s.countKeptForks() != 0 {
			t.Errorf("%s: the leader keeps the segment after its retention", name)
		}
	}
}

// The leader of epoch 1 has been replaced during a backup, and does not know it yet.
func TestCutHasNoSegmentOfALaterLeader(t *testing.T) {
	s := stateOf(0, nil, remote(0, 100, 1, 0), remote(100, 300, 2, 0))
	if p, err := s.listCut(remotemeta.Partition{}, 1, 100); err != nil || len(p.Segments) != 1 {
		t.Errorf("a cut below the later segment: got %+v, %v", p, err)
	}
	if p, err := s.listCut(remotemeta.Partition{}, 1, 200); err == nil {
		t.Errorf("a cut within the later segment: got %+v, want an error", p)
	}
	if p, err := s.listCut(remotemeta.Partition{}, 2, 301); err == nil {
		t.Errorf("a cut beyond the tier: got %+v, want an error", p)
	}
}

func TestCheckTier(t *testing.T) {
	var tiny []*remotemeta.Segment
	for start := range kafka.Offset(manySegments + 1) {
		tiny = append(tiny, remote(start, start+1, 1, 0))
	}
	for name, c := range map[string]struct {
		segments []*remotemeta.Segment
		want     string
	}{
		"deleted by a former leader": {segments: []*remotemeta.Segment{remote(50, 100, 1, 0)}},
		"a gap that the disk has":    {segments: []*remotemeta.Segment{remote(0, 100, 1, 0), remote(150, 200, 1, 0)}},
		"a gap before the disk":      {[]*remotemeta.Segment{remote(0, 80, 1, 0)}, "offsets 80 to 99"},
		"few tiny segments":          {segments: tiny[:manySegments]},
		"many tiny segments":         {tiny, "raise segment.ms"},
	} {
		err := checkTier(remotemeta.NewView(c.segments, nil), 0, 100)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestCleanedEndIsDelayedByTheRetentionOfTombstones(t *testing.T) {
	var d delayedOffset
	for _, step := range []struct {
		nowMs         int64
		current, want kafka.Offset
	}{{1000, 10, 0}, {1099, 20, 0}, {1100, 30, 10}, {1101, 30, 10}, {1201, 40, 30}, {1202, 5, 5}} {
		if got := d.follow(step.current, step.nowMs, 100); got != step.want {
			t.Errorf("at %d ms: got %d, want %d", step.nowMs, got, step.want)
		}
	}
}
