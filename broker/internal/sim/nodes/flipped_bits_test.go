//go:build synctests

package nodes

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// flippedBit damages a segment of the target node, and waits until a scrub has repaired it. It damages only committed
// records that another replica has too.
//
// The scrub follows at once, because clients are not protected from damage that has not been found yet.
func (s *injection) flippedBit() {
	parts, serves := s.victim.components()
	if !serves || parts.Scrubber == nil {
		return
	}
	tp := kafka.TopicPartition{Topic: sim.Pick(s.RNG, keptTopic, trimmedTopic, balancesTopic,
		kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic)}
	l, ok := parts.Logs.Log(tp)
	if p := s.image().Partition(tp); !ok || p == nil || len(p.ISR) < 2 {
		return
	}
	segment := sim.Pick(s.RNG, l.Segments()...)
	_, disk := s.victim.current()
	content, err := vfs.ReadFile(disk, segment.Path)
	if err != nil || len(content) == 0 || segment.NextOffset > l.HighWatermark() {
		return
	}
	position := s.IntN(len(content))
	content[position] ^= 1 << s.IntN(8)
	f, err := disk.OpenFile(segment.Path, os.O_RDWR, 0)
	if err != nil {
		return
	}
	_, err = f.WriteAt(content[position:position+1], int64(position))
	s.check(errors.Join(err, f.Close()))
	s.logEvent("flipped a bit at byte %d of %s on %v", position, segment.Path, s.victim)
	if l.Recheck(s.ctx, segment.BaseOffset) == nil && !l.AwaitsRepair() {
		// The records were deleted, or a base offset has moved within a gap of a compacted log.
		s.logEvent("the flipped bit was not found")
	}
	parts.Scrubber.Start([]string{tp.Topic})
	s.await(func(*cluster) error {
		current, _ := parts.Logs.Log(tp)
		now, err := vfs.ReadFile(disk, segment.Path)
		if current == l && l.AwaitsRepair() && err == nil && bytes.HasPrefix(now, content) {
			return fmt.Errorf("%s on %v is not repaired: %+v", segment.Path, s.victim, parts.Scrubber.Status().Damaged)
		}
		return nil
	})
}
