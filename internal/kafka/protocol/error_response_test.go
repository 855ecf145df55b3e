package protocol

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

const errorResponses = "testdata/error_responses.txt"

// distinct sets every field of a request to something else, lists to two elements.
func distinct(v reflect.Value, next *int) {
	*next++
	switch v.Kind() {
	case reflect.Struct:
		v.Addr().Interface().(interface{ Default() }).Default()
		for i := range v.NumField() {
			// Apache Kafka does not take these in all versions in which kmsg writes them.
			if !slices.Contains([]string{
				"Version", "UnknownTags", "ReplicaState", "ReplicaDirectoryID", "HighWatermark", "OfflineLogDirs", "CordonedLogDirs",
			}, v.Type().Field(i).Name) {
				distinct(v.Field(i), next)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		distinct(v.Elem(), next)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		distinct(v.Index(0), next)
		distinct(v.Index(1), next)
	case reflect.Array:
		v.Index(0).SetUint(uint64(uint8(*next)))
	case reflect.String:
		v.SetString(fmt.Sprint("s", *next))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(int8(*next & 127)))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(uint64(*next & 127))
	case reflect.Float64:
		v.SetFloat(float64(*next))
	}
}

func TestErrorResponsesAreThoseOfApacheKafka(t *testing.T) {
	if libs := os.Getenv("KAFKA_LIBS"); *update && libs != "" {
		askApacheKafka(t, libs)
	}
	answers, err := os.ReadFile(errorResponses)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(answers)) {
		h, body, answer := parseAnswer(t, line)
		req, err := Decode(h, body)
		if err != nil {
			t.Fatal(err)
		}
		want := req.ResponseKind()
		if err := want.ReadFrom(answer); err != nil {
			t.Fatal(err)
		}
		if scram, ok := want.(*kmsg.DescribeUserSCRAMCredentialsResponse); ok {
			for i, user := range req.(*kmsg.DescribeUserSCRAMCredentialsRequest).Users {
				scram.Results[i].User = user.Name // Kafka does not say who has the error.
			}
		}
		got := req.ResponseKind()
		if err := got.ReadFrom(ErrorResponse(req, kafka.Errorf(kerr.PolicyViolation, "no")).AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(comparable(t, want), comparable(t, got)); diff != "" {
			t.Errorf("%s v%d (-Apache Kafka +Moldau):\n%s", KeyName(h.Key), h.Version, diff)
		}
	}
}

func parseAnswer(t *testing.T, line string) (h Header, request, response []byte) {
	t.Helper()
	fields := strings.Fields(line) // Of which one that is empty still has its x.
	_, err := fmt.Sscan(line, &h.Key, &h.Version)
	if err == nil {
		request, err = hex.DecodeString(fields[2][1:])
	}
	if err == nil {
		response, err = hex.DecodeString(fields[3][1:])
	}
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return h, request, response
}

// askApacheKafka writes the answers of its classes to requests of all keys and versions.
func askApacheKafka(t *testing.T, libs string) {
	t.Helper()
	var requests strings.Builder
	eachVersion(func(req kmsg.Request, h Header) {
		distinct(reflect.ValueOf(req).Elem(), new(int))
		fmt.Fprintf(&requests, "%d %d x%x\n", h.Key, h.Version, req.AppendTo(nil))
	})
	java := exec.Command("java", "-cp", filepath.Join(libs, "*"), "testdata/ErrorResponses.java")
	java.Stdin, java.Stderr = strings.NewReader(requests.String()), os.Stderr
	answers, err := java.Output()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(errorResponses, answers, 0o644); err != nil {
		t.Fatal(err)
	}
}

// comparable returns a response without its messages, which Kafka has at some places and not at
// others, and with its lists sorted, which are in the order of Kafka's hash maps.
func comparable(t *testing.T, resp kmsg.Response) any {
	t.Helper()
	encoded, err := json.Marshal(resp)
	if err != nil {
		t.Fatal(err)
	}
	var v any
	if err := json.Unmarshal(encoded, &v); err != nil {
		t.Fatal(err)
	}
	return sorted(v)
}

func sorted(v any) any {
	switch v := v.(type) {
	case map[string]any:
		delete(v, "ErrorMessage")
		for name := range v {
			v[name] = sorted(v[name])
		}
	case []any:
		for i := range v {
			v[i] = sorted(v[i])
		}
		slices.SortFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	}
	return v
}

// Whatever is asked in whatever version, the client finds the error, its message where there
// is a place, and an answer that it can read.
func TestEveryRequestHasAnErrorResponse(t *testing.T) {
	eachVersion(func(req kmsg.Request, h Header) {
		distinct(reflect.ValueOf(req).Elem(), new(int))
		resp := ErrorResponse(req, kafka.Errorf(kerr.PolicyViolation, "no"))
		read := req.ResponseKind()
		if err := read.ReadFrom(resp.AppendTo(nil)); err != nil {
			t.Fatalf("%s v%d: %v", KeyName(h.Key), h.Version, err)
		}
		noPlace := h.Key == int16(kmsg.DescribeLogDirs) && h.Version < 3
		if text := fmt.Sprint(comparable(t, read)); resp.GetVersion() != h.Version || !noPlace && !strings.Contains(text, "ErrorCode:44") {
			t.Errorf("%s v%d: %s", KeyName(h.Key), h.Version, text)
		}
		// One that names nothing.
		if resp := ErrorResponse(kmsg.RequestForKey(h.Key), kerr.PolicyViolation); resp == nil && h.Key != int16(kmsg.Produce) {
			t.Errorf("%s has no answer", KeyName(h.Key))
		}
	})
	produce := kmsg.NewPtrProduceRequest()
	if produce.Acks = 0; ErrorResponse(produce, kerr.PolicyViolation) != nil {
		t.Error("a client that waits for no answer gets one")
	}
}
