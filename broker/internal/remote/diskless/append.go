package diskless

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// dispatch appends the batches for which this broker is the leader, and queues the others for their leaders.
func (s *Service) dispatch(writes []*Write) {
	var appends replica.Appends
	var finished []*Write
	remote := map[kafka.NodeID][]*Write{}
	for _, w := range writes {
		switch {
		case w.Err != nil:
		case w.leader == s.opts.NodeID:
			w.Appended, w.Err = s.append(&appends, w.Replica, w.args())
		default:
			remote[w.leader] = append(remote[w.leader], w)
			continue
		}
		finished = append(finished, w)
	}
	for leader, writes := range remote {
		s.forward(leader, writes)
	}
	appends.Done()
	s.complete(finished)
}

func (w *Write) args() appendArgs {
	return appendArgs{
		target: targetOf(w.Replica, w.epoch), batch: w.Batch, proof: w.Proof,
		needsAck: w.Acks != replica.AcksNone, hasPredecessor: w.HasPredecessor,
	}
}

// append appends a batch or a reference as the leader.
func (s *Service) append(appends *replica.Appends, r *replica.Replica, args appendArgs) (replica.Appended, error) {
	as, acks := args.proof.Append(record.Client), replica.AcksNone
	as.HasPredecessor = args.hasPredecessor
	if args.needsAck {
		acks = replica.AcksAll
	}
	s.fence.mu.RLock()
	defer s.fence.mu.RUnlock()
	if args.batch.IsReference() && s.fence.refusesLocked(args.batch.Location().Object) {
		return replica.Appended{}, errTooLate
	}
	return appends.AppendValidated(r, args.batch, args.epoch, acks, as)
}

// forward sends writes to their leader. The leader responds without waiting for replication, so that a slow partition
// does not delay the others.
func (s *Service) forward(leader kafka.NodeID, writes []*Write) {
	call := &message{method: methodAppend}
	for _, w := range writes {
		args := w.args()
		if args.proof.Connection.Number != 0 {
			// The leader must not take the connection for one of its own, or for one of another follower.
			args.proof.Connection.Number ^= s.id.Process
		}
		call.appends = append(call.appends, args)
	}
	done := func(resp kmsg.Response, err error) {
		for i, result := range resultsOf(len(writes), leader, resp, err) {
			w := writes[i]
			w.Appended = w.Replica.Forwarded(result.AppendInfo, result.epoch, w.epoch)
			w.Err = result.err
		}
		s.complete(writes)
	}
	if err := s.peers[appendPeer].Send(leader, call.request(), done); err != nil {
		done(nil, err)
	}
}

// resultsOf returns the n results in a leader's response. If the call has failed, all have a retriable error.
func resultsOf(n int, leader kafka.NodeID, resp kmsg.Response, err error) []result {
	reply, err := replyOf(resp, err)
	if err == nil && len(reply.results) == n {
		return reply.results
	}
	code := kerr.RequestTimedOut // The leader may have appended the batches.
	if errors.Is(err, peer.ErrNotDelivered) {
		code = kerr.NotLeaderForPartition
	}
	results := make([]result, n)
	for i := range results {
		results[i].err = kafka.Errorf(code, "This broker cannot reach broker %d, which leads the partition.", leader)
	}
	return results
}

func (s *Service) handleAppends(all []appendArgs) []result {
	var appends replica.Appends
	defer appends.Done()
	results := make([]result, len(all))
	for i, args := range all {
		r, err := s.replicaOf(args.target)
		var a replica.Appended
		if err == nil {
			a, err = s.append(&appends, r, args)
		}
		results[i] = result{AppendInfo: a.AppendInfo, epoch: a.Epoch(), err: err}
	}
	return results
}

// replicaOf returns the replica that this broker leads in the target's epoch.
func (s *Service) replicaOf(t target) (*replica.Replica, error) {
	topic := s.opts.Replicas.Image().TopicByID(t.topicID)
	if topic == nil {
		return nil, kerr.NotLeaderForPartition
	}
	r, err := s.opts.Replicas.Replica(kafka.TopicPartition{Topic: topic.Name, Partition: t.partition})
	if err != nil {
		return nil, err
	}
	if _, epoch, isLeader := r.Leadership(); !isLeader || epoch != t.epoch || r.TopicID() != t.topicID {
		return nil, kerr.NotLeaderForPartition
	}
	return r, nil
}

// Verification asks the leader of a follower's partition to start the verification of a transaction (KIP-890).
type Verification struct {
	Replica *replica.Replica
	producerstate.Verification
	// Guard and Err are the result of replica.Manager.StartVerification on the leader of Epoch.
	Guard producerstate.Guard
	Epoch kafka.LeaderEpoch
	Err   error
}

// StartVerifications sets the results of verifications. The follower then asks the coordinator itself, so that the
// leader does not have to wait for the coordinator before it responds.
func (s *Service) StartVerifications(ctx context.Context, all []*Verification) {
	byLeader := map[kafka.NodeID][]*Verification{}
	for _, v := range all {
		leader, epoch, err := v.Replica.Destination(replica.AcksAll)
		v.Epoch = epoch
		v.Err = err
		if err == nil {
			byLeader[leader] = append(byLeader[leader], v)
		}
	}
	var calls sync.WaitGroup
	for leader, all := range byLeader {
		call := &message{method: methodVerify}
		for _, v := range all {
			call.verifications = append(call.verifications, verifyArgs{targetOf(v.Replica, v.Epoch), v.Verification})
		}
		calls.Go(func() {
			resp, err := s.peers[appendPeer].Do(ctx, leader, call.request())
			for i, result := range resultsOf(len(all), leader, resp, err) {
				all[i].Guard = result.guard
				all[i].Err = result.err
			}
		})
	}
	calls.Wait()
}

func (s *Service) handleVerifications(all []verifyArgs) []result {
	results := make([]result, len(all))
	for i, args := range all {
		r, err := s.replicaOf(args.target)
		if err == nil {
			args.NowMs = time.Now().UnixMilli()
			results[i].guard, err = s.opts.Replicas.StartVerification(r.TopicPartition(), args.Verification)
		}
		results[i].err = err
	}
	return results
}
