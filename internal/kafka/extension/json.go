package extension

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Has reports whether a tagged field is present.
func Has(tags *kmsg.Tags, tag uint32) (found bool) {
	tags.Each(func(key uint32, _ []byte) { found = found || key == tag })
	return found
}

// PutJSON stores value as JSON in a tagged field. value must be of a type for which json.Marshal cannot fail.
func PutJSON(tags *kmsg.Tags, tag uint32, value any) {
	text, _ := json.Marshal(value)
	tags.Set(tag, text)
}

// GetJSON decodes the JSON in a tagged field. It returns false if the field is missing, has more than maxSize bytes, or
// is not a valid T.
func GetJSON[T any](tags *kmsg.Tags, tag uint32, maxSize int) (value T, ok bool) {
	ok = DecodeJSON(tags, tag, maxSize, &value)
	return value, ok
}

// DecodeJSON is like GetJSON, but decodes into the value that target points to.
func DecodeJSON(tags *kmsg.Tags, tag uint32, maxSize int, target any) (ok bool) {
	tags.Each(func(key uint32, text []byte) {
		if key == tag && len(text) <= maxSize {
			ok = json.Unmarshal(text, target) == nil
		}
	})
	return ok
}
