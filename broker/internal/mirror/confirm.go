package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// A broker that has lost its controller can go on acting as the leader of a partition that has a new one. It responds
// to every fetch, and has no new records. Its responses therefore prove nothing until the partition's other in-sync
// replicas confirm its leader epoch. A new leader comes from these replicas, and rejects the old epoch (KIP-320).

const (
	// confirmTimeout limits the wait for the replicas.
	confirmTimeout = 2 * time.Second
	// confirmationLifetime is the age at which a confirmation no longer supports a lag.
	confirmationLifetime = 6 * time.Second
	// debuggingReplica is the replica ID with which a follower responds to ListOffsets too.
	debuggingReplica = kafka.NodeID(-2)
)

// confirmLeaders sets the fields isLeader and hasDoubt of the probes that have not failed. The evidence is from after
// the start of the call, so it also supports all earlier responses of the leaders.
func (s *source) confirmLeaders(ctx context.Context, probes []*probe) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	at, probes := time.Now(), selectProbes(probes, nil)
	byWitness, byProbe := map[kafka.NodeID][]*probe{}, map[*probe][]*probe{}
	for _, p := range probes {
		for _, id := range p.isr {
			if id != p.route.leader && p.route.epoch >= 0 {
				question := &probe{tp: p.tp, route: p.route}
				byWitness[id] = append(byWitness[id], question)
				byProbe[p] = append(byProbe[p], question)
			}
		}
	}
	var all sync.WaitGroup
	for id, questions := range byWitness {
		all.Go(func() {
			leader{client: s.lookups, id: id}.lookUpOffsets(ctx, questions, debuggingReplica,
				func(*probe) int64 { return replica.EarliestTimestamp },
				func(*probe, kafka.Offset) bool { return true })
		})
	}
	all.Wait()
	for _, p := range probes {
		var responses []error
		for _, question := range byProbe[p] {
			responses = append(responses, question.err)
			p.hasDoubt = p.hasDoubt || question.err != nil
		}
		p.isLeader = countVotes(at, responses)
	}
}

// countVotes returns whether a leader is the current one. responses holds the error of each other in-sync replica. A
// majority that includes the leader is enough, because the remaining replicas cannot commit a record unless
// min.insync.replicas is too low to survive their loss. If one of them has responded, it decides nevertheless.
func countVotes(at time.Time, responses []error) verdict.Verdict {
	votes := 1
	var failure error
	for _, err := range responses {
		switch {
		case errors.Is(err, kerr.FencedLeaderEpoch):
			return verdict.Disprove(at, "the partition has a new leader in the source")
		case err == nil, errors.Is(err, kerr.UnknownLeaderEpoch), errors.Is(err, kerr.NotLeaderForPartition):
			votes++ // Other products than Kafka may not let a follower respond.
		default:
			failure = err
		}
	}
	if 2*votes > len(responses)+1 {
		return verdict.Prove(at)
	}
	return verdict.Unknownf("the source's replicas have not confirmed their leader: %v", failure)
}

// requireLeaders fails the probes whose leaders are not confirmed.
func (s *source) requireLeaders(ctx context.Context, probes []*probe) {
	s.confirmLeaders(ctx, probes)
	for _, p := range selectProbes(probes, nil) {
		if !p.isLeader.IsProven() {
			p.err = errors.New(p.isLeader.Reason)
		}
	}
}

// errUnconfirmedCoordinator is retriable, so it delays a promotion.
var errUnconfirmedCoordinator = fmt.Errorf("the source's other brokers have not confirmed the group's coordinator: %w",
	kerr.NotCoordinator)

// requireCoordinators sets the error of the groups whose offsets may come from a former coordinator. A broker that has
// lost its controller goes on reporting the offsets that it had. The controller has fenced it by the time that its
// groups move, so the other brokers no longer list it. The function asks up to maxWitnesses brokers. More than half of
// them must respond, and each response must list the coordinator.
func (s *source) requireCoordinators(ctx context.Context, groups map[string]client.Progress) {
	if len(groups) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	witnesses := s.client.DiscoveredBrokers()
	witnesses = witnesses[:min(len(witnesses), maxWitnesses)]
	responses := make([]*kmsg.MetadataResponse, len(witnesses))
	var all sync.WaitGroup
	for i, witness := range witnesses {
		all.Go(func() {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all topics.
			if resp, err := req.RequestWith(ctx, witness); err == nil {
				responses[i] = resp
			}
		})
	}
	all.Wait()
	responses = slices.DeleteFunc(responses, func(resp *kmsg.MetadataResponse) bool { return resp == nil })
	votes := map[int32]int{}
	for _, resp := range responses {
		for _, b := range resp.Brokers {
			votes[b.NodeID]++
		}
	}
	for name, g := range groups {
		isConfirmed := votes[g.Coordinator] >= len(responses) && 2*len(responses) > len(witnesses)
		if g.Err == nil && !isConfirmed {
			groups[name] = client.Progress{Err: errUnconfirmedCoordinator}
		}
	}
}
