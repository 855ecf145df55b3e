package extension

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Has reports whether a tagged field is present.
func Has(tags *kmsg.Tags, tag uint32) bool {
	_, found := Field(tags, tag)
	return found
}

// Field returns the content of a tagged field without copying it, and reports whether the field is present.
func Field(tags *kmsg.Tags, tag uint32) (content []byte, found bool) {
	tags.Each(func(key uint32, value []byte) {
		if key == tag {
			content = value
			found = true
		}
	})
	return content, found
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
func DecodeJSON(tags *kmsg.Tags, tag uint32, maxSize int, target any) bool {
	text, found := Field(tags, tag)
	return found && len(text) <= maxSize && json.Unmarshal(text, target) == nil
}
