package replica

import (
	"fmt"
	"math"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestFollowerQuotaPausesOnlyLaggingReplicasOutsideTheISR(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		static, _, err := config.Load(config.Sources{Defaults: config.Defaults()})
		must.OK(t, err)
		settings := map[string]string{"follower.replication.throttled.replicas": "*"}
		all := static.Broker.ResolveTopic(settings).FollowerThrottledReplicas
		fx.configure(events.Topic, func(c *config.Topic) { c.FollowerThrottledReplicas = all })
		fx.m.SetQuotas(config.QuotaSettings{FollowerReplicationThrottledRate: 1})
		leaders := fx.startLeaders()
		fx.create(2, self)
		leaders.nextFetch(0).respondWith(storedBatch(0, 10, 5), 100, nil)
		q := leaders.nextFetch(10)
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{2}})
		q.respondWith(storedBatch(10, 20, 5), 20, nil)
		leaders.nextFetch(20).respondWith(storedBatch(20, 30, 5), 100, nil)
		leaders.expectNoRequest("above its quota")
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{2, self}})
		leaders.nextFetch(30)
	})
}

// adding changes a partition so that the controller is moving it to its last replica.
func adding(p *metadata.PartitionRecord) {
	last := len(p.Replicas) - 1
	p.ISR = p.Replicas[:last]
	p.AddingReplicas = p.Replicas[last:]
	p.MoveReason = metadata.MoveDecommission
}

// exhaust sets the move throttle to 1 MiB/s, and copies more than it permits in the next minute.
func (fx *fixture) exhaust(p *pacer) {
	fx.m.SetMoveThrottle(1 << 20)
	p.record(time.Now(), 100<<20, 100<<20)
}

func TestCatchUpIsFreeAsFarAsTheProducersHaveAppended(t *testing.T) {
	c := &catchUp{pacer: newPacer(nil, 0)}
	expect(t, "free before the first fetch", c.isFree(), false)
	for _, step := range []struct {
		offset, leaderEnd kafka.Offset
		isFree            bool
	}{
		{100, 1000, false},
		{100, 1005, false}, // The size of a chunk is not known yet.
		{110, 1009, false}, // Nine offsets of credit do not cover a chunk of ten.
		{120, 1010, true},
		{120, 1010, true}, // A repeated fetch spends no credit.
		{130, 1010, false},
		{140, 1030, true},
		{150, 1030, true},
		{160, 1030, false},
		{1025, 1034, false},
		{1030, 1034, true}, // The credit covers the rest of the log.
	} {
		c.advance(step.offset, step.leaderEnd)
		expect(t, fmt.Sprintf("free at %+v", step), c.isFree(), step.isFree)
		c.record(time.Now(), 1)
	}
}

func TestMovedReplicaIsPacedAndSyncsBeforeItCanJoinTheISR(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		leaders := fx.startLeaders()
		fx.m.SetMoveThrottle(1 << 20)
		r := fx.createWith(adding, 2, self)
		q := leaders.nextFetch(0)
		expect(t, "the response is small", q.fetch().MaxBytes, minMoveFetchBytes)
		release := fx.holdSyncs()
		defer release()
		q.respondWith(storedBatch(0, 3, 5), 9, nil)
		q = leaders.nextFetch(3)
		fx.exhaust(fx.m.throttles.moveIn)
		q.respondWith(storedBatch(3, 6, 5), 9, nil)
		leaders.expectNoRequest("above the limit")
		fx.m.SetMoveThrottle(math.MaxInt64)
		leaders.nextFetch(6).respondWith(storedBatch(6, 9, 5), 9, nil)
		leaders.expectNoRequest("before the sync")
		release()
		q = leaders.nextFetch(9)
		expect(t, "recovery point", r.Log().RecoveryPoint(), 9)
		fx.exhaust(fx.m.throttles.moveIn)
		q.respondWith(storedBatch(9, 12, 5), 12, nil)
		expect(t, "size limit of a replica that has caught up", leaders.nextFetch(12).fetch().MaxBytes, 8<<20)
	})
}
