package format

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/schema/row/rowconnect"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

// KeyIdentity returns bytes that are equal for two records if their keys have equal columns and windows, whatever their
// schema IDs or the order of their fields are. It returns nil for a key that stands for null. An undecodable key is
// identified by its bytes. The error matches task.ErrUnavailable.
//
// The result ignores the mask, so that all users get the same rows. It must not be shown.
func (d *Decoder) KeyIdentity(r *kgo.Record) ([]byte, error) {
	key, codec := r.Key, d.unmaskedKey
	hasOneEncoding := codec.part.Format.Name == Kafka && !slices.ContainsFunc(codec.part.Columns, isDouble)
	if key == nil || hasOneEncoding {
		return key, nil
	}
	var columns []any
	var err error
	if d.window != nil {
		key, err = d.window.cut(key, new(Meta))
	}
	if err == nil {
		columns, err = codec.Decode(d.key.withID(key, r.Headers))
	}
	switch {
	case errors.Is(err, task.ErrUnavailable) && codec != d.key.codec:
		return nil, errMaskedOutage(err)
	case errors.Is(err, task.ErrUnavailable):
		return nil, err
	case columns == nil && err == nil:
		return nil, nil
	case columns == nil:
		return r.Key, nil
	}
	// The first byte keeps the result apart from the bytes of an undecodable JSON key.
	identity := []byte{0xff}
	for i, value := range types.CanonicalKey(columns) {
		identity = append(types.AppendJSON(identity, codec.part.Columns[i].Type, value), ',')
	}
	return append(identity, r.Key[len(key):]...), nil
}

func isDouble(column types.Field) bool { return column.Type.Kind == types.DoubleKind }

// checkKey warns of a key that has been decoded, but may not mean what the user expects.
func (d *Decoder) checkKey(key []byte) {
	part := &d.key.codec.part
	if part.Format.Name == Kafka && rowconnect.MayBeEnvelope(key) {
		d.warning.add(envelopeKeyWarning, part.Columns[0].Name)
	}
}
