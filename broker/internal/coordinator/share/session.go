package share

import (
	"context"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// A client sends InitialEpoch as the session epoch to open a share session, and FinalEpoch to close it.
const (
	InitialEpoch = 0
	FinalEpoch   = -1
)

// Member identifies a share session by group ID and member ID.
type Member struct{ Group, ID string }

// session tracks the partitions that a member reads from this broker. Service.mu guards it.
type session struct {
	Member
	epoch int32
	// fetchCount counts the session's fetches, and selects the partition that the next fetch reads first. The session
	// epoch would skip partitions, because ShareAcknowledge requests also increment it.
	fetchCount int
	// entries lists the session's partitions. The slice is never modified in place, so a fetch can use it without
	// holding Service.mu.
	entries []*entry
	byName  map[Partition]*entry
	// ended is closed when the session ends. unwatch stops the session from being closed with its connection.
	ended   chan struct{}
	unwatch func() bool
}

// entry is the state of one partition in a share session.
type entry struct {
	Partition
	partitionRef
	// mayOmit is set if the last response reported no error for the partition. Later responses may then omit it.
	mayOmit bool
}

// maxUnknownPartitions limits the size of a share session. The maximum size is the number of partitions in the cluster
// metadata plus maxUnknownPartitions.
const maxUnknownPartitions = 1000

// findOrOpenSession finds or opens the request's session and advances its epoch. ctx is the context of the client's
// connection. A session ends when the connection that opened it closes.
func (s *Service) findOrOpenSession(ctx context.Context, req *Request) (*session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sn := s.sessions[req.Member]
	switch {
	case req.Epoch == InitialEpoch && req.Fetch == nil:
		return nil, kerr.InvalidShareSessionEpoch
	case req.Epoch == InitialEpoch && req.HasAcknowledgements():
		return nil, kerr.InvalidRequest
	case req.Epoch == InitialEpoch:
		if sn != nil {
			// Replace the member's old share session without releasing the records that it has acquired.
			s.removeLocked(sn)
		}
		if limit := s.opts.Config().GroupShareMaxShareSessions; len(s.sessions) >= limit {
			return nil, kafka.Errorf(kerr.ShareSessionLimitReached,
				"the broker has reached its limit of %d share sessions; increase group.share.max.share.sessions", limit)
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
	limit := s.opts.Replicas.Image().NumPartitions() + maxUnknownPartitions
	for _, n := range req.Partitions {
		if sn.byName[n.Partition] != nil {
			continue
		}
		if len(sn.entries) >= limit {
			s.removeLocked(sn)
			return nil, kafka.Errorf(kerr.ShareSessionNotFound, "the share session has more partitions than the "+
				"cluster; open a new session with only existing partitions")
		}
		e := &entry{Partition: n.Partition}
		sn.entries = append(sn.entries, e)
		sn.byName[n.Partition] = e
	}
	sn.forgetLocked(req.Fetch.Forgotten)
	return sn, nil
}

func (s *Service) openLocked(ctx context.Context, m Member) *session {
	sn := &session{Member: m, byName: map[Partition]*entry{}, ended: make(chan struct{})}
	sn.unwatch = context.AfterFunc(ctx, func() {
		if s.closeSession(sn, false) {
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
		sn.entries = slices.DeleteFunc(slices.Clone(sn.entries), func(e *entry) bool {
			return sn.byName[e.Partition] == nil
		})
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

// closeSession ends a session and releases its member's records. It returns false if the session had already ended.
// orderly is true if the member has asked for it.
func (s *Service) closeSession(sn *session, orderly bool) bool {
	s.mu.Lock()
	open := !sn.hasEnded()
	if open {
		s.removeLocked(sn)
	}
	s.mu.Unlock()
	if !open {
		return false
	}
	for _, p := range s.allPartitions() {
		// Release the member's records in all of the group's share partitions, including those that it has removed from
		// its session.
		if p.key.Group == sn.Group {
			p.releaseAll(sn.ID, orderly)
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
	sn.entries = nil
	sn.byName = nil
}
