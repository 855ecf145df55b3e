package partition

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka"
)

var (
	start  = time.Unix(1_700_000_000, 0)
	limits = Limits{
		MinInSyncReplicas: 2, ReplicaLagTimeMax: 30 * time.Second,
		Eligible: func(kafka.NodeID, kafka.BrokerEpoch) bool { return true },
	}
)

func threeReplicas(isr ...kafka.NodeID) Registration {
	return Registration{Leader: 1, LeaderEpoch: 5, PartitionEpoch: 10, Replicas: []kafka.NodeID{1, 2, 3}, ISR: isr}
}

func newLeader(t *testing.T, r Registration, logEnd kafka.Offset) *Partition {
	t.Helper()
	p := New(1)
	if !p.BeginsEpoch(r) {
		t.Fatal("the first registration does not begin an epoch")
	}
	p.Update(r, logEnd, start)
	if !p.IsLeader() || p.EpochStart() != logEnd {
		t.Fatalf("leader %v, from offset %d", p.IsLeader(), p.EpochStart())
	}
	return p
}

func fetch(p *Partition, id kafka.NodeID, offset, leaderEnd kafka.Offset, now time.Time) {
	p.RecordFollowerFetch(Fetch{Replica: id, BrokerEpoch: 7, LeaderEpoch: p.registration.LeaderEpoch, Offset: offset},
		leaderEnd, now)
}

func TestHighWatermarkIsMinimumLogEndOffsetOfISR(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2, 3), 100)
	if _, ok := p.HighWatermark(100, limits, start); ok {
		t.Fatal("the high watermark advanced before the followers had fetched")
	}
	fetch(p, 2, 90, 100, start)
	fetch(p, 3, 70, 100, start)
	if hw, ok := p.HighWatermark(100, limits, start); !ok || hw != 70 {
		t.Fatalf("high watermark %d %v, want 70", hw, ok)
	}
}

func TestHighWatermarkDoesNotAdvanceWhileISRIsBelowMinimum(t *testing.T) {
	p := newLeader(t, threeReplicas(1), 100)
	if hw, ok := p.HighWatermark(100, limits, start); ok {
		t.Fatalf("the high watermark advanced to %d with one in-sync replica, but the minimum is two", hw)
	}
	if err := p.CheckEnoughReplicas(2); !errors.Is(err, kerr.NotEnoughReplicas) {
		t.Fatalf("append allowed: %v", err)
	}
}

func TestMinISRIsBoundedByReplicas(t *testing.T) {
	p := New(1)
	p.Update(Registration{Leader: 1, Replicas: []kafka.NodeID{1}, ISR: []kafka.NodeID{1}}, 5, start)
	if err := p.CheckEnoughReplicas(2); err != nil {
		t.Fatal(err)
	}
	if hw, ok := p.HighWatermark(5, limits, start); !ok || hw != 5 || !p.IsSoleLeader() {
		t.Fatalf("high watermark %d %v", hw, ok)
	}
}

func TestFollowerJoinsISRAfterReachingHighWatermarkAndEpochStart(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2), 100)
	fetch(p, 2, 120, 120, start)
	fetch(p, 3, 99, 120, start)
	if c := p.ProposeExpand(3, 80, limits); c != nil {
		t.Fatalf("joined below the start of the epoch: %+v", c)
	}
	fetch(p, 3, 110, 120, start)
	c := p.ProposeExpand(3, 110, limits)
	if c == nil || !slices.Equal(c.ISR, []kafka.NodeID{1, 2, 3}) || c.Members[2].BrokerEpoch != 7 {
		t.Fatalf("change %+v", c)
	}
	if again := p.ProposeExpand(3, 110, limits); again != nil {
		t.Fatal("two changes in flight")
	}
	// The high watermark must wait for a replica as soon as adding it to the ISR has been proposed.
	if hw, _ := p.HighWatermark(120, limits, start.Add(time.Hour)); hw != 110 {
		t.Fatalf("high watermark %d, want 110", hw)
	}
	p.CompleteISRChange(c, nil, nil)
	if hw, _ := p.HighWatermark(120, limits, start.Add(time.Hour)); hw != 120 {
		t.Fatalf("high watermark %d after the rejection, want 120", hw)
	}
}

func TestHighWatermarkWaitsForFollowerUntilISRShrinkIsAccepted(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2, 3), 100)
	fetch(p, 2, 100, 100, start)
	fetch(p, 3, 50, 100, start)
	late := start.Add(31 * time.Second)
	fetch(p, 2, 100, 100, late)
	c := p.ProposeShrink(100, limits, late)
	if c == nil || !slices.Equal(c.ISR, []kafka.NodeID{1, 2}) {
		t.Fatalf("change %+v", c)
	}
	if hw, _ := p.HighWatermark(100, limits, late); hw != 50 {
		t.Fatalf("high watermark %d while the shrink is pending, want 50", hw)
	}
	epoch := kafka.PartitionEpoch(11)
	p.CompleteISRChange(c, c.ISR, &epoch)
	if hw, _ := p.HighWatermark(100, limits, late); hw != 100 {
		t.Fatalf("high watermark %d after the shrink, want 100", hw)
	}
}

// If a follower's fetch offset equals the log end offset that the leader had at the previous fetch, the follower was
// caught up at that previous fetch. Records that were appended since then do not change this.
func TestFollowerLagIsMeasuredAgainstPreviousFetch(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2), 0)
	for i := range 100 {
		now := start.Add(time.Duration(i) * time.Second)
		fetch(p, 2, kafka.Offset(10*i), kafka.Offset(10*i+10), now)
		if c := p.ProposeShrink(kafka.Offset(10*i+20), limits, now); c != nil {
			t.Fatalf("after %d s: %+v", i, c)
		}
	}
	// A follower that keeps fetching but does not catch up within replica.lag.time.max.ms is removed from the ISR.
	for i := range 60 {
		now := start.Add(time.Duration(100+i) * time.Second)
		fetch(p, 2, kafka.Offset(1000+i), kafka.Offset(2000+10*i), now)
	}
	c := p.ProposeShrink(3000, limits, start.Add(160*time.Second))
	if c == nil || !slices.Equal(c.ISR, []kafka.NodeID{1}) {
		t.Fatalf("%+v", c)
	}
}

func TestFetchFromNonReplicaIsIgnored(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2), 100)
	fetch(p, 9, 100, 100, start)
	if _, ok := p.HighWatermark(100, limits, start); ok {
		t.Fatal("a fetch from a non-replica advanced the high watermark")
	}
	if p.CheckFollower(2, 5) != nil || !errors.Is(p.CheckFollower(9, 5), kerr.UnknownLeaderEpoch) ||
		!errors.Is(p.CheckFollower(9, -1), kerr.NotLeaderForPartition) {
		t.Fatal("CheckFollower does not distinguish followers from non-replicas")
	}
}

func TestAcceptedISRChangeEndsLeaderRecovery(t *testing.T) {
	r := threeReplicas(1)
	r.Recovering = true
	p := newLeader(t, r, 100)
	c := p.ProposeRecovered()
	if c == nil || p.ProposeRecovered() != nil || p.Pending() != c {
		t.Fatalf("%+v", c)
	}
	p.CompleteISRChange(c, nil, nil)
	c = p.ProposeRecovered()
	if c == nil {
		t.Fatal("a rejected change ended the recovery")
	}
	epoch := kafka.PartitionEpoch(11)
	p.CompleteISRChange(c, c.ISR, &epoch)
	if p.ProposeRecovered() != nil || p.Registration().Recovering {
		t.Fatal("an accepted change did not end the recovery")
	}
}

func TestMetadataWithOlderPartitionEpochIsIgnored(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2, 3), 100)
	old := threeReplicas(1)
	old.PartitionEpoch = 9
	p.Update(old, 120, start)
	if len(p.Registration().ISR) != 3 {
		t.Fatalf("%+v", p.Registration())
	}
	next := threeReplicas(1, 2)
	next.PartitionEpoch = 11
	if p.BeginsEpoch(next) {
		t.Fatal("a change of the ISR begins an epoch")
	}
	p.Update(next, 120, start)
	if len(p.Registration().ISR) != 2 || p.EpochStart() != 100 {
		t.Fatalf("%+v from offset %d", p.Registration(), p.EpochStart())
	}
	moved := Registration{Leader: 2, LeaderEpoch: 6, PartitionEpoch: 12, Replicas: []kafka.NodeID{1, 2, 3}}
	if !p.BeginsEpoch(moved) {
		t.Fatal("a leader change does not begin an epoch")
	}
	p.Update(moved, 120, start)
	if !errors.Is(p.CheckLeader(), kerr.NotLeaderForPartition) || !errors.Is(p.CheckEpoch(5), kerr.FencedLeaderEpoch) ||
		!errors.Is(p.CheckEpoch(7), kerr.UnknownLeaderEpoch) || p.CheckEpoch(-1) != nil {
		t.Fatal("epoch checks are wrong")
	}
}

func TestRemovedReplicaIsNotLeader(t *testing.T) {
	p := newLeader(t, Registration{Leader: 1, Replicas: []kafka.NodeID{1}, ISR: []kafka.NodeID{1}}, 5)
	p.Retire()
	_, ok := p.HighWatermark(9, limits, start)
	if ok || !p.IsRetired() || p.IsOnlyReplica() || !errors.Is(p.CheckLeader(), kerr.NotLeaderForPartition) {
		t.Fatalf("%+v", p)
	}
}

// TestHighWatermarkNeverPassesAnInSyncReplica runs random fetches, ISR changes
// and appends and checks the defining property of the high watermark.
func TestHighWatermarkNeverPassesAnInSyncReplica(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		p := New(1)
		p.Update(threeReplicas(1, 2, 3), 0, start)
		ends := map[kafka.NodeID]kafka.Offset{1: 0, 2: 0, 3: 0}
		now, hw := start, kafka.Offset(0)
		epoch := kafka.PartitionEpoch(10)
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.IntRange(0, 20).Draw(t, "seconds")) * time.Second)
			id := kafka.NodeID(rapid.IntRange(2, 3).Draw(t, "follower"))
			switch rapid.IntRange(0, 3).Draw(t, "action") {
			case 0:
				ends[1] += kafka.Offset(rapid.IntRange(1, 9).Draw(t, "records"))
			case 1:
				ends[id] = kafka.Offset(rapid.Int64Range(int64(ends[id]), int64(ends[1])).Draw(t, "fetched"))
				fetch(p, id, ends[id], ends[1], now)
			case 2:
				if c := p.ProposeExpand(id, hw, limits); c != nil && rapid.Bool().Draw(t, "agreed") {
					epoch++
					p.CompleteISRChange(c, c.ISR, &epoch)
				} else if c != nil {
					p.CompleteISRChange(c, nil, nil)
				}
			case 3:
				if c := p.ProposeShrink(ends[1], limits, now); c != nil {
					epoch++
					p.CompleteISRChange(c, c.ISR, &epoch)
				}
			}
			if next, ok := p.HighWatermark(ends[1], limits, now); ok && next > hw {
				hw = next
			}
			for _, member := range p.registration.ISR {
				if hw > ends[member] {
					t.Fatalf("high watermark %d passed in-sync replica %d at %d", hw, member, ends[member])
				}
			}
		}
	})
}

// A fetch that was accepted in an earlier leader epoch must be ignored, because the follower may have truncated its log
// since then.
func TestFetchFromOlderLeaderEpochIsIgnored(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2), 100)
	fetch(p, 3, 0, 100, start)
	again := threeReplicas(1, 2)
	again.LeaderEpoch, again.PartitionEpoch = 7, 12
	p.Update(again, 90, start)
	fetch(p, 2, 90, 90, start)
	p.RecordFollowerFetch(Fetch{Replica: 2, BrokerEpoch: 7, LeaderEpoch: 5, Offset: 100}, 100, start)
	fetch(p, 3, 100, 100, start)
	if hw, ok := p.HighWatermark(100, limits, start); !ok || hw != 90 {
		t.Fatalf("high watermark %d %v, want 90", hw, ok)
	}
}

// A fetch session skips an idle partition, so the missing fetches must not count as follower lag.
func TestFollowerOfIdlePartitionStaysInISR(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2), 100)
	at := func(after time.Duration) time.Time { return start.Add(time.Hour + after) }
	p.RecordFollowerFetch(Fetch{Replica: 2, BrokerEpoch: 7, LeaderEpoch: p.LeaderEpoch(), Offset: 100, Idle: true}, 100,
		start)
	if c := p.ProposeShrink(100, limits, at(0)); c != nil {
		t.Fatalf("got change %+v for an idle partition, want none", c)
	}
	for _, after := range []time.Duration{time.Second, 31 * time.Second} {
		if c := p.ProposeShrink(110, limits, at(after)); c != nil {
			t.Fatalf("%v after new records: got change %+v, want none", after, c)
		}
	}
	if c := p.ProposeShrink(110, limits, at(32*time.Second)); c == nil || !slices.Equal(c.ISR, []kafka.NodeID{1}) {
		t.Fatalf("got change %+v, want removal of the follower that did not fetch", c)
	}
}

func TestFollowerJoinsISRUnderContinuousAppends(t *testing.T) {
	for _, roundTrip := range []time.Duration{time.Millisecond, 600 * time.Millisecond, 5 * time.Second} {
		r, sole := threeReplicas(1), limits
		sole.MinInSyncReplicas = 1
		p := newLeader(t, r, 0)
		now := start
		highWatermark := kafka.Offset(0)
		for end := kafka.Offset(10); p.Pending() == nil; end += 10 {
			if end > 100 {
				t.Fatalf("a follower with a round trip of %v does not join", roundTrip)
			}
			now = now.Add(roundTrip)
			if next, ok := p.HighWatermark(end, sole, now); ok {
				highWatermark = max(highWatermark, next)
			}
			fetch(p, 2, end-10, end, now)
			p.ProposeExpand(2, highWatermark, sole)
			p.BeginJoin(2, sole, now)
		}
	}
}

// Tiered storage determines the role of a replica once per leader epoch, and can see the replica before its first
// Update.
func TestNewPartitionIsInNoLeaderEpoch(t *testing.T) {
	if r := New(0).Registration(); r.LeaderEpoch != kafka.NoLeaderEpoch || r.Leader != kafka.NoNode {
		t.Errorf("a partition without metadata has leader %d in epoch %d", r.Leader, r.LeaderEpoch)
	}
}

func TestFollowerPositionsLastUntilTheLeaderEpochEnds(t *testing.T) {
	r := threeReplicas(1, 2, 3)
	p := newLeader(t, r, 100)
	fetch(p, 2, 70, 100, start)
	fetch(p, 3, 90, 100, start)
	r.PartitionEpoch++
	r.Replicas = []kafka.NodeID{1, 2, 3, 4}
	r.ISR = []kafka.NodeID{1, 3}
	p.Update(r, 100, start)
	if hw, ok := p.HighWatermark(100, limits, start); !ok || hw != 90 {
		t.Fatalf("high watermark %d %v, want 90", hw, ok)
	}
	if err := p.CheckFollower(4, r.LeaderEpoch); err != nil {
		t.Fatalf("the new replica is not a follower: %v", err)
	}
	change := p.ProposeShrink(100, limits, start.Add(time.Hour))
	p.Update(r, 100, start)
	if change == nil || p.Pending() != change || p.ProposeShrink(100, limits, start.Add(time.Hour)) != nil {
		t.Fatal("repeated metadata or a second proposal has replaced the pending change")
	}
	p.CompleteISRChange(change, change.ISR, &r.PartitionEpoch)
	if !p.InISR(3) {
		t.Fatal("a response without a new partition epoch has changed the ISR")
	}
	r.PartitionEpoch++
	r.ISR = []kafka.NodeID{1, 2, 3}
	p.Update(r, 100, start)
	if hw, ok := p.HighWatermark(100, limits, start); !ok || hw != 70 {
		t.Fatalf("high watermark %d %v, want 70", hw, ok)
	}
	r.LeaderEpoch++
	p.Update(r, 100, start)
	if hw, ok := p.HighWatermark(100, limits, start); ok {
		t.Fatalf("the high watermark advanced to %d with the positions of the previous epoch", hw)
	}
}

func TestFollowerAtTheLogEndIsCaughtUpAsOfItsFetch(t *testing.T) {
	p := newLeader(t, threeReplicas(1, 2), 100)
	now := start.Add(time.Hour)
	fetch(p, 2, 100, 100, now)
	if c := p.ProposeShrink(110, limits, now.Add(limits.ReplicaLagTimeMax)); c != nil {
		t.Fatalf("%+v", c)
	}
}

func TestProposedMemberCountsLikeAnInSyncOne(t *testing.T) {
	p := newLeader(t, threeReplicas(1), 100)
	fetch(p, 2, 100, 100, start)
	if p.WaitsFor(2, start) || p.WaitsFor(9, start) || !p.AwaitsFetchFrom(2) || p.AwaitsFetchFrom(1) {
		t.Error("a follower outside the ISR is treated as a member")
	}
	if err := p.CheckEnoughReplicasAfterAppend(2); !errors.Is(err, kerr.NotEnoughReplicasAfterAppend) {
		t.Errorf("with one in-sync replica: %v", err)
	}
	if p.ProposeExpand(2, 100, limits) == nil {
		t.Fatal("a follower at the start of the epoch does not join")
	}
	if !p.WaitsFor(2, start) || p.AwaitsFetchFrom(2) || p.CheckEnoughReplicasAfterAppend(2) != nil {
		t.Error("the proposed member does not count")
	}
}

func TestSpareReplicaDoesNotRaiseTheMinimumISR(t *testing.T) {
	r := threeReplicas(1, 2)
	r.Spare = 1
	if err := newLeader(t, r, 0).CheckEnoughReplicas(3); err != nil {
		t.Fatal(err)
	}
}

func TestHighWatermarkWaitsBrieflyForAFollowerThatCanJoin(t *testing.T) {
	for _, c := range []struct {
		name                    string
		id                      kafka.NodeID
		offsets                 []kafka.Offset // The log ends at 10 at the first fetch, and grows by 10 after each.
		roundTrip, want         time.Duration
		isIneligible, isPending bool
	}{
		{name: "one fetch behind", id: 3, offsets: []kafka.Offset{0, 10, 20}, roundTrip: 7, want: 14 + joinSlack},
		{name: "instant", id: 3, offsets: []kafka.Offset{0, 10, 20}, want: joinSlack},
		{name: "slow", id: 3, offsets: []kafka.Offset{0, 10, 20}, roundTrip: time.Minute, want: 15 * time.Second},
		{name: "one round trip", id: 3, offsets: []kafka.Offset{0, 10}},
		{name: "behind before", id: 3, offsets: []kafka.Offset{0, 9, 20}},
		{name: "behind now", id: 3, offsets: []kafka.Offset{0, 10, 19}},
		{name: "ineligible", id: 3, offsets: []kafka.Offset{0, 10, 20}, isIneligible: true},
		{name: "pending change", id: 3, offsets: []kafka.Offset{0, 10, 20}, isPending: true},
		{name: "in sync", id: 2, offsets: []kafka.Offset{0, 10, 20}},
		{name: "no replica", id: 9},
	} {
		p := newLeader(t, threeReplicas(1, 2), 0)
		now := start
		for i, offset := range c.offsets {
			now = now.Add(c.roundTrip)
			fetch(p, c.id, offset, kafka.Offset(10*i+10), now)
		}
		l := limits
		l.Eligible = func(kafka.NodeID, kafka.BrokerEpoch) bool { return !c.isIneligible }
		if c.isPending {
			p.ProposeShrink(30, l, now.Add(time.Hour))
		}
		if got := p.BeginJoin(c.id, l, now); got != c.want {
			t.Errorf("%s: the wait is %v, want %v", c.name, got, c.want)
		}
		if p.WaitsFor(3, now) != (c.want > 0) || p.WaitsFor(3, now.Add(c.want)) {
			t.Errorf("%s: the high watermark does not wait for %v", c.name, c.want)
		}
	}
}

func TestLeaderIsSettledIfItsISRHasAllRecords(t *testing.T) {
	r := threeReplicas(1, 2)
	p := newLeader(t, r, 100)
	fetch(p, 2, 100, 100, start)
	if !p.IsSettled(100, limits) || p.IsSettled(101, limits) {
		t.Error("IsSettled does not follow the in-sync follower")
	}
	fetch(p, 3, 100, 100, start)
	if p.ProposeExpand(3, 100, limits) == nil || p.IsSettled(100, limits) {
		t.Error("the leader is settled during a change")
	}
	r.PartitionEpoch++
	r.Recovering = true
	p.Update(r, 100, start)
	if p.IsSettled(100, limits) {
		t.Error("a recovering leader is settled")
	}
	if p.IsSoleLeader() || p.Follows(r.LeaderEpoch) {
		t.Error("the leader of three replicas is alone, or follows")
	}
	r.Leader = 2
	r.LeaderEpoch++
	p.Update(r, 100, start)
	if !p.IsSettled(101, limits) || !p.Follows(r.LeaderEpoch) || p.Follows(r.LeaderEpoch-1) {
		t.Error("the replica is not a settled follower of exactly the new epoch")
	}
}

func TestReadReplicaIsNearInSyncAndHasTheOffset(t *testing.T) {
	r := threeReplicas(1, 2, 3, 4, 5)
	r.Replicas = []kafka.NodeID{1, 2, 3, 4, 5, 6}
	p := newLeader(t, r, 100)
	for id, log := range map[kafka.NodeID][2]kafka.Offset{
		2: {10, 50}, 3: {20, 60}, 4: {15, 55}, 5: {0, 100}, 6: {0, 100},
	} {
		p.RecordFollowerFetch(Fetch{Replica: id, LeaderEpoch: 5, LogStartOffset: log[0], Offset: log[1]}, 100, start)
	}
	isNear := func(id kafka.NodeID) bool { return id != 5 }
	for offset, want := range map[kafka.Offset]kafka.NodeID{9: 0, 10: 2, 15: 4, 20: 3, 60: 3, 61: 0} {
		if got, ok := p.ReadReplica(offset, isNear); got != want || ok != (want != 0) {
			t.Errorf("offset %d: got %d %v, want %d", offset, got, ok, want)
		}
	}
}

func TestOnlyARecoveringLeaderIsHeldAndOnlyForOneEpoch(t *testing.T) {
	r := threeReplicas(1)
	p := newLeader(t, r, 100)
	check := func(step string, isHeld bool, epochStart kafka.Offset) {
		t.Helper()
		if p.IsHeld() != isHeld || (p.CheckLeader() != nil) != isHeld || p.EpochStart() != epochStart {
			t.Fatalf("%s: held %v from offset %d: %v", step, p.IsHeld(), p.EpochStart(), p.CheckLeader())
		}
	}
	p.Hold()
	p.Release(r.LeaderEpoch, 110)
	check("without recovery", false, 100)
	r.Recovering = true
	r.PartitionEpoch++
	p.Update(r, 100, start)
	check("before Hold", false, 100)
	p.Hold()
	r.PartitionEpoch++
	p.Update(r, 100, start)
	p.Release(r.LeaderEpoch-1, 110)
	check("in the same epoch", true, 100)
	p.Release(r.LeaderEpoch, 120)
	check("after Release", false, 120)
	p.Hold()
	r.LeaderEpoch++
	p.Update(r, 130, start)
	check("in the next epoch", false, 130)
}
