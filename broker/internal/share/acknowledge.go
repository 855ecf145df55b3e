package share

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/share/sharepartition"
	"moldau.dev/moldau/internal/kafka"
)

// receipt is what became of the acknowledgements for one partition.
type receipt struct {
	name kafka.TopicPartition
	err  error
	// They count when that version of that core is saved; p is nil if there is nothing to wait for.
	p       *partition
	core    *sharepartition.Partition
	version sharepartition.Version
}

func (s *Service) acknowledge(ctx context.Context, req *Request, resp *Response) {
	named := joined(req.Named)
	receipts := make([]receipt, len(named))
	for i, n := range named {
		r := &receipts[i]
		if r.name, r.err = s.readable(req, n.Partition); r.err == nil && len(n.Acknowledgements) > 0 {
			r.err = s.apply(req, n, r)
		}
	}
	begun := time.Now()
	ctx, cancel := context.WithTimeout(ctx, s.opts.Config().ShareCoordinatorWriteTimeout)
	defer cancel()
	for i, r := range receipts {
		if r.p != nil {
			r.err = r.await(ctx)
		}
		resp.of(named[i].Partition, r.name).AcknowledgeErr = r.err
		stats := s.opts.Replicas.StatsFor(r.name.Topic)
		if stats.ShareAcknowledgements.Add(1); r.err != nil {
			stats.FailedShareAcknowledgements.Add(1)
		}
	}
	resp.Waited += time.Since(begun)
}

// joined names each partition once: it gets one answer, and each naming costs a walk through all
// that is in flight.
func joined(all []Named) (once []Named) {
	index := map[Partition]int{}
	for _, n := range all {
		if i, ok := index[n.Partition]; ok {
			once[i].Acknowledgements = append(once[i].Acknowledgements, n.Acknowledgements...)
		} else {
			index[n.Partition], once = len(once), append(once, n)
		}
	}
	return once
}

func (s *Service) apply(req *Request, n Named, r *receipt) error {
	highest := sharepartition.Reject
	if req.Renews {
		highest = sharepartition.Renew
	}
	if err := sharepartition.Validate(n.Acknowledgements, highest); err != nil {
		return err
	}
	if _, _, err := s.led(n.TopicID, r.name); err != nil {
		return err
	}
	s.mu.Lock()
	p := s.partitions[n.of(req.Group)]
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
	r.p, r.core, r.version = p, p.core, p.core.Version()
	p.offerLocked()
	return nil
}

// await blocks until the acknowledgements are committed. After an error they may still become so.
func (r *receipt) await(ctx context.Context) error {
	for p := r.p; ; {
		ended := context.Cause(p.life) // It may end as soon as all is saved.
		p.mu.Lock()
		saved, reset, progress := r.core.IsSaved(r.version), p.core != r.core, p.progress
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
				"the acknowledgement is not committed in %s yet: the broker goes on trying, but the records may come again", kafka.ShareGroupStateTopic)
		}
		select {
		case <-progress:
		case <-p.life.Done():
		case <-ctx.Done():
		}
	}
}
