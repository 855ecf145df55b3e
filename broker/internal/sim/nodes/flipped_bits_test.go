//go:build synctests

package nodes

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// TestFlippedBitsAreRepaired also shows that the fault finds segments to damage.
func TestFlippedBitsAreRepaired(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rng, c := sim.NewRNG(seeds.First), startCluster(t, layout{roles: "xxx", logDirs: 1, latency: time.Millisecond})
		f := fault{"flipped bit", losesData, (*injection).flippedBit}
		want := totals.flippedBits.Load() + 20
		c.runUnderLoad(rng, workloads, func() {
			for totals.flippedBits.Load() < want {
				c.inject(rng, f, c.randomVictim(rng), time.Second)
				time.Sleep(rng.UpTo(time.Second))
				c.must(nil)
			}
		})
	})
}

// flippedBit damages a segment of the target node, and waits until it has been repaired.
func (s *injection) flippedBit() {
	for !s.flipBit() && pause(s.active, 50*time.Millisecond) {
	}
}

// flipBit picks a segment, and returns false unless it has only committed records that another replica has too.
//
// The scrub follows at once, because clients are not protected from damage that has not been found yet.
func (s *injection) flipBit() bool {
	parts, serves := s.victim.components()
	if !serves || parts.Scrubber == nil {
		return false
	}
	tp := kafka.TopicPartition{Topic: sim.Pick(s.RNG, keptTopic, trimmedTopic, balancesTopic,
		kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic)}
	tp.Topic = s.preferDelayTopics(tp.Topic)
	l, ok := parts.Logs.Log(tp)
	if p := s.image().Partition(tp); !ok || p == nil || len(p.ISR) < 2 {
		return false
	}
	segment := sim.Pick(s.RNG, l.Segments()...)
	_, disk := s.victim.current()
	content, err := vfs.ReadFile(disk, segment.Path)
	if err != nil || len(content) == 0 || segment.NextOffset > l.HighWatermark() {
		return false
	}
	position := s.IntN(len(content))
	content[position] ^= 1 << s.IntN(8)
	f, err := disk.OpenFile(segment.Path, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	_, err = f.WriteAt(content[position:position+1], int64(position))
	s.check(errors.Join(err, f.Close()))
	s.logEvent("flipped a bit at byte %d of %s on %v", position, segment.Path, s.victim)
	totals.flippedBits.Add(1)
	if l.Recheck(s.ctx, segment.BaseOffset) == nil && !l.AwaitsRepair() && l.Config().Cleanup.Compact {
		// The checksum does not cover the base offset, which may have moved within a gap.
		s.logEvent("the flipped bit was not found")
		return true
	}
	parts.Scrubber.Start([]string{tp.Topic})
	s.await(func(*cluster) error {
		if now, err := vfs.ReadFile(disk, segment.Path); err == nil && bytes.HasPrefix(now, content) {
			return fmt.Errorf("%s on %v is not repaired: %+v", segment.Path, s.victim, parts.Scrubber.Status().Damaged)
		}
		return nil
	})
	return true
}
