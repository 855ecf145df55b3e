package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// fixture is an audit trail that writes to an in-memory file.
type fixture struct {
	*Trail
	t    *testing.T
	disk *faultfs.FS
	file File
}

func newFixture(t *testing.T, settings ...string) *fixture {
	static, _, err := config.Load(config.Sources{Overrides: append(settings, "moldau.audit.file=/audit")})
	if err != nil {
		t.Fatal(err)
	}
	disk := faultfs.New(memfs.New())
	return &fixture{
		New(static.Broker, slog.New(slog.DiscardHandler)), t, disk, File{FS: disk, Name: "/audit", MaxBytes: 1 << 30},
	}
}

func (w *fixture) decide(principal string, op kmsg.ACLOperation, topic string, allowed bool) {
	w.RecordDecision(Origin{Principal: principal}, acl.Action{Operation: op, Resource: request.Topic(topic)},
		acl.Decision{Allowed: allowed, Reason: acl.NoACL})
}

// serve passes req through the audit wrapper, with a fake handler that returns err for every resource in the request.
func (w *fixture) serve(req kmsg.Request, err error) {
	w.RecordChanges(func(context.Context, *request.Context, kmsg.Request) kmsg.Response {
		return protocol.ErrorResponse(req, err)
	})(w.t.Context(), &request.Context{Key: req.Key()}, req)
}

// take removes the audit file and returns a summary of each of its lines.
func (w *fixture) take() (summaries []string) {
	text, _ := vfs.ReadFile(w.disk, w.file.Name)
	w.disk.Remove(w.file.Name)
	for line := range bytes.Lines(text) {
		var l Line
		if err := json.Unmarshal(line, &l); err != nil {
			w.t.Fatalf("%s: %v", line, err)
		}
		summaries = append(summaries,
			strings.Join(strings.Fields(
				fmt.Sprintln(l.Event, l.Principal, l.Resource, l.Detail, l.Error, l.Count)), " "))
	}
	return summaries
}

func (w *fixture) want(summaries ...string) {
	w.t.Helper()
	if got := w.take(); !slices.Equal(got, summaries) {
		w.t.Errorf("got  %q\nwant %q", got, summaries)
	}
}

func TestAuditFilterNeverHidesDenials(t *testing.T) {
	w := newFixture(t, "moldau.audit.exclude.principals=User:node", "moldau.audit.resource.prefixes=pay")
	for _, allowed := range []bool{true, false} {
		w.decide("User:a", kmsg.ACLOperationRead, "pay\n\"", allowed)
		w.decide("User:a", kmsg.ACLOperationDescribe, "payments", allowed)
		w.decide("User:a", kmsg.ACLOperationRead, "logs", allowed)
		w.decide("User:node", kmsg.ACLOperationRead, "payments", allowed)
	}
	w.RecordLogin(Origin{Principal: "User:node"}, nil)
	w.RecordLogin(Origin{Principal: "User:node"}, errors.New("wrong"))
	w.File.Flush(t.Context(), w.file)
	w.want(`allowed User:a pay " 1`, `denied User:a pay " 1`,
		"denied User:a payments 1", "denied User:a logs 1", "denied User:node payments 1", "login User:node wrong 1")
}

func TestRepeatedEventsAreCountedAndFailedAuditWritesAreRetried(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newFixture(t)
		go w.Run(t.Context())
		go w.File.Run(t.Context(), w.file)
		w.disk.FailNth(3, syscall.ENOSPC)
		for range 100 {
			w.decide("User:a", kmsg.ACLOperationWrite, "t", true)
		}
		time.Sleep(time.Second)
		w.want("allowed User:a t 1")
		time.Sleep(time.Hour)
		w.want("allowed User:a t 99")
		w.decide("User:a", kmsg.ACLOperationWrite, "t", true)
		time.Sleep(time.Second)
		w.want("allowed User:a t 1")
	})
}

func TestRepeatedEventDoesNotAllocate(t *testing.T) {
	w := newFixture(t)
	if n := testing.AllocsPerRun(100, func() { w.decide("User:a", kmsg.ACLOperationWrite, "t", true) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestFullQueueStillAcceptsChangeEvents(t *testing.T) {
	w := newFixture(t)
	const flood = 2 * maxRepeating
	for i := range flood {
		w.decide("User:a", kmsg.ACLOperationRead, fmt.Sprint(i, strings.Repeat("x", 2*maxText)), true)
	}
	w.serve(&kmsg.DeleteGroupsRequest{Groups: []string{strings.Repeat("g", maxText)}}, nil)
	if len(w.repeats) > maxRepeating || w.File.size > maxQueued {
		t.Errorf("%d events and %d bytes are kept", len(w.repeats), w.File.size)
	}
	w.File.Flush(t.Context(), w.file)
	got := w.take()
	kept := len(got) - 2
	if !strings.HasPrefix(got[kept], "change group g") || got[kept+1] != fmt.Sprint("lost ", flood-kept) {
		t.Errorf("after %d lines: %.40q", kept, got[kept:])
	}
}

func TestDenialsBeyondLimitAreAuditedAsOneCountPerClient(t *testing.T) {
	w := newFixture(t)
	for range 2 {
		for i := range maxDenials + 1000 {
			w.decide("User:a", kmsg.ACLOperationRead, fmt.Sprint(i), false)
			w.RecordLogin(Origin{Principal: fmt.Sprint("User:", i)}, errors.New("wrong"))
		}
		w.decide("User:b", kmsg.ACLOperationRead, "t", false)
		w.File.Flush(t.Context(), w.file)
		got := slices.Sorted(slices.Values(w.take()[2*maxDenials:]))
		if !slices.Equal(got, []string{
			"denied User:a various 1", "denied User:a various 999", "denied User:b t 1", "login various 1",
			"login various 999",
		}) {
			t.Fatalf("%d more lines: %.200s", len(got), fmt.Sprint(got))
		}
		// Simulate a reporting interval without events. The audit log then writes the next event in full instead of
		// counting it as a repeat.
		w.writeRepeats()
	}
}

func TestChangeEventsOmitSensitiveValues(t *testing.T) {
	w := newFixture(t)
	req := &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}},
	}
	for _, name := range []string{
		"log.retention.ms", "ssl.key.password", "listener.name.a.plain.sasl.jaas.config", "of.a.plugin",
	} {
		req.Resources[0].Configs = append(req.Resources[0].Configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: new("7")})
	}
	w.serve(req, nil)
	w.serve(req, kerr.InvalidConfig)
	req.ValidateOnly = true
	w.serve(req, nil)
	w.serve(&kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}}, kerr.RequestTimedOut)
	w.File.Flush(t.Context(), w.file)
	w.want("change broker: SET log.retention.ms=7 0",
		"change broker: SET ssl.key.password 0", "change broker: SET listener.name.a.plain.sasl.jaas.config 0",
		"change broker: SET of.a.plugin 0", "change topic t REQUEST_TIMED_OUT 0")
}

// If a controller loses leadership or its client disconnects, the change may still have taken effect.
func TestRequestThatMayHaveTakenEffectIsAuditedDespiteError(t *testing.T) {
	w := newFixture(t)
	for _, err := range []error{context.Canceled, kerr.NotController, kerr.TopicDeletionDisabled} {
		w.serve(&kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}}, err)
	}
	w.serve(&kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, kerr.CoordinatorNotAvailable)
	w.File.Flush(t.Context(), w.file)
	w.want("change topic t UNKNOWN_SERVER_ERROR 0",
		"change topic t NOT_CONTROLLER 0", "change group g COORDINATOR_NOT_AVAILABLE 0")
}

func TestAuditLinesDescribeAdminChanges(t *testing.T) {
	w := newFixture(t)
	configure := func(kind kmsg.ConfigResourceType, name string) kmsg.Request {
		return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kind,
			ResourceName: "1",
			Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: new("7")}},
		}}}
	}
	markers := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: 7, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{2}}},
	}}}
	for want, req := range map[string]kmsg.Request{
		"broker 1: SET listener.name.a.ssl.client.auth=7": configure(kmsg.ConfigResourceTypeBroker,
			"listener.name.a.ssl.client.auth"),
		"broker 1: SET listener.name.a.ssl.key.password": configure(kmsg.ConfigResourceTypeBroker,
			"listener.name.a.ssl.key.password"),
		"broker 1: SET leader.replication.throttled.rate=7": configure(kmsg.ConfigResourceTypeBroker,
			"leader.replication.throttled.rate"),
		"broker-logger 1: SET root=7": configure(kmsg.ConfigResourceTypeBrokerLogger, "root"),
		"group-config 1: SET share.isolation.level=7": configure(kmsg.ConfigResourceTypeGroupConfig,
			"share.isolation.level"),
		"client-metrics 1: SET interval.ms=7": configure(kmsg.ConfigResourceTypeClientMetrics,
			"interval.ms"),
		"quotas of user=a: SET producer_byte_rate=1000000, DELETE request_percentage": &kmsg.AlterClientQuotasRequest{
			Entries: []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("a")}},
				Ops: []kmsg.AlterClientQuotasRequestEntryOp{
					{Key: "producer_byte_rate", Value: 1e6},
					{Key: "request_percentage", Remove: true},
				},
			}},
		},
		"user a: SET password for SCRAM-SHA-512": &kmsg.AlterUserSCRAMCredentialsRequest{
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: "a", Mechanism: 2}},
		},
		"partition t-2 of group g to offset 7": &kmsg.AlterShareGroupOffsetsRequest{
			GroupID: "g",
			Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
				Topic:      "t",
				Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: 2, StartOffset: 7}},
			}},
		},
		"topic t of group g": &kmsg.DeleteShareGroupOffsetsRequest{
			GroupID: "g",
			Topics:  []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "t"}},
		},
		"partition t-2: ABORT the transaction of producer 7": markers,
		"decommission node 3": rpc.NewRequest(operations.AlterDecommissions,
			operations.DecommissionRequest{Start: []int32{3}}),
	} {
		w.serve(req, kerr.ClusterAuthorizationFailed)
		w.serve(req, kerr.RequestTimedOut)
		w.File.Flush(t.Context(), w.file)
		w.want("change " + want + " REQUEST_TIMED_OUT 0")
	}
	w.RecordChanges(func(context.Context, *request.Context, kmsg.Request) kmsg.Response {
		return protocol.ErrorResponse(markers, nil)
	})(t.Context(), &request.Context{ClientID: "broker-1-txn-marker-sender"}, markers)
	dryRun := operations.DecommissionRequest{Start: []int32{3}, DryRun: true}
	w.serve(rpc.NewRequest(operations.AlterDecommissions, dryRun), nil)
	w.File.Flush(t.Context(), w.file)
	w.want()
}

func TestCallsAreAuditedOnlyWithTheirEffects(t *testing.T) {
	w := newFixture(t)
	serve := func(req kmsg.Request, result any) {
		resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
		extension.PutJSON(&resp.UnknownTags, extension.OperationTag, result)
		w.RecordChanges(func(context.Context, *request.Context, kmsg.Request) kmsg.Response {
			return resp
		})(t.Context(), &request.Context{Key: req.Key()}, req)
	}
	guess := operations.PasswordGuess{User: "a", StoredKey: []byte("secret")}
	serve(rpc.NewRequest(operations.CheckPassword, guess), operations.PasswordVerdict{Matches: true})

	allowed, refused := operations.StopDecision{MayStop: true}, operations.StopDecision{}
	serve(rpc.NewRequest(operations.MayStop, operations.MayStopArgs{NodeID: 1}), allowed)
	serve(rpc.NewRequest(operations.MayStop, operations.MayStopArgs{NodeID: 2}), refused)
	serve(rpc.NewRequest(operations.MayStop, operations.MayStopArgs{NodeID: 3, DryRun: true}), allowed)

	keep := operations.DecommissionRequest{Keep: []operations.NodeRange{{First: 0, Last: 3}}}
	serve(rpc.NewRequest(operations.AlterDecommissions, keep), operations.DecommissionChanges{})
	serve(rpc.NewRequest(operations.AlterDecommissions, keep),
		operations.DecommissionChanges{Started: []int32{4}, Canceled: []int32{3}})
	// The repeated ID must not push the last one out of a line of limited length.
	padded := operations.DecommissionRequest{Start: append(slices.Repeat([]int32{4}, maxText), 5)}
	serve(rpc.NewRequest(operations.AlterDecommissions, padded), operations.DecommissionChanges{Started: []int32{5}})

	w.File.Flush(t.Context(), w.file)
	w.want("change allow node 1 to stop 0", "change decommission node 4 0",
		"change cancel the decommission of node 3 0", "change decommission node 5 0")
}

// No matter which file operation fails, the audit files end with the newest lines, complete and in order, and stay
// within their size limit.
func TestFileSinkRecoversFromAnyIOError(t *testing.T) {
	for n, hit := 1, true; hit; n++ {
		w := newFixture(t)
		w.file.MaxBytes = generations * 6
		fault, want := w.disk.FailNth(n, syscall.EIO), []string{}
		for i := 10; i < 34; i++ {
			want = append(want, fmt.Sprint(i))
			for w.file.Write(t.Context(), [][]byte{fmt.Append(nil, i)}) != nil {
				continue
			}
		}
		hit = fault.Hits() > 0
		w.disk.Clear()
		var all []byte
		for g := generations; g >= 0; g-- {
			text, _ := vfs.ReadFile(w.disk, w.file.generation(g))
			all = append(all, text...)
		}
		got := slices.Compact(strings.Fields(string(all)))
		if len(got) < 18 || int64(len(all)) > w.file.MaxBytes || !slices.Equal(got, want[len(want)-len(got):]) {
			t.Fatalf("operation %d failed: %q", n, all)
		}
	}
}

func TestPartiallyWrittenAuditLineDoesNotCorruptNextLine(t *testing.T) {
	w := newFixture(t)
	vfs.WriteFile(w.disk, "/audit", []byte(`{"ti`))
	w.file.Write(t.Context(), [][]byte{[]byte("{}")})
	if text, _ := vfs.ReadFile(w.disk, "/audit"); string(text) != "{\"ti\n{}\n" {
		t.Errorf("%q", text)
	}
}
