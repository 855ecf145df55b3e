package values

import (
	"strings"

	"moldau.dev/moldau/connect"
)

// Lookup returns a field of a struct or an entry of a map. Dots in the path select nested fields. The result is
// false if the field does not exist.
func Lookup(data connect.Data, path string) (connect.Data, bool) {
	for name := range strings.SplitSeq(path, ".") {
		switch value := data.Value.(type) {
		case *connect.Struct:
			i := value.Schema.FieldIndex(name)
			if i < 0 {
				return connect.Data{}, false
			}
			data = Field(value, i, false)
		case map[string]any:
			entry, ok := value[name]
			if !ok {
				return connect.Data{}, false
			}
			_, elem := Children(data.Schema)
			data = connect.Data{Schema: elem, Value: entry}
		case nil:
			// The fields of a null struct are null.
			return connect.Data{}, data.Schema != nil && data.Schema.FieldIndex(name) >= 0
		default:
			return connect.Data{}, false
		}
	}
	return data, true
}
