package streams_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/moldautest/registrytest"
	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/registry"
	"moldau.dev/moldau/streams/streamstest"
)

type order struct {
	ID    string `avro:"id" json:"id"`
	Total int64  `avro:"total" json:"total"`
}

var ordersField = streams.Field{Topic: "orders"}

func startRegistry(t *testing.T) registry.Config {
	t.Parallel()
	return registry.Config{URL: registrytest.Start(t, moldautest.Start(t))}
}

// registryAPI returns a client that bypasses the codecs.
func registryAPI(config registry.Config) registryclient.Client {
	return registryclient.Client{Transport: registryclient.HTTP{URL: config.URL, Do: http.DefaultClient.Do}.Send}
}

// wantRecordFailure is like wantError, for an error that lets the error policy skip the record.
func wantRecordFailure(t *testing.T, err error, text string) {
	t.Helper()
	wantError(t, err, text)
	if errors.Is(err, streams.ErrUnavailable) {
		t.Errorf("got %v, want a failure of the record", err)
	}
}

func TestTopologyRegistersASubjectForEachTopic(t *testing.T) {
	config := startRegistry(t)
	client := must.Get(registry.New(config))(t)
	topology := streams.New("shop", streams.UseCodec(must.Get(registry.Avro[order](client, ""))(t)))
	streams.From[string, order](topology, "orders").ToTable("latest").To("latest-orders")
	app := streamstest.Start(t, topology, 2)
	app.Send("orders", "a", order{"a", 7})
	app.Want("latest-orders", "a", order{"a", 7})

	var subjects []string
	if err := registryAPI(config).Do(t.Context(), http.MethodGet, "/subjects", nil, &subjects); err != nil {
		t.Fatal(err)
	}
	want := []string{"latest-orders-value", "orders-value", "shop-latest-changelog-value"}
	if diff := cmp.Diff(want, subjects); diff != "" {
		t.Error(diff)
	}
}

func TestAvroReadsOlderAndNewerSchemas(t *testing.T) {
	type orderWithCurrency struct {
		ID       string `avro:"id"`
		Total    int64  `avro:"total"`
		Currency string `avro:"currency"`
	}
	const fields = `{"type":"record","name":"Order","fields":[
		{"name":"id","type":"string"},{"name":"total","type":"long"}`
	client := must.Get(registry.New(startRegistry(t)))(t)
	older := must.Get(registry.Avro[order](client, fields+`]}`))(t)
	newer := must.Get(registry.Avro[orderWithCurrency](client,
		fields+`,{"name":"currency","type":"string","default":"EUR"}]}`))(t)

	data := must.Get(older.Encode(nil, ordersField, order{"a", 7}))(t)
	if want := "\x00\x00\x00\x00\x01" + "\x02a\x0e"; string(data) != want {
		t.Errorf("got the bytes %q, want %q", data, want)
	}
	if got := must.Get(newer.Decode(ordersField, data))(t); got != (orderWithCurrency{"a", 7, "EUR"}) {
		t.Errorf("the newer schema read %+v", got)
	}
	data = must.Get(newer.Encode(nil, ordersField, orderWithCurrency{"b", 8, "CZK"}))(t)
	if got := must.Get(older.Decode(ordersField, data))(t); got != (order{"b", 8}) {
		t.Errorf("the older schema read %+v", got)
	}

	incompatible := must.Get(registry.Avro[string](client, `"string"`))(t)
	_, err := incompatible.Decode(ordersField, data)
	wantRecordFailure(t, err, "cannot read data of schema 2")
	if _, err = incompatible.Encode(nil, ordersField, "x"); !errors.Is(err, streams.ErrUnavailable) {
		t.Errorf("got %v for a rejected registration, want ErrUnavailable", err)
	}
	_, err = older.Decode(ordersField, schema.AppendID(nil, 99))
	wantRecordFailure(t, err, "has no schema 99")
	_, err = older.Decode(ordersField, []byte(`{"id":"a"}`))
	wantRecordFailure(t, err, "does not start with a schema ID")
}

func TestReadOnlyClientUsesOnlyRegisteredSchemas(t *testing.T) {
	config := startRegistry(t)
	registering := must.Get(registry.Avro[order](must.Get(registry.New(config))(t), ""))(t)
	config.ReadOnly = true
	readOnly := must.Get(registry.Avro[order](must.Get(registry.New(config))(t), ""))(t)
	if _, err := readOnly.Encode(nil, ordersField, order{}); !errors.Is(err, streams.ErrUnavailable) {
		t.Errorf("got %v before the registration, want ErrUnavailable", err)
	}
	want := must.Get(registering.Encode(nil, ordersField, order{}))(t)
	if diff := cmp.Diff(want, must.Get(readOnly.Encode(nil, ordersField, order{}))(t)); diff != "" {
		t.Error(diff)
	}
}

func TestProtobufWritesThePositionOfItsMessage(t *testing.T) {
	codec := must.Get(registry.Protobuf[*wrapperspb.StringValue](must.Get(registry.New(startRegistry(t)))(t)))(t)
	data := must.Get(codec.Encode(nil, ordersField, wrapperspb.String("a")))(t)
	// StringValue is the eighth message of its file.
	if want := "\x00\x00\x00\x00\x01" + "\x02\x0e" + "\x0a\x01a"; string(data) != want {
		t.Errorf("got the bytes %q, want %q", data, want)
	}
	if got := must.Get(codec.Decode(ordersField, data))(t); got.GetValue() != "a" {
		t.Errorf("got %v", got)
	}
}

// importingMessage stands in for a generated message whose file imports another file.
type importingMessage struct{}

func (importingMessage) ProtoReflect() protoreflect.Message {
	file, _ := importingFile() // The test has checked the error.
	return dynamicpb.NewMessage(file.Messages().Get(0))
}

func importingFile() (protoreflect.FileDescriptor, error) {
	money := &descriptorpb.FileDescriptorProto{
		Name: new("shop/money.proto"), MessageType: []*descriptorpb.DescriptorProto{{Name: new("Money")}},
	}
	files, err := protodesc.NewFiles(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{money}})
	if err != nil {
		return nil, err
	}
	importer := proto.CloneOf(money)
	importer.Name, importer.MessageType[0].Name = new("shop/order.proto"), new("Order")
	importer.Dependency = []string{money.GetName()}
	return protodesc.NewFile(importer, files)
}

func TestProtobufImportsAreRegisteredAsReferences(t *testing.T) {
	must.Get(importingFile())(t)
	config := startRegistry(t)
	codec := must.Get(registry.Protobuf[importingMessage](must.Get(registry.New(config))(t)))(t)
	id, _, _ := schema.ReadID(must.Get(codec.Encode(nil, ordersField, importingMessage{}))(t))
	stored := must.Get(registryAPI(config).SchemaByID(t.Context(), id.String(), "orders-value"))(t)
	if len(stored.Imports) != 1 || !strings.Contains(stored.Imports[0].Text, "message Money") {
		t.Errorf("the registry has %+v", stored)
	}
}

func TestJSONSchemaRejectsAnInvalidValue(t *testing.T) {
	client := must.Get(registry.New(startRegistry(t)))(t)
	codec := must.Get(registry.JSONSchema[order](client, `{"properties":{"total":{"minimum":0}}}`))(t)
	data := must.Get(codec.Encode(nil, ordersField, order{"a", 7}))(t)
	if want := "\x00\x00\x00\x00\x01" + `{"id":"a","total":7}`; string(data) != want {
		t.Errorf("got the bytes %q, want %q", data, want)
	}
	if got := must.Get(codec.Decode(ordersField, data))(t); got != (order{"a", 7}) {
		t.Errorf("got %+v", got)
	}
	_, err := codec.Encode(nil, ordersField, order{"a", -1})
	wantRecordFailure(t, err, "does not match its JSON Schema")
}

func TestAvroRejectsASchemaThatExpandsWithoutInput(t *testing.T) {
	config := startRegistry(t)
	client := must.Get(registry.New(config))(t)
	codec := must.Get(registry.Avro[order](client, ""))(t)
	exponential := `{"type":"record","name":"R0","fields":[]}`
	for i := range 12 {
		exponential = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[
			{"name":"a","type":%s},{"name":"b","type":"R%d"}]}`, i+1, exponential, i)
	}
	for i, c := range []struct{ extraField, failure string }{
		{exponential, "expands to more than"},
		{`{"type":"array","items":"null"}`, "items take no bytes"},
		{`{"type":"array","items":["null","order"]}`, ""},
	} {
		text := `{"type":"record","name":"order","fields":[{"name":"id","type":"string"},
			{"name":"total","type":"long"},{"name":"extra","type":` + c.extraField + `}]}`
		id := must.Get(registryAPI(config).Register(t.Context(), fmt.Sprint("subject", i), "AVRO", text))(t)
		_, err := codec.Decode(ordersField, append(schema.AppendID(nil, id), "\x02a\x0e\x00"...))
		if c.failure != "" {
			wantRecordFailure(t, err, c.failure)
		} else if err != nil {
			t.Error(err)
		}
	}
}

// This test is not parallel, because the start of any instance in the process makes the codec register again.
func TestSchemaIsRegisteredAgainAfterAnInstanceHasConnected(t *testing.T) {
	var id atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"id": %d, "version": 1}`, id.Load())
	}))
	defer server.Close()
	client := must.Get(registry.New(registry.Config{URL: server.URL}))(t)
	b, codec := moldautest.Start(t), must.Get(registry.Avro[int64](client, `"long"`))(t)
	topology := streams.New("app")
	streams.From[string, string](topology, "in").To("out")
	for _, want := range []int32{7, 1_000_007} {
		id.Store(want)
		ctx, cancel := context.WithCancel(t.Context())
		instance := must.Get(topology.Start(ctx, streams.Config{Brokers: b.Addrs(), StateDir: t.TempDir()}))(t)
		if got, _, _ := schema.ReadID(must.Get(codec.Encode(nil, ordersField, 1))(t)); got.Number != want {
			t.Errorf("got the ID %v, want %d", got, want)
		}
		cancel()
		must.OK(t, instance.Wait())
	}
}
