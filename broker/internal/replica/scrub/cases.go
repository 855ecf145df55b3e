package scrub

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

const (
	// recheckInterval is the shortest time between two verifications of a segment that readers have caused. It keeps a
	// client from making the broker read a segment continuously.
	recheckInterval = time.Minute
	// maxRepaired is the number of finished repairs that Status lists.
	maxRepaired = 100
	// maxQuietAttempts is the number of interrupted attempts after which a repair is reported as waiting.
	maxQuietAttempts = 8
)

// A repair that waits for a broker to respond is retried soon, because such an attempt costs almost nothing. Any other
// attempt may copy a whole log.
var (
	brokerBackoff = backoff.Policy{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	repairBackoff = backoff.Policy{Min: 100 * time.Millisecond, Max: 5 * time.Minute}
)

// repairCase is the state of the repair of one segment. It is guarded by Scrubber.mu.
type repairCase struct {
	foundAt time.Time
	outcome
	// attempts counts the failed attempts, and retryAt is the time of the next one.
	attempts int
	retryAt  time.Time
}

// suspect schedules the verification of a segment in which a reader has met corrupt data.
func (s *Scrubber) suspect(l *storage.Log, base kafka.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key := (segmentKey{l, base}); time.Since(s.suspects[key]) >= recheckInterval {
		s.suspects[key] = time.Time{}
		notify(s.wakeRepairs)
	}
}

// damageIn returns the known damage of a segment, unless its log has been deleted, moved or taken offline.
func (s *Scrubber) damageIn(key segmentKey) (storage.DamagedSegment, bool) {
	if current, _ := s.options.Logs.Log(key.log.TopicPartition()); current == key.log && key.log.Offline() == nil {
		for _, d := range key.log.DamagedSegments() {
			if d.BaseOffset == key.base {
				return d, true
			}
		}
	}
	return storage.DamagedSegment{}, false
}

// onVerified schedules an immediate repair if the verification of a segment has found damage.
func (s *Scrubber) onVerified(key segmentKey, err error) {
	if err != nil {
		s.options.Logger.Warn("Cannot verify a segment", "partition", key.log.TopicPartition().String(),
			"baseOffset", int64(key.base), "error", err, "hint", "check the kernel log for errors of the disk")
	}
	// A verification is addressed by offset, so it has read another segment if compaction has merged this one.
	for _, d := range key.log.DamagedSegments() {
		found := segmentKey{key.log, d.BaseOffset}
		s.mu.Lock()
		known := s.cases[found]
		if known == nil || found == key {
			c := &repairCase{foundAt: time.Now(), outcome: repairing}
			if known != nil {
				c.foundAt = known.foundAt
			}
			s.cases[found] = c
			notify(s.wakeRepairs)
		}
		s.mu.Unlock()
		if known == nil {
			s.options.Logger.Error("Found a damaged segment", "partition", key.log.TopicPartition().String(),
				"offsets", scrubtag.FormatOffsets(offsetsOf(d)), "error", d.Err,
				"hint", "the broker tries to repair it; check the disk, and see 'moldau partitions damaged'")
		}
	}
}

// runRepairs verifies the suspects and repairs the damaged segments until ctx is done.
func (s *Scrubber) runRepairs(ctx context.Context) {
	for ctx.Err() == nil {
		if key, ok := s.nextSuspect(); ok {
			s.recheck(ctx, key)
			continue
		}
		key, c, due := s.nextCase()
		if c == nil || due.After(time.Now()) {
			await(ctx, s.wakeRepairs, due)
			continue
		}
		s.saveCheckpoint()
		s.attempt(ctx, key, c)
		s.saveCheckpoint()
	}
}

// nextSuspect returns a suspect that has not been verified, and forgets those that were verified long ago.
func (s *Scrubber) nextSuspect() (segmentKey, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, verified := range s.suspects {
		if verified.IsZero() {
			return key, true
		}
		if time.Since(verified) >= recheckInterval {
			delete(s.suspects, key)
		}
	}
	return segmentKey{}, false
}

func (s *Scrubber) recheck(ctx context.Context, key segmentKey) {
	err := key.log.Recheck(ctx, key.base)
	if ctx.Err() != nil {
		return
	}
	if !errors.Is(err, storage.ErrLogChanged) {
		s.onVerified(key, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspects[key] = time.Now()
	if errors.Is(err, storage.ErrLogChanged) {
		delete(s.suspects, key) // The reader reports the damage again if it still exists.
	}
}

// nextCase returns the repair that is due first, or nil and a zero time if there is none.
func (s *Scrubber) nextCase() (key segmentKey, first *repairCase, due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, c := range s.cases {
		if first == nil || c.retryAt.Before(due) {
			key = k
			first = c
			due = c.retryAt
		}
	}
	return key, first, due
}

// attempt tries to repair a segment once, and records the outcome.
func (s *Scrubber) attempt(ctx context.Context, key segmentKey, c *repairCase) {
	d, ok := s.damageIn(key)
	if !ok {
		s.mu.Lock()
		maps.DeleteFunc(s.cases, func(_ segmentKey, other *repairCase) bool { return other == c })
		s.mu.Unlock()
		return
	}
	result, err := s.repair(ctx, key.log, d)
	if _, more := errors.AsType[*segment.CorruptError](err); more {
		// The segment has further damage, which the next attempt must know.
		err = errors.Join(err, key.log.Recheck(ctx, key.base))
	}
	switch {
	case ctx.Err() != nil:
	case err == nil:
		s.onRepaired(key, c, d, result)
	default:
		key.log.SetUnrepairable(d, result.state == scrubtag.Unrepairable)
		s.onFailed(key, c, d, result, err)
	}
}

func (s *Scrubber) onRepaired(key segmentKey, c *repairCase, d storage.DamagedSegment, result outcome) {
	s.options.Logger.Info("Repaired a damaged segment", "partition", key.log.TopicPartition().String(),
		"offsets", scrubtag.FormatOffsets(offsetsOf(d)), "file", d.Path, "hint", result.hint)
	s.options.OnRepaired(key.log)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.cases, key)
	delete(s.suspects, key)
	c.outcome = result
	s.repaired = append(slices.Delete(s.repaired, 0, max(len(s.repaired)+1-maxRepaired, 0)), describe(key, c, d))
	s.numRepaired++
}

func (s *Scrubber) onFailed(key segmentKey, c *repairCase, d storage.DamagedSegment, result outcome, err error) {
	s.mu.Lock()
	policy := repairBackoff
	if result.awaitsBroker {
		policy = brokerBackoff
	}
	c.retryAt = time.Now().Add(policy.Delay(c.attempts))
	c.attempts++
	if result.state == scrubtag.Repairing && c.attempts >= maxQuietAttempts {
		result = failed(err)
	}
	changed := result.state != c.state && result.state != scrubtag.Repairing
	c.outcome = result
	s.mu.Unlock()
	if changed {
		s.options.Logger.Error("Cannot repair a damaged segment", "partition", key.log.TopicPartition().String(),
			"offsets", scrubtag.FormatOffsets(offsetsOf(d)), "file", d.Path, "state", string(result.state),
			"error", err, "hint", result.hint)
	}
}
