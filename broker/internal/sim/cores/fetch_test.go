package cores

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/internal/kafka"
)

// link is a follower's way to one leader.
type link struct {
	core   *fetcher.Fetcher
	asking bool
}

// session is what a leader remembers of a follower's requests.
type session struct {
	id, epoch int32
	wanted    [len(partitions)]*fetcher.Partition
}

type fetchAnswer struct {
	// sessionID is fetchsession.NoSession if the request's is not known.
	sessionID  int32
	partitions []fetched
}

type fetched struct {
	key            fetcher.Key
	refusal        error
	entries        []entry
	highWatermark  kafka.Offset
	diverging      bool
	divergingEpoch kafka.LeaderEpoch
	divergingEnd   kafka.Offset
}

func (b *broker) fetch(leader *broker) {
	l := &b.links[leader.id]
	if l.asking {
		return
	}
	req, ok := l.core.Next(b.now())
	if l.asking = ok; !ok {
		return
	}
	call(b.process, leader.process, func(answer func(*fetchAnswer)) { answer(leader.serve(b, req)) }, func(a *fetchAnswer) {
		switch l.asking = false; {
		case a == nil:
			l.core.Lost()
		case a.sessionID == fetchsession.NoSession:
			l.core.Refused(b.now())
		default:
			l.core.Answered(a.sessionID)
			for i := range a.partitions {
				b.take(l.core, &a.partitions[i])
			}
		}
	})
}

func (b *broker) take(f *fetcher.Fetcher, got *fetched) {
	l := b.logs[got.key.Partition]
	step, asked := f.Answer(got.key, got.refusal, got.diverging, b.now())
	switch step {
	case fetcher.Append:
		l.append(got.entries...)
		if len(got.entries) > 0 {
			b.world.check(l.epochsFit())
		}
		l.highWatermark = max(l.highWatermark, min(got.highWatermark, l.end()))
	case fetcher.Truncate:
		end := min(got.divergingEnd, l.end())
		if _, own := l.epochs.EndOffsetFor(got.divergingEpoch, l.end()); own != kafka.UnknownOffset {
			end = min(end, own)
		}
		b.world.note("%d truncates %v from %d to %d", b.id, partitions[got.key.Partition], l.end(), end)
		l.truncate(end)
		b.world.checkElectable(int(got.key.Partition))
	default:
		return
	}
	f.Advanced(asked, l.state())
}

func (b *broker) serve(follower *broker, req fetcher.Request) *fetchAnswer {
	s := &b.sessions[follower.id]
	if req.SessionEpoch == fetchsession.InitialEpoch {
		*s = session{id: b.world.Int32() | 1}
	} else if req.SessionID != s.id || req.SessionEpoch != s.epoch {
		return &fetchAnswer{sessionID: fetchsession.NoSession}
	}
	s.epoch = fetchsession.NextEpoch(s.epoch)
	for i, p := range req.Partitions {
		s.wanted[p.Partition] = &req.Partitions[i]
	}
	for _, key := range req.Forgotten {
		s.wanted[key.Partition] = nil
	}
	answer := &fetchAnswer{sessionID: s.id}
	for _, wanted := range s.wanted {
		if wanted != nil {
			answer.partitions = append(answer.partitions, b.read(follower, wanted))
		}
	}
	return answer
}

func (b *broker) read(follower *broker, w *fetcher.Partition) fetched {
	r, known := b.replicas[w.Partition], b.image.Broker(follower.id)
	if r == nil || known != nil && known.Epoch > follower.epoch {
		return fetched{key: w.Key, refusal: kerr.NotLeaderForPartition}
	}
	if err := cmp.Or(r.core.CheckEpoch(w.LeaderEpoch), r.core.CheckLeader(), r.core.CheckFollower(follower.id, w.LeaderEpoch)); err != nil {
		return fetched{key: w.Key, refusal: err}
	}
	if epoch, end := r.epochs.EndOffsetFor(w.LastFetchedEpoch, r.end()); w.LogEndOffset > 0 && (epoch < w.LastFetchedEpoch || end < w.LogEndOffset) {
		return fetched{key: w.Key, diverging: true, divergingEpoch: epoch, divergingEnd: end}
	}
	r.fetched[follower.id] = w.LogEndOffset
	r.core.FollowerFetched(partition.Fetch{
		Replica: follower.id, BrokerEpoch: follower.epoch, LeaderEpoch: w.LeaderEpoch, Offset: w.LogEndOffset,
		Rests: w.LogEndOffset == r.end(),
	}, r.end(), b.now())
	if r.core.ProposeExpand(follower.id, r.highWatermark, r.limits) != nil {
		r.alter()
	}
	r.core.BeginJoin(follower.id, r.limits, b.now())
	r.advance()
	end := min(r.end(), w.LogEndOffset+1+kafka.Offset(b.world.IntN(30)))
	return fetched{key: w.Key, entries: r.entries[w.LogEndOffset:end], highWatermark: r.highWatermark}
}
