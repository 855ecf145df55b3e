package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
	"moldau.dev/moldau/internal/security/sasl"
)

// awaitAuditLine waits until a line of an audit file has the given fields.
func awaitAuditLine(t *testing.T, file, want string) {
	t.Helper()
	must.Eventually(t, want, func() error {
		text, _ := os.ReadFile(file)
		for line := range bytes.Lines(text) {
			var l audit.Line
			_ = json.Unmarshal(line, &l)
			got := fmt.Sprintln(l.Event, l.Principal, l.Service, l.ServiceHost, l.Host, l.Request, l.Resource, l.Detail,
				l.Rule)
			if strings.HasPrefix(strings.Join(strings.Fields(got), " "), want) {
				return nil
			}
		}
		return fmt.Errorf("the audit log is:\n%s", text)
	})
}

func TestOnlyNodesAndServicesCanWorkForAUser(t *testing.T) {
	t.Parallel()
	controllerAudit, brokerAudit := filepath.Join(t.TempDir(), "audit"), filepath.Join(t.TempDir(), "audit")
	controller := startNodeOnDisk(t, securedSettings("process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0",
		"moldau.audit.file="+controllerAudit)...)
	n := startNodeOnDisk(t, securedSettings("process.roles=broker", "node.id=2", "listeners=PLAINTEXT://127.0.0.1:0",
		"controller.quorum.bootstrap.servers="+controller.Addr("CONTROLLER").String(),
		"moldau.audit.file="+brokerAudit, "moldau.audit.exclude.principals=User:hidden")...)
	n.grant(acl.Allow)
	workFor := func(principal string) usertag.User {
		return usertag.User{Principal: principal, Addr: netip.MustParseAddr("2001:db8::1")}
	}

	forAlice := client.WorkFor("test", workFor("User:alice"))
	must.Get(kadm.NewClient(n.client(loginAs("root"), forAlice)).CreateTopic(t.Context(), 1, 1, nil, "t"))(t)
	awaitAuditLine(t, controllerAudit, "change User:alice User:root 127.0.0.1 2001:db8::1 CreateTopics topic t")
	n.produce("t", 0, 1, loginAs("root"), client.WorkFor("test", workFor("User:hidden")))
	awaitAuditLine(t, brokerAudit, "allowed User:hidden User:root 127.0.0.1 2001:db8::1 Produce t")
	n.consume("t", 1, loginAs("root"), forAlice)
	awaitAuditLine(t, brokerAudit, "allowed User:alice User:root 127.0.0.1 2001:db8::1 Fetch t ALLOW")

	n.consume("t", 1, loginAs("alice"), client.WorkFor("test", workFor("User:CN=b-1, O=ü")))
	awaitAuditLine(t, brokerAudit, "allowed User:alice 127.0.0.1 Fetch t")
	var metrics bytes.Buffer
	must.OK(t, n.shared.metrics.Write(t.Context(), &metrics))
	if strings.Contains(metrics.String(), extension.UserSeparator) {
		t.Error("the metrics reveal a user")
	}
}

func TestWithoutACLsOnlyNodesCanWorkForAUser(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string][]string{
		"no authorizer": {"authorizer.class.name=", "super.users="},
		"no ACL":        {"allow.everyone.if.no.acl.found=true"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "audit")
			n := startNodeOnDisk(t, securedSettings(append(settings, "moldau.audit.file="+file)...)...)
			forBob := client.WorkFor("test", usertag.User{Principal: "User:bob", Addr: netip.MustParseAddr("10.0.0.9")})
			for user, origin := range map[string]string{
				"alice": "User:alice 127.0.0.1", "root": "User:bob User:root 127.0.0.1 10.0.0.9",
			} {
				must.Get(kadm.NewClient(n.client(loginAs(user), forBob)).CreateTopic(t.Context(), 1, 1, nil, user))(t)
				awaitAuditLine(t, file, "change "+origin+" CreateTopics topic "+user)
			}
		})
	}
}

func TestNodeWarnsIfAnyClientCanChooseTheAuditedUser(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New(), "moldau.audit.topic=_audit")
	var warnings atomic.Int32
	n.cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if bytes.Contains(line, []byte("can choose the principal in the audit log")) {
			warnings.Add(1)
		}
	}), nil))
	n.start()
	for _, user := range []string{"User:alice", "User:bob"} {
		must.OK(t, n.client(client.WorkFor("test", usertag.User{Principal: user})).Ping(t.Context()))
	}
	if warnings.Load() != 1 {
		t.Errorf("the node has warned %d times", warnings.Load())
	}
}

// fillList fills one list of a request with elements that have distinct names.
func fillList(list reflect.Value, size int) {
	list.Set(reflect.MakeSlice(list.Type(), size, size))
	for i := range size {
		element := list.Index(i)
		if element.Kind() == reflect.Struct {
			element.Addr().MethodByName("Default").Call(nil)
			for j := range element.NumField() {
				setName(element.Field(j), i)
			}
		}
		setName(element, i)
	}
}

func setName(v reflect.Value, i int) {
	switch v.Type() {
	case reflect.TypeFor[string]():
		v.SetString("n" + strconv.Itoa(i))
	case reflect.TypeFor[*string]():
		v.Set(reflect.ValueOf(new("n" + strconv.Itoa(i))))
	case reflect.TypeFor[kmsg.ConfigResourceType]():
		v.SetInt(int64(kmsg.ConfigResourceTypeTopic))
	}
}

// The test counts allocations, because they do not depend on the speed of the machine. It must not run in parallel.
func TestDeniedListsCostLittleMoreThanDecoding(t *testing.T) {
	const elements, maxAllocationsPerElement = 2000, 20
	n := startNodeOnDisk(t, securedSettings("moldau.audit.file="+filepath.Join(t.TempDir(), "audit"))...)
	offered := must.Get(kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), n.client(loginAs("alice"))))(t)
	for _, api := range offered.ApiKeys {
		for _, version := range []int16{api.MinVersion, api.MaxVersion} {
			fields := reflect.TypeOf(kmsg.RequestForKey(api.ApiKey)).Elem()
			for i := range fields.NumField() {
				if f := fields.Field(i).Type; f.Kind() != reflect.Slice || f.Elem().Kind() == reflect.Uint8 {
					continue
				}
				req := kmsg.RequestForKey(api.ApiKey)
				req.SetVersion(min(version, req.MaxVersion()))
				if produce, ok := req.(*kmsg.ProduceRequest); ok {
					produce.Acks = 1
				}
				fillList(reflect.ValueOf(req).Elem().Field(i), elements)
				conn, frame := n.dial("PLAINTEXT"), frameOf(req, 1)
				must.Get(sasl.Login(t.Context(), plain.Auth{User: "alice", Pass: "hush-alice"}.AsMechanism(), "",
					roundTripperOn(conn)))(t)
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				must.Get(conn.Write(frame))(t)
				_, _ = readFrame(conn) // The broker closes the connection after some invalid requests.
				runtime.ReadMemStats(&after)
				conn.Close()
				if cost := (after.Mallocs - before.Mallocs) / elements; cost > maxAllocationsPerElement {
					t.Errorf("%s v%d: %d allocations for each element of %s", kmsg.NameForKey(api.ApiKey),
						req.GetVersion(), cost, fields.Field(i).Name)
				}
			}
		}
	}
}

func TestLongErrorMessageIsTruncatedInResponse(t *testing.T) {
	t.Parallel()
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: strings.Repeat("x", 1<<15-1)}}
	resp := must.Get(req.RequestWith(t.Context(), startNode(t).client()))(t)
	if size := len(*resp.Results[0].ErrorMessage); size >= 1<<15 {
		t.Errorf("the message has %d bytes", size)
	}
}

func TestListenerWithClientAuthNeedsTrustStore(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New(), newTestCA(t).settings("ssl.client.auth=required", "ssl.truststore.location=")...)
	if _, err := Start(t.Context(), n.cfg); err == nil || !strings.Contains(err.Error(), "any public CA") {
		t.Errorf("got %v, want an error about the missing trust store", err)
	}
}
