package share

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/internal/kafka"
)

// ackResult is the result of applying the acknowledgements for one partition.
type ackResult struct {
	name kafka.TopicPartition
	err  error
	// The acknowledgements are durable once this version of the share partition's state has been saved. p is nil if
	// there is nothing to wait for.
	p       *partition
	core    *sharepartition.Partition
	version sharepartition.Version
}

func (s *Service) acknowledge(ctx context.Context, req *Request, resp *Response) {
	named := mergeDuplicates(req.Partitions)
	results := make([]ackResult, len(named))
	for i, n := range named {
		r := &results[i]
		r.name, r.err = s.resolveReadable(req, n.Partition)
		if r.err == nil && len(n.Acknowledgements) > 0 {
			r.err = s.apply(req, n, r)
		}
	}
	startTime := time.Now()
	ctx, cancel := context.WithTimeout(ctx, s.opts.Config().ShareCoordinatorWriteTimeout)
	defer cancel()
	for i, r := range results {
		if r.p != nil {
			r.err = r.await(ctx)
		}
		resp.outcomeFor(named[i].Partition, r.name).AcknowledgeErr = r.err
		stats := s.opts.Replicas.StatsFor(r.name.Topic)
		stats.ShareAcknowledgements.Add(1)
		if r.err != nil {
			stats.FailedShareAcknowledgements.Add(1)
		}
	}
	resp.Waited += time.Since(startTime)
}

// mergeDuplicates merges entries for the same partition. The response has one result per partition, and each duplicate
// would cost another pass over all in-flight records.
func mergeDuplicates(all []RequestPartition) (merged []RequestPartition) {
	index := map[Partition]int{}
	for _, n := range all {
		if i, ok := index[n.Partition]; ok {
			merged[i].Acknowledgements = append(merged[i].Acknowledgements, n.Acknowledgements...)
		} else {
			index[n.Partition] = len(merged)
			merged = append(merged, n)
		}
	}
	return merged
}

func (s *Service) apply(req *Request, n RequestPartition, r *ackResult) error {
	highest := sharepartition.Reject
	if req.Renews {
		highest = sharepartition.Renew
	}
	if err := sharepartition.Validate(n.Acknowledgements, highest); err != nil {
		return err
	}
	if _, _, err := s.leaderReplica(n.TopicID, r.name); err != nil {
		return err
	}
	s.mu.Lock()
	p := s.partitions[n.stateKey(req.Group)]
	s.mu.Unlock()
	if p == nil {
		return sharepartition.ErrNotAcquired
	}
	p.lock()
	defer p.unlock()
	if p.core == nil {
		return sharepartition.ErrNotAcquired
	}
	now := time.Now()
	tally, err := p.core.Acknowledge(now, req.ID, n.Acknowledgements)
	if err != nil {
		return err
	}
	for kind, n := range tally {
		s.Stats.Acknowledgements[kind].Add(n)
	}
	p.activity.LastAck = now
	p.activity.Accepted += tally[sharepartition.Accept]
	p.activity.Released += tally[sharepartition.Release]
	p.activity.Rejected += tally[sharepartition.Reject]
	r.p = p
	r.core = p.core
	r.version = p.core.Version()
	p.wakeWaiterLocked()
	return nil
}

// await blocks until the share coordinator has stored the acknowledgements. If it returns an error, they may still be
// stored later.
func (r *ackResult) await(ctx context.Context) error {
	for p := r.p; ; {
		// Read the share partition's stop reason first, and then check whether its state is saved. In the opposite
		// order, a partition that stops right after saving would be reported as an error.
		ended := context.Cause(p.ctx)
		p.mu.Lock()
		saved := r.core.IsSaved(r.version)
		reset := p.core != r.core
		progress := p.progress
		p.mu.Unlock()
		switch {
		case saved:
			return nil
		case reset:
			return sharepartition.ErrNotAcquired
		case ended != nil:
			return ended
		case ctx.Err() != nil:
			return kafka.Errorf(kerr.CoordinatorNotAvailable,
				"the acknowledgement is not yet committed in %s; "+
					"the broker keeps retrying, but the records may be redelivered", kafka.ShareGroupStateTopic)
		}
		select {
		case <-progress:
		case <-p.ctx.Done():
		case <-ctx.Done():
		}
	}
}
