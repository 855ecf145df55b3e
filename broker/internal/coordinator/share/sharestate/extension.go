package sharestate

import (
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka/extension"
)

// MergedCount is the delivery count with which a group that has a back-off stores all complete records, as Archived. It
// takes precedence over every real count, so the records between two unfinished ones always form a single Batch.
const MergedCount = math.MaxInt16

// Totals counts the expired records and the dead letters of a share partition since its state was initialized.
type Totals struct {
	// Expired counts the records that were skipped because of their age or their expires-at header.
	Expired int64
	// DeadLetters counts the records that have left the state Archiving.
	DeadLetters int64
}

func (t *Totals) code(c *flex.Codec) {
	c.Int64(&t.Expired)
	c.Int64(&t.DeadLetters)
	c.Tags()
}

// Retrying returns the number of records whose back-off ends after now.
func (s State) Retrying(now time.Time) (n int64) {
	for _, b := range s.StateBatches {
		if b.RetryAtMs > now.UnixMilli() {
			n += b.Len()
		}
	}
	return n
}

// HasExtension reports whether the state holds anything that Apache Kafka would not have written (ADR 27).
func (s State) HasExtension() bool {
	return s.Totals != Totals{} || slices.ContainsFunc(s.StateBatches, func(b Batch) bool {
		return b.RetryAtMs != 0 || b.Expired || b.DeliveryCount == MergedCount
	})
}

// CodeExtension encodes or decodes the totals and the batches.
func (s *State) CodeExtension(c *flex.Codec) {
	s.Totals.code(c)
	codeBatches(c, &s.StateBatches)
}

// Tags returns the tagged fields for the state's partition in a request or response. They hold the totals and all
// batches, and are empty unless HasExtension is true.
func (s State) Tags() (tags kmsg.Tags) {
	if s.HasExtension() {
		c := flex.Encoder(nil)
		s.CodeExtension(&c)
		tags.Set(extension.ShareStateTag, c.Buffer())
	}
	return tags
}

// WithTags returns the state with the totals and batches from a result of Tags. It ignores a malformed field.
func (s State) WithTags(tags *kmsg.Tags) State {
	tags.Each(func(tag uint32, payload []byte) {
		if tag != extension.ShareStateTag {
			return
		}
		var decoded State
		c := flex.Decoder(payload)
		decoded.CodeExtension(&c)
		if c.Err() == nil {
			s.Totals = decoded.Totals
			s.StateBatches = decoded.StateBatches
		}
	})
	return s
}
