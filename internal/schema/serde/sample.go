package serde

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"moldau.dev/moldau/internal/schema"
)

const (
	// A sample has optional parts only within its first sampleSteps steps and sampleDepth levels.
	sampleSteps, sampleDepth = 1000, 12
	// maxSampleSteps limits the work for a sample. A step is one value, or 100 bytes of its text.
	maxSampleSteps = 20_000
)

// Sample returns a JSON document that the schema can encode. Its dates and times are now. A recursive type appears
// once. Sample fails if the schema requires a huge or an infinite document, or if it cannot meet the constraints of a
// JSON Schema.
func (s *Schema) Sample(now time.Time) (document []byte, err error) {
	// The second attempt leaves out all optional parts, whose constraints may have failed the first.
	for _, spent := range []int{0, sampleSteps} {
		g := sampler{now: now.UTC().Truncate(time.Second), steps: spent}
		var text string
		switch s.Type() {
		case Avro:
			text = g.avro(s.avro.root, "text")
		case Protobuf:
			if message, err := s.source.Message([]int{0}); err == nil {
				text = g.message(message)
			}
		default:
			text = g.jsonValue(s.source.JSONRoot(), "text")
		}
		if g.steps > maxSampleSteps {
			err = errTooLarge
		} else if _, err = s.encode(0, []byte(text), true); err == nil {
			return Compact(nil, []byte(text))
		}
	}
	return nil, fmt.Errorf("cannot generate a sample for this schema: %w", err)
}

// sampler generates the JSON text of one sample.
type sampler struct {
	now   time.Time
	steps int
	// path holds the types of the values that are being generated, from the outermost to the innermost.
	path []any
}

// enter starts a value of type t, and reports whether the limits allow it. The caller must call leave in either case.
func (g *sampler) enter(t any) bool {
	g.path = append(g.path, t)
	if len(g.path) > maxDepth {
		g.steps += maxSampleSteps
	}
	return g.spend(0)
}

func (g *sampler) leave() { g.path = g.path[:len(g.path)-1] }

// spend counts one step and size bytes of text, and reports whether the limit allows them.
func (g *sampler) spend(size int) bool {
	g.steps += 1 + min(max(size, 0)/100, maxSampleSteps)
	return g.steps <= maxSampleSteps
}

// wants reports whether the sample should have an optional value of type t.
func (g *sampler) wants(t any) bool {
	return g.steps < sampleSteps && len(g.path) < sampleDepth && !slices.Contains(g.path, t)
}

func (g *sampler) quote(text string) string {
	if !g.spend(len(text)) {
		return `""`
	}
	return string(appendString(nil, text))
}

func (g *sampler) member(name, value string) string { return g.quote(name) + ":" + value }

func sampleObject(members ...string) string { return "{" + strings.Join(members, ",") + "}" }

const sampleUUID = "123e4567-e89b-42d3-a456-426614174000"

// avro returns a value of type t. name is the name of its field, which is also the content of a string.
func (g *sampler) avro(t *schema.AvroType, name string) string {
	defer g.leave()
	if !g.enter(t) {
		return "null"
	}
	switch t.Kind {
	case "record":
		var members []string
		for i := 0; i < len(t.Fields) && g.steps <= maxSampleSteps; i++ {
			members = append(members, g.member(t.Fields[i].Name, g.avro(t.Fields[i].Type, t.Fields[i].Name)))
		}
		return sampleObject(members...)
	case "union":
		return g.avroUnion(t, name)
	case "array":
		if !g.wants(t.Parts[0]) {
			return "[]"
		}
		return "[" + g.avro(t.Parts[0], name) + "]"
	case "map":
		if !g.wants(t.Parts[0]) {
			return "{}"
		}
		return sampleObject(g.member("key", g.avro(t.Parts[0], name)))
	default:
		return g.avroScalar(t, name)
	}
}

func (g *sampler) avroUnion(t *schema.AvroType, name string) string {
	g.spend(len(t.Parts))
	i := slices.IndexFunc(t.Parts, func(b *schema.AvroType) bool { return b.Kind != "null" && g.wants(b) })
	if i < 0 {
		i = slices.IndexFunc(t.Parts, func(b *schema.AvroType) bool { return b.Kind == "null" })
	}
	if i < 0 {
		i = slices.IndexFunc(t.Parts, func(b *schema.AvroType) bool { return !slices.Contains(g.path, any(b)) })
	}
	switch {
	case i < 0 || t.Parts[i].Kind == "null":
		return "null"
	case isChoice(t):
		return sampleObject(g.member(t.Parts[i].String(), g.avro(t.Parts[i], name)))
	default:
		return g.avro(t.Parts[i], name)
	}
}

func (g *sampler) avroScalar(t *schema.AvroType, name string) string {
	const secondsPerDay = 24 * 60 * 60
	logical := strings.TrimPrefix(t.StringAttribute("logicalType"), "local-")
	switch kind := t.Kind; {
	case kind == "long" && strings.HasPrefix(logical, "timestamp-"):
		unit := map[string]time.Duration{"timestamp-micros": time.Microsecond, "timestamp-nanos": time.Nanosecond}
		return fmt.Sprint(g.now.UnixNano() / int64(cmp.Or(unit[logical], time.Millisecond)))
	case kind == "int" && logical == "date":
		return fmt.Sprint(g.now.Unix() / secondsPerDay)
	case kind == "int" || kind == "long":
		return "1"
	case isFloat(t):
		return "1.5"
	case kind == "boolean":
		return "true"
	case kind == "enum" && len(t.Symbols) > 0:
		return g.quote(t.Symbols[0])
	case decimalSize(t) > 0:
		return "0"
	case kind == "fixed" && g.spend(t.Size):
		return g.quote(strings.Repeat("0", t.Size))
	case kind == "string" && logical == "uuid":
		return g.quote(sampleUUID)
	case kind == "string" || kind == "bytes":
		return g.quote(name)
	default:
		return "null"
	}
}

func (g *sampler) message(m protoreflect.MessageDescriptor) string {
	defer g.leave()
	if !g.enter(m.FullName()) {
		return "{}"
	}
	// These well-known types have a special form in JSON.
	switch name, isKnown := strings.CutPrefix(string(m.FullName()), "google.protobuf."); {
	case !isKnown:
	case name == "Timestamp":
		return g.quote(g.now.Format(time.RFC3339))
	case name == "Duration":
		return `"1s"`
	case name == "FieldMask" || name == "Value":
		return `"text"`
	case name == "ListValue":
		return "[]"
	case name == "Any" || name == "Struct":
		return "{}"
	case strings.HasSuffix(name, "Value") && m.Fields().Len() == 1:
		return g.field(m.Fields().Get(0))
	}
	var members []string
	for i := 0; i < m.Fields().Len() && g.spend(0); i++ {
		f := m.Fields().Get(i)
		if !g.wantsField(f) {
			continue
		}
		var value string
		switch {
		case f.IsMap():
			key := g.quote(strings.Trim(g.field(f.MapKey()), `"`))
			value = sampleObject(key + ":" + g.field(f.MapValue()))
		case f.IsList():
			value = "[" + g.field(f) + "]"
		default:
			value = g.field(f)
		}
		members = append(members, g.member(f.JSONName(), value))
	}
	return sampleObject(members...)
}

// wantsField reports whether the sample should set a Protobuf field. Of a oneof, it sets at most the first field.
func (g *sampler) wantsField(f protoreflect.FieldDescriptor) bool {
	if f.Cardinality() == protoreflect.Required {
		return true
	}
	if oneof := f.ContainingOneof(); oneof != nil && oneof.Fields().Get(0).Number() != f.Number() {
		return false
	}
	if f.IsMap() {
		f = f.MapValue()
	}
	if f.Message() != nil {
		return g.wants(f.Message().FullName())
	}
	return g.wants(nil)
}

// field returns one value of a Protobuf field's type.
func (g *sampler) field(f protoreflect.FieldDescriptor) string {
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return g.message(f.Message())
	case protoreflect.EnumKind:
		// By convention, the first value means that the field is not set.
		values := f.Enum().Values()
		return g.quote(string(values.Get(min(1, values.Len()-1)).Name()))
	case protoreflect.StringKind:
		return g.quote(string(f.Name()))
	case protoreflect.BytesKind:
		return `"AQID"`
	case protoreflect.BoolKind:
		return "true"
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return "1.5"
	default:
		return "1"
	}
}
