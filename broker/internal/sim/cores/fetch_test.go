package cores

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/internal/kafka"
)

// link is a follower's connection to one leader.
type link struct {
	leader   kafka.NodeID
	core     *fetcher.Fetcher
	inFlight bool
}

// session is the leader's side of a follower's fetch session.
type session struct {
	id, epoch int32
	wanted    map[int]*fetcher.Partition
}

type fetchResponse struct {
	// sessionID is fetchsession.NoSession if the leader does not know the requested session.
	sessionID  int32
	partitions []fetchedPartition
}

type fetchedPartition struct {
	key            fetcher.Key
	err            error
	entries        []entry
	highWatermark  kafka.Offset
	diverging      bool
	divergingEpoch kafka.LeaderEpoch
	divergingEnd   kafka.Offset
}

// linkTo returns the link to a leader, and creates it if necessary.
func (b *broker) linkTo(leader kafka.NodeID) *link {
	i, found := slices.BinarySearchFunc(b.links, leader, func(l *link, id kafka.NodeID) int {
		return cmp.Compare(l.leader, id)
	})
	if !found {
		b.links = slices.Insert(b.links, i, &link{leader: leader, core: fetcher.New(time.Second)})
	}
	return b.links[i]
}

func (b *broker) fetch(l *link) {
	leader := b.simulation.brokers[l.leader-1]
	if l.inFlight {
		return
	}
	req, ok := l.core.Next(b.now())
	l.inFlight = ok
	if !ok {
		return
	}
	call(b.process, leader.process, func(respond func(*fetchResponse)) { respond(leader.serve(b, req)) },
		func(resp *fetchResponse) {
			l.inFlight = false
			switch {
			case resp == nil:
				l.core.RequestLost()
			case resp.sessionID == fetchsession.NoSession:
				l.core.RequestRejected(b.now())
			default:
				l.core.RequestSucceeded(resp.sessionID)
				for i := range resp.partitions {
					b.handleFetched(l.core, &resp.partitions[i])
				}
			}
		})
}

func (b *broker) handleFetched(f *fetcher.Fetcher, got *fetchedPartition) {
	i := int(got.key.Partition)
	l := b.logs[i]
	step, requested := f.HandlePartition(got.key, got.err, got.diverging, b.now())
	switch step {
	case fetcher.Append:
		l.append(got.entries...)
		if len(got.entries) > 0 {
			b.simulation.check(l.checkEpochs())
		}
		l.highWatermark = max(l.highWatermark, min(got.highWatermark, l.end()))
	case fetcher.Truncate:
		end := min(got.divergingEnd, l.end())
		if _, own := l.epochs.EndOffsetFor(got.divergingEpoch, l.end()); own != kafka.UnknownOffset {
			end = min(end, own)
		}
		b.simulation.tracef("%d truncates %v from %d to %d", b.id, b.simulation.partitions[i], l.end(), end)
		l.truncate(end)
		b.simulation.checkElectable(i)
	default:
		return
	}
	f.StepSucceeded(requested, l.state())
}

func (b *broker) serve(follower *broker, req fetcher.Request) *fetchResponse {
	s := b.sessions[follower.id]
	if req.SessionEpoch == fetchsession.InitialEpoch {
		s = &session{id: b.simulation.Int32() | 1, wanted: map[int]*fetcher.Partition{}}
		b.sessions[follower.id] = s
	} else if s == nil || req.SessionID != s.id || req.SessionEpoch != s.epoch {
		return &fetchResponse{sessionID: fetchsession.NoSession}
	}
	s.epoch = fetchsession.NextEpoch(s.epoch)
	for i, p := range req.Partitions {
		s.wanted[int(p.Partition)] = &req.Partitions[i]
	}
	for _, key := range req.Forgotten {
		delete(s.wanted, int(key.Partition))
	}
	respond := &fetchResponse{sessionID: s.id}
	for _, i := range follower.tracked() {
		if wanted := s.wanted[i]; wanted != nil {
			respond.partitions = append(respond.partitions, b.read(follower, wanted))
		}
	}
	return respond
}

func (b *broker) read(follower *broker, sm *fetcher.Partition) fetchedPartition {
	r, known := b.replicas[int(sm.Partition)], b.image.Broker(follower.id)
	if r == nil || known != nil && known.Epoch > follower.epoch {
		return fetchedPartition{key: sm.Key, err: kerr.NotLeaderForPartition}
	}
	err := cmp.Or(r.core.CheckEpoch(sm.LeaderEpoch), r.core.CheckLeader(),
		r.core.CheckFollower(follower.id, sm.LeaderEpoch))
	if err != nil {
		return fetchedPartition{key: sm.Key, err: err}
	}
	if epoch, end := r.epochs.EndOffsetFor(sm.LastFetchedEpoch, r.end()); sm.LogEndOffset > 0 &&
		(epoch < sm.LastFetchedEpoch || end < sm.LogEndOffset) {
		return fetchedPartition{key: sm.Key, diverging: true, divergingEpoch: epoch, divergingEnd: end}
	}
	r.fetched[follower.id] = sm.LogEndOffset
	r.core.RecordFollowerFetch(partition.Fetch{
		Replica: follower.id, BrokerEpoch: follower.epoch, LeaderEpoch: sm.LeaderEpoch, Offset: sm.LogEndOffset,
		Idle: sm.LogEndOffset == r.end(),
	}, r.end(), b.now())
	if r.core.ProposeExpand(follower.id, r.highWatermark, r.limits) != nil {
		r.alterPartition()
	}
	r.core.BeginJoin(follower.id, r.limits, b.now())
	r.advanceHighWatermark()
	end := min(r.end(), sm.LogEndOffset+1+kafka.Offset(b.simulation.IntN(30)))
	return fetchedPartition{key: sm.Key, entries: r.entries[sm.LogEndOffset:end], highWatermark: r.highWatermark}
}
