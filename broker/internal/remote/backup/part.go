package backup

import (
	"cmp"
	"fmt"
	"slices"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// part is what one broker contributes to a restore point. It has the encoding of Kafka's flexible messages.
type part struct {
	partitions []tiering.CutPartition
	groups     []group.Saved
	// schemas holds the partitions of _schemas, which is not tiered.
	schemas []copiedPartition
	// prepared lists the open transactions with two-phase commit that the broker coordinated at the cut.
	prepared []preparedTxn
}

// preparedTxn identifies a transaction with two-phase commit.
type preparedTxn struct {
	id string
	txnstate.Producer
}

// String returns the transactional ID and the prepared state.
func (t preparedTxn) String() string { return fmt.Sprintf("%q (%d:%d)", t.id, t.ID, t.Epoch) }

// copiedPartition holds all records of a partition, without their offsets.
type copiedPartition struct {
	partition int32
	records   []copiedRecord
	// end is the log end offset, at which the journal continues. It is 0 in the points of older versions.
	end kafka.Offset
}

type copiedRecord struct {
	timestampMs int64
	key, value  []byte
	headers     []record.Header
}

func (p *part) encode() []byte {
	c := flex.Encoder(nil)
	p.code(&c)
	return c.Buffer()
}

func decodePart(data []byte) (p part, _ error) {
	c := flex.Decoder(data)
	p.code(&c)
	if c.Err() == nil && len(c.Buffer()) > 0 {
		return p, fmt.Errorf("%d bytes follow the end", len(c.Buffer()))
	}
	return p, c.Err()
}

// code encodes or decodes the part. The numbers are the smallest sizes of the array elements.
func (p *part) code(c *flex.Codec) {
	flex.Array(c, &p.partitions, 43, func(cut *tiering.CutPartition) { codePartition(c, cut) })
	flex.Array(c, &p.groups, 4, func(g *group.Saved) { codeGroup(c, g) })
	flex.Array(c, &p.schemas, 6, func(copied *copiedPartition) {
		c.Int32(&copied.partition)
		flex.Array(c, &copied.records, 11, func(r *copiedRecord) { r.code(c) })
		c.Tags(flex.Tagged(0, copied.end != 0, func() { c.Int64((*int64)(&copied.end)) }))
	})
	c.Tags(flex.Tagged(0, len(p.prepared) > 0, func() {
		flex.Array(c, &p.prepared, 11, func(t *preparedTxn) {
			c.String(&t.id)
			c.Int64((*int64)(&t.ID))
			c.Int16((*int16)(&t.Epoch))
		})
	}))
}

func codePartition(c *flex.Codec, p *tiering.CutPartition) {
	c.String(&p.Topic)
	c.UUID(&p.TopicID)
	c.Int32(&p.Partition.Partition)
	c.Int32((*int32)(&p.LeaderEpoch))
	c.Int64((*int64)(&p.LogStart))
	c.Int64((*int64)(&p.End))
	flex.Array(c, &p.Segments, 60, func(segment **remotemeta.Segment) {
		if !c.Decoding() {
			c.Bytes(new(remotemeta.Record{Partition: p.Partition, Segment: **segment}.AppendTo(nil)))
			return
		}
		var value []byte
		c.Bytes(&value)
		r, _, err := remotemeta.Decode(value)
		if err == nil && (r.Update || r.Partition != p.Partition) {
			err = fmt.Errorf("a record of %v does not describe one of its segments", p.Partition)
		}
		if err != nil {
			c.Fail(err)
		}
		*segment = new(r.Segment)
	})
	c.Tags()
}

func codeGroup(c *flex.Codec, g *group.Saved) {
	c.String(&g.Group)
	c.Bool(&g.IsShare)
	flex.Array(c, &g.Offsets, 33, func(o *group.SavedOffset) {
		c.UUID(&o.TopicID)
		c.Int32(&o.Partition)
		c.Int64((*int64)(&o.Offset))
		c.Int32((*int32)(&o.LeaderEpoch))
		c.String(&o.Metadata)
	})
	hasStates := slices.ContainsFunc(g.Offsets, func(o group.SavedOffset) bool { return o.ShareState != nil })
	c.Tags(flex.Tagged(0, hasStates, func() {
		for i := range g.Offsets {
			state := cmp.Or(g.Offsets[i].ShareState, &sharestate.State{})
			state.CodeExtension(c)
			if c.Decoding() && state.HasExtension() {
				g.Offsets[i].ShareState = state
			}
		}
	}))
}

func (r *copiedRecord) code(c *flex.Codec) {
	c.Int64(&r.timestampMs)
	codeNullableBytes(c, &r.key)
	codeNullableBytes(c, &r.value)
	flex.Array(c, &r.headers, 2, func(h *record.Header) {
		c.String(&h.Key)
		codeNullableBytes(c, &h.Value)
	})
}

func codeNullableBytes(c *flex.Codec, b *[]byte) {
	present := *b != nil
	c.Bool(&present)
	if present {
		c.Bytes(b)
	}
}
