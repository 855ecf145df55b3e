package node_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// This file tests the authorization of every API against Apache Kafka's behavior. Each API is called on every listener
// that serves it, and also inside an Envelope request. The callers are users with no permissions, with all permissions,
// with exactly one permission, and with all permissions but one.
//
// The files in testdata/acl_matrix contain the requests and the responses of Apache Kafka with its StandardAuthorizer:
// the error codes, the authorized operations, and the resources that are visible. `go test` compares Moldau with these
// files, and fails if Moldau serves an API that has no request in them. If KAFKA_LIBS is set, it also compares Apache
// Kafka with the files. `go test -run AuthorizationMatrix -rewrite` regenerates the expected responses.

func TestMoldauEnforcesACLsLikeApacheKafka(t *testing.T) {
	if flag.Lookup("rewrite").Value.String() == "true" {
		t.Fatal("only Apache Kafka may rewrite the expected responses: add -run AuthorizationMatrix")
	}
	t.Parallel()
	n := newACLNode(t, slices.Repeat([]string{"127.0.0.1:0"}, 4))
	hooks := nodehooks.Hooks{FS: memfs.New(), OnReady: func(p nodehooks.Probe) { n.denials = p.AuthorizationDenials }}
	running, err := broker.Start(t.Context(), nodehooks.With(broker.Config{
		Properties: n.settings,
		Overrides:  []string{"log.dirs=/data", "moldau.http.listener="},
		LogLevel:   new(slog.LevelVar),
	}, hooks))
	must.OK(t, err)
	n.addresses["broker"] = running.Addr("B").String()
	n.addresses["controller"] = running.Addr("C").String()
	t.Cleanup(func() { must.OK(t, running.Shutdown(context.Background())) })
	m := runACLMatrix(n)
	for at := range n.addresses {
		for _, key := range n.advertisedAPIs(at) {
			if !slices.Contains(m.sentKeys[at], key) {
				t.Errorf("the %[2]s serves %[1]s, but its authorization is not tested: "+
					"add a request to testdata/acl_matrix/matrix", protocol.KeyName(key), at)
			}
		}
	}
}

func TestApacheKafkaAuthorizationMatrix(t *testing.T) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Skip(err)
	}
	must.OK(t, err)
	addresses := testport.Addresses(t, 4)
	n := newACLNode(t, addresses)
	kafka, err := install.NewNode(apachekafka.Options{
		LogDirs:    []string{t.TempDir()},
		WorkDir:    t.TempDir(),
		Properties: n.settings,
	})
	must.OK(t, err)
	must.OK(t, kafka.Format(t.Context(), "4L6g3nShT-eMCtK--X86sw", ""))
	running, err := kafka.Start(t.Context())
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, running.Kill()) })
	runACLMatrix(n)
}

// aclMatrix holds the state of one run of the authorization test cases in testdata against one node.
type aclMatrix struct {
	*aclNode
	// values holds alternating placeholders and replacements, as strings.NewReplacer expects them.
	values []string
	// disposable is the name of a topic that requests may delete. It is empty after a deletion, until the next request
	// needs such a topic.
	disposable   string
	disposableID [16]byte
	sentKeys     map[string][]int16
	requests     int
}

func runACLMatrix(n *aclNode) *aclMatrix {
	grant := &kmsg.CreateACLsRequest{Version: 3}
	for _, u := range n.users {
		for _, b := range u.acls {
			grant.Creations = append(grant.Creations, b.ToCreation())
		}
	}
	n.retryUntilOK("broker", grant, "")
	m := &aclMatrix{aclNode: n, sentKeys: map[string][]int16{}, values: []string{
		"$t1", formatUUIDBytes(n.createTopic("t1")), "$t2", formatUUIDBytes(n.createTopic("t2")), "$unknown",
		formatUUIDBytes([16]byte{1, 2, 3}),
		"$batch", batch(record.NewOptions(0)), "$transactional",
		batch(record.Options{Transactional: true, ProducerID: 999}),
	}}
	var differences []string
	for _, file := range []string{"testdata/acl_matrix/matrix", "testdata/acl_matrix/acls"} {
		datadriven.RunTest(n.t, file, func(_ *testing.T, d *datadriven.TestData) string {
			got := m.run(d)
			if got != d.Expected && flag.Lookup("rewrite").Value.String() != "true" {
				differences = append(differences,
					fmt.Sprintf("%s: %s\nwant (from Apache Kafka):\n%s\ngot:\n%s", d.Pos, d.Cmd, d.Expected, got))
				// The differences are reported after the loop. Return the expected text, so that the datadriven library
				// continues with the rest of the test file.
				return d.Expected
			}
			return got
		})
	}
	for _, d := range differences {
		n.t.Error(d)
	}
	m.checkRegularExpressions()
	n.t.Logf("%d requests of %d users", m.requests, len(n.users))
	return m
}

// run executes one directive. The comment at the top of testdata/acl_matrix/matrix describes the directives.
func (m *aclMatrix) run(d *datadriven.TestData) string {
	m.awaitMetadata()
	var routes grouping
	for _, at := range argument(d, "at", "broker") {
		for _, version := range argument(d, "v", "0") {
			switch {
			case d.HasArg("prepare"):
				if resp, ok := m.retryUntilOK(at, m.request(d, root, version), "").(*kmsg.InitProducerIDResponse); ok {
					m.values = append(m.values, "$producer", fmt.Sprint(resp.ProducerID), "$epoch",
						fmt.Sprint(resp.ProducerEpoch))
				}
			case d.HasArg("root"):
				routes.add(at+" v"+version, "  "+summary(m.send(root, at, m.request(d, root, version)))+"\n")
			default:
				summaries := m.sendAsAllUsers(d, at, version)
				routes.add(at+" v"+version, summaries)
				if d.HasArg("same-as-controller") && m.denials != nil {
					if atController := m.sendAsAllUsers(d, "controller", version); atController != summaries {
						routes.add("controller", atController)
					}
				}
			}
		}
	}
	return routes.format("%s:\n%s", ", ")
}

func (m *aclMatrix) sendAsAllUsers(d *datadriven.TestData, at, version string) string {
	var all grouping
	summaries := map[*user]string{}
	for _, u := range m.users {
		req := m.request(d, u.name, version)
		resp, logged := m.sendAndCheckLog(u.name, at, req)
		summaries[u] = summary(resp)
		if !logged && denialPattern.MatchString(summaries[u]) && !d.HasArg("no-hint") {
			summaries[u] += ", and the log has no hint"
		}
		if d.HasArg("without-ids") {
			summaries[u] = strings.ReplaceAll(summaries[u], " #", "")
		}
		if summaries[u] != summaries[u.baseline] {
			all.add(u.label, summaries[u])
		}
		deleted, ok := resp.(*kmsg.DeleteTopicsResponse)
		if ok && slices.ContainsFunc(deleted.Topics,
			func(t kmsg.DeleteTopicsResponseTopic) bool { return t.ErrorCode == 0 }) {
			m.disposable = ""
		}
		m.sentKeys[at] = append(m.sentKeys[at], req.Key())
		m.requests++
	}
	return all.format("  %s\n    %s\n", " ")
}

// denialPattern matches authorization errors in a response summary. It ignores errors in fields such as
// ConfigErrorCode. Those do not mean that the request was denied: a topic is created even if the user may not describe
// its configs.
var denialPattern = regexp.MustCompile(`\B!\w+_AUTHORIZATION_FAILED`)

// sendAndCheckLog is like send, but also reports whether the node logged an authorization denial. It always reports
// true for Apache Kafka.
func (m *aclMatrix) sendAndCheckLog(username, at string, req kmsg.Request) (resp kmsg.Response, logged bool) {
	if m.denials == nil {
		return m.send(username, at, req), true
	}
	before := m.denials()
	return m.send(username, at, req), m.denials() > before
}

func (m *aclMatrix) request(d *datadriven.TestData, username, version string) kmsg.Request {
	if m.disposable == "" && strings.Contains(d.Input, "$disposable") {
		m.disposable = m.newName()
		m.disposableID = m.createTopic(m.disposable)
	}
	text := strings.NewReplacer(append(m.values, "$disposableID", formatUUIDBytes(m.disposableID), "$disposable",
		m.disposable, "$user", username, "$new", m.newName())...).Replace(d.Input)
	for key := range int16(kmsg.MaxKey + 1) {
		if protocol.KeyName(key) != d.Cmd {
			continue
		}
		req := kmsg.RequestForKey(key)
		fields := json.NewDecoder(strings.NewReader(text))
		fields.DisallowUnknownFields()
		v, err := strconv.ParseInt(version, 10, 16)
		if err = errors.Join(err, fields.Decode(req)); err != nil {
			d.Fatalf(m.t, "%v", err)
		}
		req.SetVersion(int16(v))
		if timed, ok := req.(kmsg.SetTimeoutRequest); ok {
			timed.SetTimeout(120_000)
		}
		return req
	}
	d.Fatalf(m.t, "unknown API")
	return nil
}

func argument(d *datadriven.TestData, key, fallback string) []string {
	for _, arg := range d.CmdArgs {
		if arg.Key == key {
			return arg.Vals
		}
	}
	return []string{fallback}
}

// grouping collects the distinct output texts of a test, each with the names that produced it, so that each text is
// printed only once.
type grouping struct {
	texts []string
	names [][]string
}

func (g *grouping) add(name, text string) {
	if i := slices.Index(g.texts, text); i >= 0 {
		g.names[i] = append(g.names[i], name)
		return
	}
	g.texts, g.names = append(g.texts, text), append(g.names, []string{name})
}

func (g *grouping) format(layout, between string) string {
	var out strings.Builder
	for i, text := range g.texts {
		fmt.Fprintf(&out, layout, strings.Join(g.names[i], between), text)
	}
	return out.String()
}

func formatUUIDBytes(id [16]byte) string { return strings.ReplaceAll(fmt.Sprint(id), " ", ",") }

func batch(options record.Options) string {
	b := record.NewBuilder(options)
	b.Append(time.Now().UnixMilli(), nil, []byte("v"))
	return base64.StdEncoding.EncodeToString(b.Build())
}
