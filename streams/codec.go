package streams

import (
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/internal/streams/task"
)

// A Codec converts keys or values of type T to bytes and back. Most types need none: the package documentation lists
// the defaults. Package moldau.dev/moldau/streams/registry has codecs that use a schema registry.
//
// A codec is never called for null. It must be safe for concurrent use. A codec for keys must always encode equal keys
// as the same bytes, because the bytes select the partition and the entry in a store.
//
// In Apache Kafka: Serde.
type Codec[T any] interface {
	// Format names the encoding in the plan, for example "json". If the format of a store differs from that of the
	// running version, the application treats the state as lost. Keep the name while old data stays readable.
	Format() string
	// Encode appends the encoding of value to dst, and returns the extended slice.
	Encode(dst []byte, field Field, value T) ([]byte, error)
	// Decode returns the value that data encodes. The result must not refer to data, because the caller reuses it.
	Decode(field Field, data []byte) (T, error)
}

// A Field tells a [Codec] where the data is stored.
type Field struct {
	// Topic is the name of the topic. For a store, it is the name of the changelog topic.
	Topic string
	// IsKey is true for the key of a record, and false for its value.
	IsKey bool
}

// adapter makes a Codec usable by package task.
type adapter[T any] struct {
	codec Codec[T]
	box   func(T) any
}

func adapt[T any](codec Codec[T]) *adapter[T] { return &adapter[T]{codec, boxer[T]()} }

// Type implements bridge.Typed.
func (*adapter[T]) Type() reflect.Type { return reflect.TypeFor[T]() }

// Format implements task.Codec.
func (a *adapter[T]) Format() string { return a.codec.Format() }

// Encode implements task.Codec.
func (a *adapter[T]) Encode(dst []byte, field task.Field, value any) ([]byte, error) {
	typed, ok := value.(T)
	if !ok {
		return nil, fmt.Errorf("got a value of type %T, but the topology has the type %v there", value, a.Type())
	}
	return a.codec.Encode(dst, Field(field), typed)
}

// Decode implements task.Codec.
func (a *adapter[T]) Decode(field task.Field, data []byte) (any, error) {
	value, err := a.codec.Decode(Field(field), data)
	if err != nil {
		return nil, err
	}
	return a.box(value), nil
}

// defaultCodec returns the codec that follows from the type T. The error says why there is none.
func defaultCodec[T any]() (Codec[T], error) {
	t, message := reflect.TypeFor[T](), reflect.TypeFor[proto.Message]()
	if p := newPrimitive(t); p != nil {
		return primitiveCodec[T]{p}, nil
	}
	switch {
	case t.Kind() == reflect.Pointer && t.Implements(message):
		var zero T
		return protobufCodec[T]{any(zero).(proto.Message)}, nil
	case reflect.PointerTo(t).Implements(message):
		return nil, fmt.Errorf("a Protobuf message must be used as the pointer *%v", t)
	}
	return JSON[T](), checkJSON(t, map[reflect.Type]bool{})
}

// protobufCodec encodes a generated Protobuf message without any prefix.
type protobufCodec[T any] struct {
	// prototype is a nil pointer of type T.
	prototype proto.Message
}

// Format implements Codec.
func (protobufCodec[T]) Format() string { return "protobuf" }

// Encode implements Codec.
func (protobufCodec[T]) Encode(dst []byte, _ Field, value T) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, any(value).(proto.Message))
}

// Decode implements Codec.
func (c protobufCodec[T]) Decode(_ Field, data []byte) (T, error) {
	message := c.prototype.ProtoReflect().New().Interface()
	return message.(T), proto.Unmarshal(data, message)
}
