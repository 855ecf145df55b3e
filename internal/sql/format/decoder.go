package format

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/types"
)

// Meta holds the properties of a record that are not columns. Times are in milliseconds since 1970.
type Meta struct {
	// HasKey and HasValue are false if that part is null. HasKey is also false for a source without key columns.
	HasKey, HasValue bool
	// Timestamp is the event time. It comes from the source's TimestampColumn, if there is one.
	Timestamp int64
	// WindowStart and WindowEnd are 0 unless the source has windows.
	WindowStart, WindowEnd int64
	// Warning is usually empty.
	Warning Warning
}

// Decoder converts the records of a source to rows. It is safe for concurrent use.
//
// A masked STRING becomes serde.MaskPlaceholder, and a masked value of another type becomes NULL. If a mask applies to
// a key or value whose fields cannot be located, all its columns are masked. That is the case for the formats without
// field names, for malformed data, and for a key with a window, whose bounds could be the end of a masked field.
type Decoder struct {
	source     *catalog.Source
	mask       serde.Mask
	key, value partDecoder
	// headers holds the positions of the header columns.
	headers []int
	window  *windowCodec
	// readTimestamp converts the column at timestampIndex. It is nil without a TimestampColumn.
	readTimestamp  func(any) (int64, error)
	timestampIndex int
	// hasSeenColumn is true once the value of a record has had one of the columns.
	hasSeenColumn atomic.Bool
	warning       firstWarning
	// unmaskedKey decodes the keys for KeyIdentity.
	unmaskedKey *Codec
}

// partDecoder decodes a key or value into its columns of a row.
type partDecoder struct {
	codec     *Codec
	positions []int
	// idHeader is the name of the header that may hold the schema ID. It is empty for a format without a schema.
	idHeader string
	// isHidden is true if all columns are masked, whatever the data is.
	isHidden bool
}

// NewDecoder returns the decoder of a source for a user with the given mask. It does not access the registry.
func NewDecoder(source *catalog.Source, registry *Registry, mask serde.Mask) (_ *Decoder, err error) {
	d := &Decoder{
		source: source, mask: mask, headers: positionsOf(source, catalog.Header),
		key:   partDecoder{positions: positionsOf(source, catalog.Key), idHeader: schema.KeyIDHeader},
		value: partDecoder{positions: positionsOf(source, catalog.Value), idHeader: schema.ValueIDHeader},
	}
	d.warning.topic = source.Topic
	if err := d.key.init(KeyOf(source), registry, mask, &d.warning); err != nil {
		return nil, err
	}
	if err := d.value.init(ValueOf(source), registry, mask, &d.warning); err != nil {
		return nil, err
	}
	d.unmaskedKey = d.key.codec
	if !mask.Select("key").IsEmpty() {
		d.unmaskedKey, _ = NewCodec(KeyOf(source), registry) // The masked codec has passed the same checks.
	}
	if source.Window != nil && !mask.Select("key").IsEmpty() {
		d.key.isHidden = true
	}
	if d.window, err = newWindowCodec(source.Window); err != nil {
		return nil, err
	}
	if name := source.TimestampColumn; name != "" {
		d.timestampIndex = slices.IndexFunc(source.Columns, func(c catalog.Column) bool { return c.Name == name })
		if d.timestampIndex < 0 {
			return nil, types.ErrInvalid.Errorf("the TIMESTAMP column %s does not exist", name)
		}
		d.readTimestamp, err = NewTimestampReader(source.Columns[d.timestampIndex].Type, source.TimestampFormat)
	}
	return d, err
}

func positionsOf(source *catalog.Source, role catalog.Role) (positions []int) {
	for i, c := range source.Columns {
		if c.Role == role {
			positions = append(positions, i)
		}
	}
	return positions
}

func (d *partDecoder) init(p Part, registry *Registry, mask serde.Mask, warning *firstWarning) (err error) {
	selection, hasSchema := mask.Select(p.name()), p.features().HasSchema
	if !hasSchema {
		d.idHeader = ""
	}
	hasNames := hasSchema || p.Format.Name == JSON
	d.isHidden = selection.HidesAll() || !selection.IsEmpty() && !hasNames
	if !selection.IsEmpty() {
		warning = nil // A warning could reveal something about masked data.
	}
	d.codec, err = newCodec(p, registry, codecOptions{mask: selection, warning: warning})
	return err
}

// Decode stores the columns of a record at the start of row, in the order of Source.Columns. Those elements must be
// nil. The values do not refer to the record. The errors are those of Codec, and do not contain masked data.
func (d *Decoder) Decode(r *kgo.Record, row []any) (meta Meta, err error) {
	key := r.Key
	if d.window != nil && key != nil && !d.key.isHidden {
		if key, err = d.window.cut(key, &meta); err != nil {
			return Meta{}, err
		}
	}
	if meta.HasKey, err = d.key.decode(key, r.Headers, false, row); err != nil {
		return Meta{}, err
	}
	if meta.HasKey && d.warning.isWanted() && d.unmaskedKey == d.key.codec {
		d.checkKey(key)
	}
	if meta.HasValue, err = d.value.decode(r.Value, r.Headers, d.mask.HidesValue(r), row); err != nil {
		return Meta{}, err
	}
	if meta.HasValue && !d.hasSeenColumn.Load() {
		meta.Warning = d.checkNames(r, row)
	}
	if meta.Warning == "" {
		meta.Warning = d.warning.take()
	}
	for _, i := range d.headers {
		row[i] = headerColumn(d.source.Columns[i], d.mask.Headers(r.Headers))
	}
	meta.Timestamp = r.Timestamp.UnixMilli()
	// A tombstone has no value columns, so it keeps the timestamp of its record.
	if d.readTimestamp != nil && (meta.HasValue || row[d.timestampIndex] != nil) {
		meta.Timestamp, err = d.readTimestamp(row[d.timestampIndex])
	}
	return meta, err
}

// checkNames returns Meta.Warning for a record that has been decoded to row.
func (d *Decoder) checkNames(r *kgo.Record, row []any) Warning {
	codec := d.value.codec
	named, hasNames := codec.encoding.(namedEncoding)
	hasValue := func(position int) bool { return row[position] != nil }
	if !hasNames || codec.isUnwrapped || d.value.isHidden || slices.ContainsFunc(d.value.positions, hasValue) {
		d.hasSeenColumn.Store(true)
		return ""
	}
	if d.mask.HidesValue(r) {
		return ""
	}
	names := named.fieldNames(d.value.withID(r.Value, r.Headers))
	for _, c := range codec.part.Columns {
		isColumn := func(name string) bool { return name == c.Name || strings.ToUpper(name) == c.Name }
		if slices.ContainsFunc(names, isColumn) {
			d.hasSeenColumn.Store(true)
			return ""
		}
	}
	if len(names) == 0 {
		return ""
	}
	return Warning(fmt.Sprintf("A record matches no column: all value columns are NULL for the record at offset %d of "+
		"%s-%d, because its fields are %.200q; change the columns of %s.",
		r.Offset, r.Topic, r.Partition, strings.Join(names, ", "), d.source.Name))
}

// withID returns data together with the schema ID that a header may hold.
func (d *partDecoder) withID(data []byte, headers []kgo.RecordHeader) []byte {
	if d.idHeader == "" {
		return data
	}
	return schema.WithIDHeader(data, headers, d.idHeader)
}

func (d *partDecoder) decode(
	data []byte, headers []kgo.RecordHeader, mustHide bool, row []any,
) (isPresent bool, err error) {
	if data == nil || len(d.positions) == 0 {
		return d.codec.decodeInto(nil, data)
	}
	if !d.isHidden && !mustHide {
		if isPresent, err = d.decodeColumns(d.withID(data, headers), row); err == nil {
			return isPresent, nil
		}
		if p := &d.codec.part; !errors.Is(err, errHidden) {
			return false, fmt.Errorf("decode the %s as %s: %w", p.name(), p.Format.Name, err)
		}
	}
	for i, c := range d.codec.part.Columns {
		row[d.positions[i]] = placeholder(c.Type)
	}
	return true, nil
}

func (d *partDecoder) decodeColumns(data []byte, row []any) (bool, error) {
	if span := row[d.positions[0] : d.positions[len(d.positions)-1]+1]; len(span) == len(d.positions) {
		return d.codec.decodeInto(span, data)
	}
	values, err := d.codec.Decode(data)
	for i, value := range values {
		row[d.positions[i]] = value
	}
	return values != nil, err
}

func headerColumn(c catalog.Column, headers []kgo.RecordHeader) any {
	if c.Type.Kind == types.BytesKind {
		return bytesOrNull(lastHeader(headers, c.HeaderKey))
	}
	all := make([]any, len(headers))
	for i, h := range headers {
		all[i] = types.StructValue{validText([]byte(h.Key)), bytesOrNull(h.Value)}
	}
	return all
}

func lastHeader(headers []kgo.RecordHeader, key string) []byte {
	for _, h := range slices.Backward(headers) {
		if h.Key == key {
			return h.Value
		}
	}
	return nil
}

func bytesOrNull(b []byte) any {
	if b == nil {
		return nil
	}
	return slices.Clone(b)
}
