package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/classic"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/group/consumer"
)

// consumerHeartbeat handles ConsumerGroupHeartbeat, within decide. It may give a regular expression
// that is to be resolved.
func (s *Shard) consumerHeartbeat(now time.Time, h consumer.Heartbeat, resp *kmsg.ConsumerGroupHeartbeatResponse) (*consumer.Query, error) {
	old, upgrade := s.groups[h.Group].(classicGroup)
	if upgrade = upgrade && h.MemberEpoch == common.JoinEpoch && !old.isEmpty(); upgrade {
		s.write(old.tombstones()...)
	}
	g, err := open[*consumer.Group](s, consumer.Kind, h.Group, h.MemberEpoch)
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
		s.afterwards(func(now time.Time, _ error) {
			if s.has(old.Group) {
				old.Resume(now)
			}
		})
	}
	return g.Query(now, h.MemberID), nil
}

// resolved takes the topics that a regular expression stands for.
func (s *Shard) resolved(now time.Time, q *consumer.Query) (result, error) {
	return s.decide(func() error {
		if g := s.consumers(q.Group); g != nil {
			g.Answer(now, q)
		}
		return nil
	})
}

// downgrade is common.Env's.
func (s *Shard) downgrade(now time.Time, id string, roster classic.Roster) (protocol string) {
	s.log.Info("Downgrading a consumer group to a classic group", "group", id, "members", len(roster.Members))
	g, value := classic.FromRoster(now, id, roster, s.env)
	s.write(append(s.groups[id].tombstones(), Metadata{Group: id, Value: value, live: g})...)
	s.afterwards(func(_ time.Time, err error) { s.takenBack(g, err) })
	return g.Roster().Protocol
}

// consumers returns the consumer group of that id, or nil.
func (s *Shard) consumers(id string) *consumer.Group {
	g, _ := s.groups[id].(modernGroup)
	c, _ := g.Group.(*consumer.Group)
	return c
}

// replying is decide for a request of the classic protocol: reply gets what f gives, once it is committed.
func replying[Resp any](s *Shard, reply func(Resp), f func() (Resp, error)) (result, error) {
	return s.decide(func() error {
		resp, err := f()
		s.afterwards(func(_ time.Time, err error) {
			if err == nil {
				reply(resp)
			}
		})
		return err
	})
}
