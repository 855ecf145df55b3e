package rpc

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// grants is a Caller that has the listed permissions.
type grants []kmsg.ACLOperation

func (g grants) AuthorizeOnCluster(op kmsg.ACLOperation) error {
	if !slices.Contains(g, op) {
		return kerr.ClusterAuthorizationFailed
	}
	return nil
}

func echo[T any](_ context.Context, _ grants, args T) (T, error) { return args, nil }

// server returns a Sender that dispatches to the handlers. Like Apache Kafka, it ignores a call that it does not know.
func server(caller grants, handlers ...Handler) Sender {
	return func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		resp, err := Dispatch(ctx, handlers, caller, req)
		if resp == nil && err == nil {
			return req.ResponseKind(), nil
		}
		return resp, err
	}
}

func TestTableIsConsistent(t *testing.T) {
	for i, d := range Table {
		if definitionOf(d.Name) != &Table[i] {
			t.Errorf("%s: the name is not unique", d.Name)
		}
		if d.Permission == 0 || d.MaxRequest <= 0 || d.MaxResponse <= 0 {
			t.Errorf("%s: the permission or a limit is missing", d.Name)
		}
		if tagsOf(d.Carrier.API.Request()) == nil || tagsOf(d.Carrier.API.Request().ResponseKind()) == nil {
			t.Errorf("%s: tagsOf does not know the API", d.Name)
		}
		for _, other := range Table[:i] {
			if *other.Carrier == *d.Carrier && !d.Carrier.IsShared {
				t.Errorf("%s: the carrier belongs to %s", d.Name, other.Name)
			}
		}
	}
}

// The expected requests are built in the way of release 0.3.0, with which a rolling upgrade must interoperate.
func TestRequestsMatchPreviousRelease(t *testing.T) {
	describeCluster := func(version int16, endpoint int8) kmsg.Request {
		return &kmsg.DescribeClusterRequest{Version: version, EndpointType: endpoint}
	}
	list := &kmsg.ListPartitionReassignmentsRequest{
		TimeoutMillis: 5, Topics: []kmsg.ListPartitionReassignmentsRequestTopic{},
	}
	reassign := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 5}
	for _, test := range []struct {
		name    string
		want    kmsg.Request
		tag     uint32
		payload string
	}{
		{"status", describeCluster(2, 1), 20_080, `{"method":"status","args":7}`},
		{"diskless", describeCluster(2, 1), 20_190, "7"},
		{"relay", describeCluster(0, 1), 20_000, "7"},
		{"node-report", describeCluster(0, 1), 20_050, "7"},
		{"controller-report", describeCluster(2, 2), 20_050, "7"},
		{"DescribeBalancer", list, 20_002, `{"method":"DescribeBalancer","args":7}`},
		{"may-stop", reassign, 20_002, `{"method":"may-stop","args":7}`},
		{"restore-step", kmsg.NewPtrAllocateProducerIDsRequest(), 20_090, "7"},
		{"report-store-view", kmsg.NewPtrAllocateProducerIDsRequest(), 20_091, "7"},
		{"change-mirror", kmsg.NewPtrAllocateProducerIDsRequest(), 20_180, "7"},
	} {
		tagsOf(test.want).Set(test.tag, []byte(test.payload))
		send := func(_ context.Context, got kmsg.Request) (kmsg.Response, error) {
			if got.Key() != test.want.Key() || !bytes.Equal(got.AppendTo(nil), test.want.AppendTo(nil)) {
				t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
			}
			return got.ResponseKind(), nil
		}
		if test.tag == 20_002 {
			send = WithTimeout(send, 5)
		}
		if _, err := Call(t.Context(), send, Method[int, int]{test.name}, 7); !errors.Is(err, ErrUnsupported) {
			t.Errorf("%s: got %v for a response without the tag, want ErrUnsupported", test.name, err)
		}
	}
}

func TestDispatchChecksPermissionAndSizeBeforeItDecodes(t *testing.T) {
	text := func(size int) string { return strings.Repeat("x", size) }
	denied := kerr.ClusterAuthorizationFailed
	for name, test := range map[string]struct {
		method string
		caller grants
		// args is malformed if it is a string, because the handlers expect a list.
		args any
		want error
	}{
		"allowed":                    {"traffic", grants{describe}, []string{}, nil},
		"denied":                     {"traffic", grants{alter}, "", denied},
		"too large":                  {"delay.clock", grants{clusterAction}, text(small), kerr.MessageTooLarge},
		"malformed":                  {"traffic", grants{describe}, "", kerr.InvalidRequest},
		"not served":                 {"start-check", nil, "", ErrUnsupported},
		"authorized by the handler":  {"mirror-stop", nil, []string{}, nil},
		"large, from a client":       {"status", grants{describe}, text(small), denied},
		"large, for a mirror":        {"mirror-stop", nil, text(small), denied},
		"large, from administrators": {"status", grants{describe, alter}, []string{text(small)}, nil},
		"large, from a broker":       {"backup-step", grants{clusterAction}, []string{text(small)}, nil},
	} {
		var handlers []Handler
		for _, served := range []string{"traffic", "status", "delay.clock", "mirror-stop", "backup-step"} {
			handlers = append(handlers, Handle(Method[[]string, []string]{served}, echo))
		}
		_, err := Call(t.Context(), server(test.caller, handlers...), Method[any, any]{test.method}, test.args)
		if !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

func TestHostileFieldIsNeitherParsedNorRunAsAnOrdinaryRequest(t *testing.T) {
	handlers := []Handler{Handle(Method[[]string, []string]{"status"}, echo)}
	for name, test := range map[string]struct {
		payload string
		want    error
	}{
		"not JSON":  {"status", nil},
		"truncated": {`{"method":"status","args":[]`, nil},
		"long name": {`{"method":"` + strings.Repeat("\xff", 1<<20) + `"}`, nil},
		"two calls": {`{"method":"status","args":[],"method":"traffic"}`, kerr.InvalidRequest},
		"repeated arguments": {
			`{"method":"status"` + strings.Repeat(`,"args":[]`, small) + "}", kerr.ClusterAuthorizationFailed,
		},
	} {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.UnknownTags.Set(toBroker.Tag, []byte(test.payload))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		resp, err := Dispatch(t.Context(), handlers, grants{describe}, req)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > small {
			t.Errorf("%s: allocated %d bytes", name, allocated)
		}
		if !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
		if isEmpty := resp != nil && tagsOf(resp).Len() == 0; err == nil && !isEmpty {
			t.Errorf("%s: got %+v, want an empty response", name, resp)
		}
	}
}

func TestRawPayloadIsNotCopied(t *testing.T) {
	method := Method[Raw, Raw]{"diskless"}
	sent := Raw("batch")
	got, err := Call(t.Context(), server(grants{clusterAction}, Handle(method, echo)), method, sent)
	if err != nil || &got[0] != &sent[0] {
		t.Errorf("got %q and %v, want the same memory", got, err)
	}
}

func TestOversizedResultIsNotDecoded(t *testing.T) {
	method := Method[int, Raw]{"report-store-view"}
	handler := Handle(method, func(_ context.Context, _ grants, size int) (Raw, error) { return make(Raw, size), nil })
	for size, want := range map[int]error{small: nil, small + 1: kerr.MessageTooLarge} {
		if _, err := Call(t.Context(), server(nil, handler), method, size); !errors.Is(err, want) {
			t.Errorf("%d bytes: got %v, want %v", size, err, want)
		}
	}
}
