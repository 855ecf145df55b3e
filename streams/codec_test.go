package streams

import (
	"encoding/hex"
	"encoding/json"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"moldau.dev/moldau/internal/streams/task"
)

type userID string

func mustAdapt[T any](t testing.TB) task.Codec {
	t.Helper()
	codec, err := defaultCodec[T]()
	if err != nil {
		t.Fatal(err)
	}
	return adapt(codec)
}

func checkEncoding[T any](t *testing.T, value T, format, wantHex string) {
	t.Helper()
	codec := mustAdapt[T](t)
	data, err := codec.Encode([]byte("prefix"), task.Field{}, value)
	if got := hex.EncodeToString(data); err != nil || got != hex.EncodeToString([]byte("prefix"))+wantHex {
		t.Fatalf("%T %v: got %s and %v, want the prefix and %s", value, value, got, err, wantHex)
	}
	decoded, err := codec.Decode(task.Field{}, data[len("prefix"):])
	clear(data) // The result must not refer to the data.
	if err != nil || !cmp.Equal(any(value), decoded, protocmp.Transform()) {
		t.Errorf("%T %v: decoding returned %v and %v", value, value, decoded, err)
	}
	if codec.Format() != format {
		t.Errorf("%T: got the format %s, want %s", value, codec.Format(), format)
	}
}

func TestDefaultCodecsHaveTheEncodingsOfJava(t *testing.T) {
	checkEncoding(t, "čaj", "string", "c48d616a")
	checkEncoding(t, userID("a"), "string", "61")
	checkEncoding(t, []byte{}, "bytes", "")
	checkEncoding(t, json.RawMessage("1"), "bytes", "31")
	checkEncoding(t, new(userID("a")), "string", "61")
	checkEncoding(t, new(int16(1)), "int16", "0001")
	checkEncoding(t, true, "bool", "01")
	checkEncoding(t, new(false), "bool", "00")
	checkEncoding(t, uint(258), "uint64", "0000000000000102")
	checkEncoding(t, uintptr(1), "json", "31")
	checkEncoding(t, int8(-2), "int8", "fe")
	checkEncoding(t, int16(-2), "int16", "fffe")
	checkEncoding(t, int32(258), "int32", "00000102")
	checkEncoding(t, -2, "int64", "fffffffffffffffe")
	checkEncoding(t, time.Duration(1), "int64", "0000000000000001")
	checkEncoding(t, uint64(math.MaxUint64), "uint64", "ffffffffffffffff")
	checkEncoding(t, float32(1.5), "float32", "3fc00000")
	checkEncoding(t, -1.5, "float64", "bff8000000000000")
	checkEncoding(t, wrapperspb.String("a"), "protobuf", "0a0161")
	checkEncoding(t, struct{ A string }{"<"}, "json", hex.EncodeToString([]byte(`{"A":"<"}`)))
}

func TestMalformedPrimitivesAreRejected(t *testing.T) {
	for _, codec := range []task.Codec{mustAdapt[int64](t), mustAdapt[float32](t), mustAdapt[bool](t)} {
		for _, data := range []string{"", "7", "123456789"} {
			if value, err := codec.Decode(task.Field{}, []byte(data)); err == nil {
				t.Errorf("%s decoded %q as %v", codec.Format(), data, value)
			}
		}
	}
}

func TestPrimitiveCodecsAllocateOnlyTheirResult(t *testing.T) {
	for _, test := range []struct {
		codec task.Codec
		value any
		// decoding counts the interface value, and the copy of the bytes if there is one.
		decoding float64
	}{
		{mustAdapt[userID](t), userID("alice"), 2},
		{mustAdapt[[]byte](t), []byte("alice"), 2},
		{mustAdapt[int64](t), int64(1000), 1},
	} {
		buffer := make([]byte, 0, 16)
		encoding := testing.AllocsPerRun(10, func() {
			buffer, _ = test.codec.Encode(buffer[:0], task.Field{}, test.value)
		})
		decoding := testing.AllocsPerRun(10, func() { _, _ = test.codec.Decode(task.Field{}, buffer) })
		if encoding > 0 || decoding > test.decoding {
			t.Errorf("%T: got %v allocations to encode and %v to decode", test.value, encoding, decoding)
		}
	}
}

func codecError[T any]() error {
	_, err := defaultCodec[T]()
	return err
}

func TestTypesThatJSONCannotReadBackAreRejected(t *testing.T) {
	type hidden struct{ _ int }
	for want, err := range map[string]error{
		"hidden has no exported fields":         codecError[[]*hidden](),
		"field C: JSON cannot encode chan int":  codecError[struct{ C chan int }](),
		"JSON cannot encode func()":             codecError[func()](),
		"cannot decode the interface io.Reader": codecError[io.Reader](),
		"a map with keys of type float64":       codecError[map[float64]int](),
		"the pointer *wrapperspb.StringValue":   codecError[wrapperspb.StringValue](),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	type tree struct {
		Children map[int]*tree
		Created  time.Time
		Extra    any
		Set      map[string]struct{}
		Done     chan int `json:"-"`
	}
	if err := codecError[tree](); err != nil {
		t.Error(err)
	}
}

func TestOnlyNilIsNull(t *testing.T) {
	var pointer *int
	for i, value := range []any{
		toAny(pointer), toAny([]byte(nil)), toAny([]int(nil)), toAny(map[int]int(nil)),
		toAny[any](nil), toAny[any](pointer),
	} {
		if value != nil {
			t.Errorf("nil value %d is not null", i)
		}
	}
	for i, value := range []any{toAny(0), toAny(""), toAny([]byte{}), toAny([]int{}), toAny[any](0)} {
		if value == nil {
			t.Errorf("empty value %d is null", i)
		}
	}
}

func FuzzPrimitiveCodecsRoundTrip(f *testing.F) {
	f.Add([]byte{1})
	f.Add([]byte("12345678"))
	codecs := []task.Codec{
		mustAdapt[string](f), mustAdapt[[]byte](f), mustAdapt[bool](f), mustAdapt[int16](f), mustAdapt[int](f),
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, codec := range codecs {
			value, err := codec.Decode(task.Field{}, data)
			if err != nil {
				continue
			}
			if again, err := codec.Encode(nil, task.Field{}, value); err != nil || string(again) != string(data) {
				t.Errorf("%s turned %q into %q and %v", codec.Format(), data, again, err)
			}
		}
	})
}
