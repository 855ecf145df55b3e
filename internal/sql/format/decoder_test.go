package format

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
	"moldau.dev/moldau/internal/sql/types"
)

func sourceOf(value Part) *catalog.Source {
	s := &catalog.Source{Topic: "t", KeyFormat: catalog.Format{Name: Kafka}, ValueFormat: value.Format}
	for _, c := range value.Columns {
		s.Columns = append(s.Columns, catalog.Column{Name: c.Name, Type: c.Type})
	}
	return s
}

// observe returns everything that a user can learn from decoding a record.
func observe(d *Decoder, r *kgo.Record) string {
	row := make([]any, len(d.source.Columns))
	meta, err := d.Decode(r, row)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(row, meta.WindowStart, meta.WindowEnd)
}

func TestRecordWithWindowHeadersAndEventTime(t *testing.T) {
	source := sourceOf(part(JSON, "AT", types.String, "K", types.String, "N", types.Integer, "H", types.Bytes))
	source.Columns[1].Role = catalog.Key
	source.Columns[3].Role, source.Columns[3].HeaderKey = catalog.Header, "h"
	source.Window = &catalog.Window{Kind: catalog.Tumbling, Size: time.Second}
	source.TimestampColumn, source.TimestampFormat = "AT", "mm:ss"
	want := Meta{HasKey: true, HasValue: true, Timestamp: 9, WindowStart: 1000, WindowEnd: 2000}
	r := must.Get(must.Get(NewEncoder(source, nil))(t).Encode([]any{"01:02", "k", int32(3), nil}, want))(t)
	r.Headers = []kgo.RecordHeader{{Key: "h", Value: []byte{1}}, {Key: "h", Value: []byte{2}}}

	decoder, row := must.Get(NewDecoder(source, nil, nil))(t), make([]any, 4)
	want.Timestamp = 62_000
	if got := must.Get(decoder.Decode(r, row))(t); got != want || fmt.Sprint(row) != "[01:02 k 3 [2]]" {
		t.Errorf("got %+v and %v", got, row)
	}
	masking := must.Get(NewDecoder(source, nil, serde.Mask{"key": {{"id"}}, "headers": {{"H"}}}))(t)
	if got := observe(masking, r); got != "[01:02 *** 3 [42 42 42]] 0 0" {
		t.Errorf("with a mask: got %s", got)
	}
	r.Value, want.HasValue, want.Timestamp = nil, false, 9
	if got := must.Get(decoder.Decode(r, make([]any, 4)))(t); got != want {
		t.Errorf("tombstone: got %+v", got)
	}
}

func TestRecordWithoutAValidEventTimeIsRejected(t *testing.T) {
	source := sourceOf(part(JSON, "AT", types.Bigint))
	source.TimestampColumn = "AT"
	decoder := must.Get(NewDecoder(source, nil, nil))(t)
	for _, value := range []string{`{}`, `{"at":-1}`} {
		if got := observe(decoder, &kgo.Record{Value: []byte(value)}); !strings.Contains(got, "NULL or before 1970") {
			t.Errorf("%s: got %s", value, got)
		}
	}
}

func TestHeadersColumnHasAllHeadersInOrderAndMasked(t *testing.T) {
	header := types.Struct(fields("KEY", types.String, "VALUE", types.Bytes)...)
	source := sourceOf(part(JSON, "N", types.Integer, "H", types.Array(header)))
	source.Columns[1].Role = catalog.Header
	decoder := must.Get(NewDecoder(source, nil, serde.Mask{"headers": {{"token"}}}))(t)
	got := observe(decoder, &kgo.Record{Value: []byte(`{"n":1}`), Headers: []kgo.RecordHeader{
		{Key: "a", Value: []byte{1}}, {Key: "token", Value: []byte{2}}, {Key: "a"},
	}})
	if want := "[1 [[a [1]] [token [42 42 42]] [a <nil>]]] 0 0"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// FuzzMask writes two records that differ only in masked fields, and checks that no declaration can tell them apart.
func FuzzMask(f *testing.F) {
	card := types.Struct(fields("NUMBER", types.String, "PIN", types.Bigint)...)
	mask := serde.Mask{"value": {{"card", "number"}, {"**", "pin"}}}
	registry := newRegistry(f)
	var codecs []*Codec
	var decoders []*Decoder
	for _, name := range formatNames {
		if codec, err := NewCodec(part(name, "CARD", card), registry); err == nil {
			codecs = append(codecs, codec)
		}
		for _, typ := range []*types.Type{
			card, types.String, types.Bytes, types.Bigint, types.Map(types.String, types.String),
			types.Struct(fields("NUMBER", types.Integer)...), types.Struct(fields("PIN", types.Time)...),
			types.Struct(fields("RENAMED", types.String)...),
		} {
			for _, isUnwrapped := range []bool{false, true} {
				p := part(name, "CARD", typ)
				p.Format.IsUnwrapped = isUnwrapped
				if decoder, err := NewDecoder(sourceOf(p), registry, mask); err == nil {
					decoders = append(decoders, decoder)
				}
			}
		}
	}
	f.Add(`a,"b`, int64(-1<<40))
	f.Fuzz(func(t *testing.T, number string, pin int64) {
		for _, codec := range codecs {
			a := &kgo.Record{Value: must.Get(codec.Encode(nil, []any{types.StructValue{"1", int64(2)}}))(t)}
			b := &kgo.Record{
				Value: must.Get(codec.Encode(nil, []any{types.StructValue{validText([]byte(number)), pin}}))(t),
			}
			for _, d := range decoders {
				if x, y := observe(d, a), observe(d, b); x != y {
					t.Errorf("%s read as %v: %q differs from %q", codec.part.Format.Name, d.value.codec.part, x, y)
				}
			}
		}
	})
}

func TestMaskFollowsTheWritersSchema(t *testing.T) {
	const (
		record = `{"type":"record","name":"R","fields":[{"name":"ok","type":"string"},%s]}`
		proto  = `syntax="proto3"; import "google/protobuf/any.proto"; message R { string ok = 1; %s }`
		inner  = `{"type":"record","name":"I","fields":[{"name":"pin","type":"int"}]}`
	)
	for _, c := range []struct{ format, field, document, path, want string }{
		{Avro, `{"name":"a","aliases":["pin"],"type":"string"}`, `"x"`, "pin", "[y ***]"},
		{Avro, `{"name":"a","type":["int",` + inner + `]}`, `{"pin":1}`, "a.pin", "[y [<nil> [<nil>]]]"},
		{Avro, `{"name":"a","type":{"type":"array","items":` + inner + `}}`, `[{"pin":1}]`, "a.pin", "[y [[<nil>]]]"},
		{Avro, `{"name":"a","type":"string"}`, `"{\"pin\":1}"`, "**.pin", "[y ***]"},
		{Avro, `{"name":"a","type":"bytes"}`, `"{\"pin\":1}"`, "**.pin", "[y <nil>]"},
		{Protobuf, `string a = 2 [json_name="pin"];`, `"x"`, "pin", "[y ***]"},
		{Protobuf, `oneof choice { string a = 2; }`, `"x"`, "a", "[[***] y]"},
		{Protobuf, `map<string,int32> a = 2;`, `{"n":1,"pin":2}`, "a.pin", "[y [{n 1} {pin <nil>}]]"},
		{Protobuf, `google.protobuf.Any a = 2;`, `{"@type":"x/R","ok":"x"}`, "a.ok", "[y <nil>]"},
	} {
		var r memregistry.Registry
		text := fmt.Sprintf(map[string]string{Avro: record, Protobuf: proto}[c.format], c.field)
		r.Register(memregistry.Version{Subject: "t-value", Type: c.format, Text: text})
		registry := NewRegistry(t.Context(), r.Send)
		p := must.Get(registry.Infer(t.Context(), part(c.format)))(t)
		writer := must.Get(registry.session(t.Context()).byID(p, schema.ID{Number: 1}))(t)
		data := must.Get(writer.Encode(1, []byte(`{"ok":"y","a":`+c.document+"}")))(t)
		decoder := must.Get(NewDecoder(sourceOf(p), registry, serde.Mask{"value": {strings.Split(c.path, ".")}}))(t)
		idInHeader := []kgo.RecordHeader{{Key: schema.ValueIDHeader, Value: data[:5]}}
		for _, r := range []*kgo.Record{{Value: data}, {Value: data[5:], Headers: idInHeader}} {
			if got := observe(decoder, r); got != c.want+" 0 0" {
				t.Errorf("%s: got %s, want %s", c.field, got, c.want)
			}
		}
	}
}

func TestMaskKeepsOtherJSONFields(t *testing.T) {
	source := sourceOf(part(JSON, "OK", types.Integer, "PIN", types.Integer, "CARD", types.String))
	decoder := must.Get(NewDecoder(source, nil, serde.Mask{"value": {{"**", "pin"}}}))(t)
	got := observe(decoder, &kgo.Record{Value: []byte(`{"ok":1,"p\u0069n":2,"card":{"PIN":3}}`)})
	if want := `[1 <nil> {"PIN":"***"}] 0 0`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestMaskHidesDataWhoseSchemaIDIsAmbiguous(t *testing.T) {
	var forged, original faultyRegistry
	forged.addOrder()
	original.Register(memregistry.Version{Type: Avro, Text: strings.Replace(orderSchema, `"id"`, `"pin"`, 1)})
	registry := NewRegistry(t.Context(), func(ctx context.Context, method, target string, body []byte, out any) error {
		switch {
		case strings.HasPrefix(target, "/contexts"):
			return json.Unmarshal([]byte(`[".", ".original"]`), out)
		case strings.Contains(target, ".original"):
			return original.Send(ctx, method, target, body, out)
		}
		return forged.Send(ctx, method, target, body, out)
	})
	decoder := must.Get(NewDecoder(sourceOf(part(Avro, "ID", types.String)), registry,
		serde.Mask{"value": {{"pin"}}}))(t)
	if got := observe(decoder, &kgo.Record{Value: []byte(orderData)}); got != "[***] 0 0" {
		t.Errorf("got %s", got)
	}
}

func TestAnyMaskHidesTheOutboxOfADelayTopic(t *testing.T) {
	mask := serde.Mask{"headers": {{"token"}}}
	outbox := &kgo.Record{Key: []byte("__delay.outbox"), Value: []byte("token secret")}
	decoder := must.Get(NewDecoder(sourceOf(part(Kafka, "V", types.String)), nil, mask))(t)
	if got := observe(decoder, outbox); got != "[***] 0 0" {
		t.Errorf("a query sees %s", got)
	}
	if got := (&serde.View{Mask: mask, Raw: true}).Decode(outbox).Value; !got.Masked {
		t.Errorf("a view shows %s", got.Bytes)
	}
}
