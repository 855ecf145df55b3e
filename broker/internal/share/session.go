package share

import (
	"context"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// The epochs by which a request opens and closes its session.
const (
	InitialEpoch = 0
	FinalEpoch   = -1
)

// Member names a session.
type Member struct{ Group, ID string }

// session is what a member reads from this broker. Service.mu guards it.
type session struct {
	Member
	epoch int32
	// turn counts its fetches. The epoch will not do: with a ShareAcknowledge after each it is always even.
	turn int
	// entries is only appended to or replaced, so that a fetch can keep it.
	entries []*entry
	byName  map[Partition]*entry
	// ended is closed with it; unwatch makes it independent of its connection.
	ended   chan struct{}
	unwatch func() bool
}

// entry is a partition in a session.
type entry struct {
	Partition
	use
	// quiet says that the member knows that all is well with it.
	quiet bool
}

// maxUnknown is how many more partitions than this broker knows of a session may have.
const maxUnknown = 1000

// begin finds or opens the session of a request, and counts its epoch. A session ends with the
// connection that has opened it, whose context ctx is.
func (s *Service) begin(ctx context.Context, req *Request) (*session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sn := s.sessions[req.Member]
	switch {
	case req.Epoch == InitialEpoch && req.Fetch == nil:
		return nil, kerr.InvalidShareSessionEpoch
	case req.Epoch == InitialEpoch && req.Acknowledges():
		return nil, kerr.InvalidRequest
	case req.Epoch == InitialEpoch:
		if sn != nil {
			s.removeLocked(sn) // The member keeps its records.
		}
		if most := s.opts.Config().GroupShareMaxShareSessions; len(s.sessions) >= most {
			return nil, kafka.Errorf(kerr.ShareSessionLimitReached, "the broker has %d share sessions: raise group.share.max.share.sessions", most)
		}
		sn = s.openLocked(ctx, req.Member)
	case sn == nil:
		return nil, kerr.ShareSessionNotFound
	case req.Epoch == FinalEpoch:
		return sn, nil
	case req.Epoch != sn.epoch:
		return nil, kerr.InvalidShareSessionEpoch
	}
	sn.epoch = sn.epoch%math.MaxInt32 + 1
	if req.Fetch == nil {
		return sn, nil
	}
	most := s.opts.Replicas.Image().NumPartitions() + maxUnknown
	for _, n := range req.Named {
		if sn.byName[n.Partition] != nil {
			continue
		}
		if len(sn.entries) >= most {
			s.removeLocked(sn)
			return nil, kafka.Errorf(kerr.ShareSessionNotFound, "the share session has more partitions than the cluster: open one with those that exist")
		}
		e := &entry{Partition: n.Partition}
		sn.entries, sn.byName[n.Partition] = append(sn.entries, e), e
	}
	sn.forgetLocked(req.Fetch.Forgotten)
	return sn, nil
}

func (s *Service) openLocked(ctx context.Context, m Member) *session {
	sn := &session{Member: m, byName: map[Partition]*entry{}, ended: make(chan struct{})}
	sn.unwatch = context.AfterFunc(ctx, func() {
		if s.close(sn) {
			s.Stats.Evictions.Add(1)
		}
	})
	s.sessions[m] = sn
	return sn
}

func (sn *session) forgetLocked(partitions []Partition) {
	for _, p := range partitions {
		if e := sn.byName[p]; e != nil {
			e.dropLocked()
			delete(sn.byName, p)
		}
	}
	if len(sn.byName) < len(sn.entries) {
		sn.entries = slices.DeleteFunc(slices.Clone(sn.entries), func(e *entry) bool { return sn.byName[e.Partition] == nil })
	}
}

func (sn *session) hasEnded() bool {
	select {
	case <-sn.ended:
		return true
	default:
		return false
	}
}

// close ends a session and releases its member's records; false if it has ended before.
func (s *Service) close(sn *session) bool {
	s.mu.Lock()
	open := !sn.hasEnded()
	if open {
		s.removeLocked(sn)
	}
	s.mu.Unlock()
	if !open {
		return false
	}
	for _, p := range s.all() { // It may hold records of partitions that it has forgotten.
		if p.key.Group == sn.Group {
			p.releaseAll(sn.ID)
		}
	}
	return true
}

func (s *Service) removeLocked(sn *session) {
	delete(s.sessions, sn.Member)
	close(sn.ended)
	sn.unwatch()
	for _, e := range sn.entries {
		e.dropLocked()
	}
	sn.entries, sn.byName = nil, nil
}
