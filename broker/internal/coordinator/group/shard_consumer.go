package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/consumer"
)

// consumerHeartbeat handles ConsumerGroupHeartbeat. If the member's regular expression has not been matched against the
// topic names yet, it returns a Query that the caller must run in the background. consumerHeartbeat must be called
// inside Shard.decide, which collects the written records.
func (s *Shard) consumerHeartbeat(
	now time.Time, h consumer.Heartbeat, resp *kmsg.ConsumerGroupHeartbeatResponse,
) (*consumer.Query, error) {
	old, upgrade := s.groups[h.Group].(classicGroup)
	upgrade = upgrade && h.MemberEpoch == common.JoinEpoch && !old.isEmpty()
	if upgrade {
		s.write(old.tombstones()...)
	}
	g, err := findOrCreate[*consumer.Group](s, consumer.Kind, h.Group, h.MemberEpoch)
	if err == nil && upgrade {
		err = g.Upgrade(now, old.Roster())
	}
	if err == nil {
		err = g.Heartbeat(now, h, resp)
	}
	if err != nil {
		return nil, err
	}
	if upgrade {
		s.log.Info("Upgrading a classic group to a consumer group", "group", h.Group, "members", old.Size())
		old.Release(kerr.RebalanceInProgress)
		s.onComplete(func(now time.Time, _ error) {
			if s.has(old.Group) {
				old.Resume(now)
			}
		})
	}
	return g.Query(now, h.MemberID), nil
}

// storeResolvedRegex stores the topics that a regular expression matched.
func (s *Shard) storeResolvedRegex(now time.Time, q *consumer.Query) (result, error) {
	return s.decide(func() error {
		if g := consumerGroup(s, q.Group); g != nil {
			g.StoreResolved(now, q)
		}
		return nil
	})
}

// downgrade implements common.Env.Downgrade.
func (s *Shard) downgrade(now time.Time, id string, roster classic.Roster) (protocol string) {
	s.log.Info("Downgrading a consumer group to a classic group", "group", id, "members", len(roster.Members))
	g, value := classic.FromRoster(now, id, roster, s.env)
	s.write(append(s.groups[id].tombstones(), Metadata{Group: id, Value: value, live: g})...)
	s.onComplete(func(_ time.Time, err error) { s.releaseIfRolledBack(g, err) })
	return g.Roster().Protocol
}

// consumerGroup returns the consumer group with the given ID, or nil.
func consumerGroup(s *Shard, id string) *consumer.Group {
	g, _ := s.groups[id].(modernGroup)
	c, _ := g.Group.(*consumer.Group)
	return c
}

// decideAndReply runs f, which handles a classic-protocol request, as one atomic operation. It passes f's response to
// reply once f's records are committed.
func decideAndReply[Resp any](s *Shard, reply func(Resp), f func() (Resp, error)) (result, error) {
	return s.decide(func() error {
		resp, err := f()
		s.onComplete(func(_ time.Time, err error) {
			if err == nil {
				reply(resp)
			}
		})
		return err
	})
}
