package records

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/offline"
)

// decodeInternal returns a copy of a record of an internal topic with its key and value as JSON. The record type and
// the fields have Kafka's names, as in 'moldau log dump'. A value that cannot be decoded is left unchanged. If the key
// cannot be decoded, decodeInternal returns r itself.
func decodeInternal(r *kgo.Record) *kgo.Record {
	decoded := *r
	d, err := offline.Decode(r.Topic, r.Key, r.Value)
	if err != nil {
		// If decoding fails, retry with only the key, because the value may have a newer version than this program
		// knows.
		if d, err = offline.Decode(r.Topic, r.Key, nil); err != nil {
			return r
		}
	} else if r.Value != nil {
		decoded.Value = d.Data
	}
	decoded.Key = fmt.Appendf(nil, `{"type":%q,%s`, d.Name, d.Key[len("{"):])
	return &decoded
}
