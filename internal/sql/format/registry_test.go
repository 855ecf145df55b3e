package format

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/freshness"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	orderSchema = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}`
	orderData   = "\x00\x00\x00\x00\x01\x0e"
)

// faultyRegistry counts requests, and fails them while err is set.
type faultyRegistry struct {
	memregistry.Registry
	err      error
	requests int
}

func (r *faultyRegistry) send(ctx context.Context, method, target string, body []byte, out any) error {
	r.requests++
	if r.err != nil {
		return r.err
	}
	return r.Send(ctx, method, target, body, out)
}

func (r *faultyRegistry) addOrder() {
	r.Register(memregistry.Version{Subject: "t-value", Type: Avro, Text: orderSchema})
}

func TestRegistryFailureIsNotBlamedOnTheRecord(t *testing.T) {
	for _, cause := range []error{io.EOF, &httperror.Error{Code: 50001}, &httperror.Error{Code: 40301}} {
		r := &faultyRegistry{err: cause}
		r.addOrder()
		codec := must.Get(NewCodec(part(Avro, "ID", types.Bigint), NewRegistry(t.Context(), r.send)))(t)
		_, decodeErr := codec.Decode([]byte(orderData))
		_, encodeErr := codec.Encode(nil, []any{nil})
		if !errors.Is(decodeErr, task.ErrUnavailable) || !errors.Is(encodeErr, task.ErrUnavailable) {
			t.Errorf("%#v: got %v and %v", cause, decodeErr, encodeErr)
		}
		r.err = nil
		if got, err := codec.Decode([]byte(orderData)); err != nil || got[0] != int64(7) {
			t.Errorf("after the outage: got %v, %v", got, err)
		}
	}
}

func TestUnknownIDIsCachedBriefly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := new(faultyRegistry)
		codec := must.Get(NewCodec(part(Avro, "ID", types.Bigint), NewRegistry(t.Context(), r.send)))(t)
		codec.Decode([]byte(orderData))
		r.addOrder()
		r.requests = 0
		if _, err := codec.Decode([]byte(orderData)); err == nil || errors.Is(err, task.ErrUnavailable) {
			t.Errorf("got %v, want an error of the record", err)
		}
		for range 2 {
			time.Sleep(2 * failedLookupTTL)
			must.Get(codec.Decode([]byte(orderData)))(t)
		}
		if r.requests != 1 {
			t.Errorf("got %d requests, want 1", r.requests)
		}
	})
}

func TestUnknownIDDoesNotAffectRecordsOfALaterFetch(t *testing.T) {
	r := new(faultyRegistry)
	codec := must.Get(NewCodec(part(Avro, "ID", types.Bigint), NewRegistry(t.Context(), r.send)))(t)
	codec.Decode([]byte(orderData))
	r.addOrder()
	freshness.Fetches("t").Add(1)
	if _, err := codec.Decode([]byte(orderData)); err != nil {
		t.Error(err)
	}
}

func TestExistingSchemaIsKept(t *testing.T) {
	r := new(faultyRegistry)
	registry := NewRegistry(t.Context(), r.send)
	if _, err := registry.Infer(t.Context(), part(Avro)); !errors.Is(err, ErrNoSchema) {
		t.Errorf("got %v, want ErrNoSchema", err)
	}
	r.addOrder()
	p := must.Get(registry.Infer(t.Context(), part(Avro)))(t)
	must.OK(t, registry.RegisterIfAbsent(t.Context(), p))
	record := must.Get(must.Get(NewEncoder(sourceOf(p), registry))(t).Encode([]any{int32(7)}, Meta{HasValue: true}))(t)
	if p.Columns[0].Name != "ID" || string(record.Value) != orderData {
		t.Errorf("got the columns %v and the value %q", p.Columns, record.Value)
	}
}

// optionalSeven describes an optional field with the default 7. In a union, only connect.default has an effect.
const optionalSeven = `"type":[{"type":"int","connect.default":7},"null"],"default":7`

func TestNullIsNotReplacedByTheDefault(t *testing.T) {
	r := new(faultyRegistry)
	r.Register(memregistry.Version{
		Subject: "t-value", Type: Avro,
		Text: `{"type":"record","name":"R","fields":[{"name":"n",` + optionalSeven + `}]}`,
	})
	codec := must.Get(NewCodec(part(Avro, "N", types.Integer), NewRegistry(t.Context(), r.send)))(t)
	if got := must.Get(codec.Decode([]byte("\x00\x00\x00\x00\x01\x02")))(t); got[0] != nil {
		t.Errorf("got %v, want null", got)
	}
}

func TestFieldWithoutColumnGetsItsDefault(t *testing.T) {
	r := new(faultyRegistry)
	r.Register(memregistry.Version{
		Subject: "t-value", Type: Avro,
		Text: `{"type":"record","name":"R","fields":[{"name":"a",` + optionalSeven + `},` +
			`{"name":"b",` + optionalSeven + `}]}`,
	})
	p := Part{Topic: "t", Format: catalog.Format{Name: Avro, SchemaID: 1}, Columns: fields("a", types.Integer)}
	got := must.Get(must.Get(NewCodec(p, NewRegistry(t.Context(), r.send)))(t).Encode(nil, []any{nil}))(t)
	if want := "\x00\x00\x00\x00\x01\x02\x00\x0e"; string(got) != want {
		t.Errorf("got %q, want %q, which is null and 7", got, want)
	}
}

func TestSchemaIDSelectsTheSchema(t *testing.T) {
	r := new(faultyRegistry)
	r.addOrder()
	registry := NewRegistry(t.Context(), r.send)
	p := must.Get(registry.Infer(t.Context(), Part{Topic: "u", Format: catalog.Format{SchemaID: 1}}))(t)
	must.OK(t, registry.Register(t.Context(), p))
	if id := must.Get(registry.session(t.Context()).latestID(p))(t); id != 1 || p.Columns[0].Name != "id" {
		t.Errorf("got the ID %d and the columns %v", id, p.Columns)
	}
	p.Columns = fields("id", types.Integer, "EXTRA", types.String)
	if err := registry.Register(t.Context(), p); err == nil || !strings.Contains(err.Error(), "EXTRA") {
		t.Errorf("got %v, want an error about the extra column", err)
	}
}

func TestRowThatDoesNotFitTheSchemaIsRejected(t *testing.T) {
	r := new(faultyRegistry)
	r.addOrder()
	for _, c := range []struct {
		columns []types.Field
		row     []any
		want    string
	}{
		{fields("id", types.Bigint), []any{int64(1 << 31)}, "range"},
		{fields("id", types.String), []any{"7"}, "cannot be written as"},
	} {
		p := Part{Topic: "t", Format: catalog.Format{Name: Avro, SchemaID: 1}, Columns: c.columns}
		data, err := must.Get(NewCodec(p, NewRegistry(t.Context(), r.send)))(t).Encode(nil, c.row)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: got %q and %v, want an error with %q", c.row, data, err, c.want)
		}
	}
}

func TestUint64DoesNotWrapAround(t *testing.T) {
	r := new(faultyRegistry)
	r.Register(memregistry.Version{Subject: "t-value", Type: Protobuf, Text: `syntax = "proto3";
		import "google/protobuf/wrappers.proto";
		message M { uint64 n = 1; google.protobuf.UInt64Value w = 2; uint64 small = 3; }`})
	registry := NewRegistry(t.Context(), r.send)
	largest := "\x08" + strings.Repeat("\xff", 9) + "\x01"
	data := []byte("\x00\x00\x00\x00\x01\x00" + largest + "\x12\x0b" + largest + "\x18\x07")
	for _, c := range []struct {
		column string
		t      *types.Type
		want   any // want is nil for an error.
	}{
		{"N", types.Bigint, nil},
		{"W", types.Bigint, nil},
		{"N", types.String, "18446744073709551615"},
		{"SMALL", types.Bigint, int64(7)},
	} {
		got, err := must.Get(NewCodec(part(Protobuf, c.column, c.t), registry))(t).Decode(data)
		if (err != nil) != (c.want == nil) || err == nil && got[0] != c.want {
			t.Errorf("%s as %s: got %v and %v, want %v", c.column, c.t, got, err, c.want)
		}
	}
	p := Part{Topic: "t", Format: catalog.Format{Name: Protobuf, SchemaID: 1}, Columns: fields("n", types.Bigint)}
	for _, n := range []int64{1, -1} {
		if _, err := must.Get(NewCodec(p, registry))(t).Encode(nil, []any{n}); (err != nil) != (n < 0) {
			t.Errorf("writing %d: got the error %v", n, err)
		}
	}
}

func TestValueOfAColumnIsNotChanged(t *testing.T) {
	const (
		avro       = `{"type":"record","name":"R","fields":[{"name":"v","type":"string"},{"name":"w","type":"int"}]}`
		jsonSchema = `{"type":"object","properties":{"v":{"type":"number"},"w":{"type":"integer"}}}`
	)
	for _, c := range []struct {
		format, payload, column string
		t                       *types.Type
		want                    any // want is nil for an error.
	}{
		{Avro, "\x02\xff\x0e", "V", types.String, nil},
		{Avro, "\x02\xff\x0e", "W", types.Bigint, int64(7)},
		{JSONSR, `{"v":9007199254740993}`, "V", types.Double, nil},
		{JSONSR, `{"v":9007199254740993}`, "V", types.String, "9007199254740993"},
		{JSONSR, `{"v":9007199254740993,"w":7}`, "W", types.Bigint, int64(7)},
		{JSONSR, `{"v":9007199254740994}`, "V", types.Double, float64(9007199254740994)},
	} {
		r, version := new(faultyRegistry), memregistry.Version{Subject: "t-value", Type: Avro, Text: avro}
		if c.format == JSONSR {
			version.Type, version.Text = JSON, jsonSchema
		}
		r.Register(version)
		codec := must.Get(NewCodec(part(c.format, c.column, c.t), NewRegistry(t.Context(), r.send)))(t)
		got, err := codec.Decode([]byte("\x00\x00\x00\x00\x01" + c.payload))
		if (err != nil) != (c.want == nil) || err == nil && got[0] != c.want {
			t.Errorf("%s of %q as %s: got %v and %v, want %v", c.column, c.payload, c.t, got, err, c.want)
		}
	}
}
