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

// fillDistinct sets each field of a message to a different value and each list to two elements.
func fillDistinct(v reflect.Value, next *int) {
	*next++
	switch v.Kind() {
	case reflect.Struct:
		v.Addr().Interface().(interface{ Default() }).Default()
		for i := range v.NumField() {
			// Leave the fields listed below at their defaults. kmsg would encode any other value even in API versions
			// in which Apache Kafka rejects the field.
			if !slices.Contains([]string{
				"Version", "UnknownTags", "ReplicaState", "ReplicaDirectoryID", "HighWatermark", "OfflineLogDirs",
				"CordonedLogDirs",
			}, v.Type().Field(i).Name) {
				fillDistinct(v.Field(i), next)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillDistinct(v.Elem(), next)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fillDistinct(v.Index(0), next)
		fillDistinct(v.Index(1), next)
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

func TestErrorResponsesMatchKafka(t *testing.T) {
	if libs := os.Getenv("KAFKA_LIBS"); *update && libs != "" {
		recordKafkaResponses(t, libs)
	}
	golden, err := os.ReadFile(errorResponses)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(golden)) {
		h, body, wantBytes := parseGoldenLine(t, line)
		req, err := Decode(h, body)
		if err != nil {
			t.Fatal(err)
		}
		want := req.ResponseKind()
		if err := want.ReadFrom(wantBytes); err != nil {
			t.Fatal(err)
		}
		if scram, ok := want.(*kmsg.DescribeUserSCRAMCredentialsResponse); ok {
			for i, user := range req.(*kmsg.DescribeUserSCRAMCredentialsRequest).Users {
				// Kafka omits the user names from a DescribeUserScramCredentials error response, whereas Moldau
				// includes them. Add them to Kafka's response before comparing.
				scram.Results[i].User = user.Name
			}
		}
		got := req.ResponseKind()
		if err := got.ReadFrom(ErrorResponse(req, kafka.Errorf(kerr.PolicyViolation, "no")).AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(normalize(t, want), normalize(t, got)); diff != "" {
			t.Errorf("%s v%d (-Apache Kafka +Moldau):\n%s", KeyName(h.Key), h.Version, diff)
		}
	}
}

func parseGoldenLine(t *testing.T, line string) (h Header, request, response []byte) {
	t.Helper()
	// In the golden file, the hex-encoded request and response have the prefix "x", so that strings.Fields does not
	// drop an empty one.
	fields := strings.Fields(line)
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

// recordKafkaResponses regenerates the golden file by running Apache Kafka's classes on a request of every API key and
// version.
func recordKafkaResponses(t *testing.T, libs string) {
	t.Helper()
	var requests strings.Builder
	eachVersion(func(req kmsg.Request, h Header) {
		fillDistinct(reflect.ValueOf(req).Elem(), new(int))
		fmt.Fprintf(&requests, "%d %d x%x\n", h.Key, h.Version, req.AppendTo(nil))
	})
	java := exec.Command("java", "-cp", filepath.Join(libs, "*"), "testdata/ErrorResponses.java")
	java.Stdin, java.Stderr = strings.NewReader(requests.String()), os.Stderr
	golden, err := java.Output()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(errorResponses, golden, 0o644); err != nil {
		t.Fatal(err)
	}
}

// normalize converts a response to a form that can be compared with Kafka's. It removes error messages, which Kafka
// sets inconsistently, and sorts lists, which Kafka returns in hash map order.
func normalize(t *testing.T, resp kmsg.Response) any {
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

// For every API and version, the error response must be decodable and must contain the error code.
func TestEveryRequestHasAnErrorResponse(t *testing.T) {
	eachVersion(func(req kmsg.Request, h Header) {
		fillDistinct(reflect.ValueOf(req).Elem(), new(int))
		resp := ErrorResponse(req, kafka.Errorf(kerr.PolicyViolation, "no"))
		read := req.ResponseKind()
		if err := read.ReadFrom(resp.AppendTo(nil)); err != nil {
			t.Fatalf("%s v%d: %v", KeyName(h.Key), h.Version, err)
		}
		noErrorField := h.Key == int16(kmsg.DescribeLogDirs) && h.Version < 3
		text := fmt.Sprint(normalize(t, read))
		if resp.GetVersion() != h.Version || !noErrorField && !strings.Contains(text, "ErrorCode:44") {
			t.Errorf("%s v%d: %s", KeyName(h.Key), h.Version, text)
		}
		// An empty request must get an error response too.
		if resp := ErrorResponse(kmsg.RequestForKey(h.Key),
			kerr.PolicyViolation); resp == nil && h.Key != int16(kmsg.Produce) {
			t.Errorf("%s: got no error response", KeyName(h.Key))
		}
	})
	produce := kmsg.NewPtrProduceRequest()
	produce.Acks = 0
	if ErrorResponse(produce, kerr.PolicyViolation) != nil {
		t.Error("a Produce request with acks=0 got an error response")
	}
}
