package planner

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/streams/task"
)

// read adds the source node of an input.
func (b *builder) read(in *input) *flow {
	var mask serde.Mask
	if b.options.Mask != nil {
		mask = b.options.Mask(in.Topic)
	}
	decoder, err := format.NewDecoder(in.Source, b.options.Registry, mask)
	if err != nil {
		b.graph.Errorf("%w", err)
	}
	reader := &sourceReader{
		input: in, decoder: decoder, width: b.width, keySlots: slotsOf(in.keyColumns()), warn: b.options.OnError,
		wanted: selectColumns(in.pseudoColumns, func(c *column) bool { return c.slot != noSlot }),
	}
	keys := b.formatCodec(format.KeyOf(in.Source))
	source := task.Source{
		Topic: in.Topic, Decode: reader.decode, IsTable: in.Kind == catalog.Table, IsConfidential: len(mask) > 0,
		Codecs: task.Codecs{Key: keys, Value: b.formatCodec(format.ValueOf(in.Source))},
	}
	if in.TimestampColumn != "" {
		source.Timestamp = reader.timestamp
	}
	if in.IsProcessingLog {
		source.IsConfidential = true
		source.Decode = func(stored *kgo.Record) (key, value any, err error) {
			r, err := b.options.ViewLog(stored)
			if r == nil {
				return nil, nil, markUnavailable(err)
			}
			return reader.decode(r)
		}
	}
	f := &flow{
		node: b.graph.Source(source), label: in.alias, columns: in.usedColumns(), isTable: source.IsTable,
		placement:  b.placementOf(in, keys),
		hasOrigins: !b.definition.IsLegacy() && b.definition.tracksOrigins(in.Source),
	}
	b.explain("Read %s %s from topic %s (partitions: %d)",
		noun(in.Kind), in.Name, in.Topic, b.definition.Partitions[in.Topic])
	if source.IsConfidential {
		b.deadLetters[in.Topic] = withhold
	}
	if in.IsProcessingLog {
		f.node = b.graph.Filter(f.node, func(r task.Record) (bool, error) { return r.Value != nil, nil })
	}
	if len(mask) > 0 {
		f.node = b.graph.Rewrite(f.node, "MaskHeaders", func(r task.Record) (task.Record, bool, error) {
			r.Headers = mask.Headers(r.Headers)
			return r, true, nil
		})
	}
	return f
}

// sourceReader converts the records of an input to keys and rows.
type sourceReader struct {
	*input
	decoder  *format.Decoder
	width    int
	keySlots []int
	// wanted holds the pseudo-columns that have a slot.
	wanted []*column
	warn   func(error)
}

func (s *sourceReader) decode(r *kgo.Record) (key, value any, err error) {
	// The row and the key share one allocation.
	block := make([]any, s.width+len(s.keySlots))
	row, parts := block[:s.width:s.width], block[s.width:]
	meta, err := s.decoder.Decode(r, row[s.columns[0].slot:])
	if err != nil {
		return nil, nil, markUnavailable(err)
	}
	if meta.Warning != "" {
		s.warn(meta.Warning)
	}
	for i, slot := range s.keySlots {
		parts[i] = row[slot]
	}
	if meta.HasKey && (len(parts) > 1 || len(parts) == 1 && parts[0] != nil) {
		key = parts
		if s.Window != nil {
			key = task.Windowed{Key: key, Start: meta.WindowStart, End: meta.WindowEnd}
		}
	}
	if !meta.HasValue {
		return key, nil, nil
	}
	for _, c := range s.wanted {
		row[c.slot] = pseudoValue(c.Name, r, meta)
	}
	return key, row, nil
}

func pseudoValue(name string, r *kgo.Record, meta format.Meta) any {
	switch {
	case name == rowTime:
		return meta.Timestamp
	case name == rowPartition:
		return r.Partition
	case name == rowOffset:
		return r.Offset
	case !meta.HasKey:
		return nil
	case name == windowStart:
		return meta.WindowStart
	}
	return meta.WindowEnd
}

func (s *sourceReader) timestamp(r task.Record) (int64, error) {
	if row, ok := r.Value.([]any); ok {
		return row[s.pseudoColumns[0].slot].(int64), nil
	}
	return r.Timestamp, nil
}

// keyParts returns the columns of a record's key, without any window. The result is nil for a null key.
func keyParts(key any) []any {
	if windowed, ok := key.(task.Windowed); ok {
		key = windowed.Key
	}
	parts, _ := key.([]any)
	return parts
}

// appendKey appends the columns of a record's key, and the bounds of its window if it has one.
func appendKey(dst []any, key any) []any {
	dst = append(dst, keyParts(key)...)
	if windowed, ok := key.(task.Windowed); ok {
		return append(dst, windowed.Start, windowed.End)
	}
	return dst
}

// inWindowOf returns a new key together with the window of the old key, if that has one.
func inWindowOf(old, key any) any {
	if windowed, ok := old.(task.Windowed); ok && key != nil {
		windowed.Key = key
		return windowed
	}
	return key
}
