package serde

import (
	"bytes"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/config"
)

// hidden stands in place of what is masked.
const hidden = "***"

// Mask has, for "key", "value" and "headers", the paths of what is hidden in them. Names match
// whatever their case and underscores: Protobuf's card_number is cardNumber in JSON.
type Mask map[string][][]string

// MaskOf gives the mask of a topic for a user; it is empty if nothing is hidden from them.
func MaskOf(c config.HTTP, principal, topic string) Mask {
	mask := Mask{}
	for _, field := range c.MaskedFields {
		// The pattern has been checked.
		if matches, _ := path.Match(field.Topics, topic); matches && !slices.Contains(c.UnmaskedUsers, principal) {
			mask[field.Path[0]] = append(mask[field.Path[0]], field.Path[1:])
		}
	}
	return mask
}

func namesMatch(pattern, name string) bool {
	return pattern == "*" || pattern == "**" || strings.EqualFold(strings.ReplaceAll(pattern, "_", ""), strings.ReplaceAll(name, "_", ""))
}

func (m Mask) headers(headers []kgo.RecordHeader) []kgo.RecordHeader {
	if m["headers"] == nil {
		return headers
	}
	headers = slices.Clone(headers)
	for i, h := range headers {
		if slices.ContainsFunc(m["headers"], func(p []string) bool { return len(p) == 0 || namesMatch(p[0], h.Key) }) {
			headers[i].Value = []byte(hidden)
		}
	}
	return headers
}

func (d *Data) mask(paths [][]string) {
	if !d.IsJSON() || slices.ContainsFunc(paths, func(p []string) bool { return len(p) == 0 }) {
		*d = Data{Type: String, Bytes: []byte(hidden), Size: d.Size, Masked: true}
		return
	}
	m := masker{in: json.NewDecoder(bytes.NewReader(d.Bytes))}
	m.in.UseNumber()
	if m.value(paths, 0); m.masked {
		d.Bytes, d.Masked = m.out, true
	}
}

// masker copies a valid document token by token, so that its order stays, and a name that an
// object has twice is seen twice.
type masker struct {
	in     *json.Decoder
	out    []byte
	masked bool
}

func (m *masker) value(paths [][]string, depth int) {
	hide := depth > maxDepth || slices.ContainsFunc(paths, func(p []string) bool { return len(p) == 0 })
	if hide || len(paths) == 0 {
		var whole json.RawMessage
		if m.in.Decode(&whole) != nil || hide {
			whole, m.masked = appendString(nil, hidden), true
		}
		m.out = append(m.out, whole...)
		return
	}
	token, _ := m.in.Token() // It is valid.
	opening, nested := token.(json.Delim)
	if !nested {
		// The field may be in a document that is kept as a string.
		if text := strings.TrimSpace(as[string](token)); strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[") {
			token, m.masked = hidden, true
		}
		m.out = append(m.out, Marshal(token)...)
		return
	}
	m.out = append(m.out, byte(opening))
	for comma := ""; m.in.More(); comma = "," {
		m.out = append(m.out, comma...)
		inner := paths
		if opening == '{' {
			name, _ := m.in.Token()
			m.out, inner = append(appendString(m.out, as[string](name)), ':'), within(paths, as[string](name))
		}
		m.value(inner, depth+1)
	}
	closing, _ := m.in.Token()
	m.out = append(m.out, byte(as[json.Delim](closing)))
}

// within gives what is left of paths, none of them empty, inside a field.
func within(paths [][]string, name string) (inner [][]string) {
	add := func(p []string) {
		if !slices.ContainsFunc(inner, func(q []string) bool { return slices.Equal(p, q) }) {
			inner = append(inner, p)
		}
	}
	for _, p := range paths {
		for ; len(p) > 1 && p[0] == "**"; p = p[1:] {
			add(p)
		}
		if namesMatch(p[0], name) {
			add(p[1:])
		}
	}
	return inner
}
