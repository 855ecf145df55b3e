package acls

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
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

func TestMoldauAnswersAsWritten(t *testing.T) {
	if flag.Lookup("rewrite").Value.String() == "true" {
		t.Fatal("the answers are Apache Kafka's to write: add -run ApacheKafka")
	}
	n := newNode(t, slices.Repeat([]string{"127.0.0.1:0"}, 4))
	hooks := nodehooks.Hooks{FS: memfs.New(), OnReady: func(p nodehooks.Probe) { n.denials = p.AuthorizationDenials }}
	running, err := broker.Start(t.Context(), broker.Config{
		Properties: n.settings, Overrides: []string{"log.dirs=/data", "moldau.http.listener="}, Internal: hooks, LogLevel: new(slog.LevelVar),
	})
	check(t, err)
	n.addresses["broker"], n.addresses["controller"] = running.Addr("B").String(), running.Addr("C").String()
	t.Cleanup(func() { check(t, running.Shutdown(context.Background())) })
	m := runMatrix(n)
	for at := range n.addresses {
		for _, key := range n.served(at) {
			if !slices.Contains(m.asked[at], key) {
				t.Errorf("%s is served by the %s, and nobody has compared who may use it: add a request to testdata/matrix", protocol.KeyName(key), at)
			}
		}
	}
}

func TestApacheKafkaAnswersAsWritten(t *testing.T) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Skip(err)
	}
	check(t, err)
	addresses, err := moldau.FreeAddresses(4)
	check(t, err)
	n := newNode(t, addresses)
	kafka, err := install.NewNode(apachekafka.Options{LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir(), Properties: n.settings})
	check(t, err)
	check(t, kafka.Format(t.Context(), "4L6g3nShT-eMCtK--X86sw", ""))
	running, err := kafka.Start(t.Context())
	check(t, err)
	t.Cleanup(func() { check(t, running.Kill()) })
	runMatrix(n)
}

// matrix is one run through the files.
type matrix struct {
	*node
	// values are placeholders and what they stand for, in turns.
	values []string
	// doomed is a topic for those who may delete it.
	doomed   string
	doomedID [16]byte
	asked    map[string][]int16
	requests int
}

func runMatrix(n *node) *matrix {
	grant := &kmsg.CreateACLsRequest{Version: 3}
	for _, u := range n.users {
		for _, b := range u.acls {
			grant.Creations = append(grant.Creations, b.Creation())
		}
	}
	n.until("broker", grant, "")
	m := &matrix{node: n, asked: map[string][]int16{}, values: []string{
		"$t1", numbers(n.createTopic("t1")), "$t2", numbers(n.createTopic("t2")), "$unknown", numbers([16]byte{1, 2, 3}),
		"$batch", batch(record.NewOptions(0)), "$transactional", batch(record.Options{Transactional: true, ProducerID: 999}),
	}}
	var differences []string
	for _, file := range []string{"testdata/matrix", "testdata/acls"} {
		datadriven.RunTest(n.t, file, func(_ *testing.T, d *datadriven.TestData) string {
			got := m.run(d)
			if got != d.Expected && flag.Lookup("rewrite").Value.String() != "true" {
				differences = append(differences, fmt.Sprintf("%s: %s\nApache Kafka has answered:\n%s\nnow it is:\n%s", d.Pos, d.Cmd, d.Expected, got))
				return d.Expected // So that the rest is compared too.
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

// run does one directive; the head of testdata/matrix explains them.
func (m *matrix) run(d *datadriven.TestData) string {
	m.settle()
	var ways grouping
	for _, at := range argument(d, "at", "broker") {
		for _, version := range argument(d, "v", "0") {
			switch {
			case d.HasArg("prepare"):
				if resp, ok := m.until(at, m.request(d, root, version), "").(*kmsg.InitProducerIDResponse); ok {
					m.values = append(m.values, "$producer", fmt.Sprint(resp.ProducerID), "$epoch", fmt.Sprint(resp.ProducerEpoch))
				}
			case d.HasArg("root"):
				ways.add(at+" v"+version, "  "+summary(m.ask(root, at, m.request(d, root, version)))+"\n")
			default:
				answers := m.askAll(d, at, version)
				if ways.add(at+" v"+version, answers); d.HasArg("alike") && m.denials != nil {
					if there := m.askAll(d, "controller", version); there != answers {
						ways.add("controller", there)
					}
				}
			}
		}
	}
	return ways.format("%s:\n%s", ", ")
}

func (m *matrix) askAll(d *datadriven.TestData, at, version string) string {
	var all grouping
	answers := map[*user]string{}
	for _, u := range m.users {
		req := m.request(d, u.name, version)
		resp, logged := m.askAndLook(u.name, at, req)
		if answers[u] = summary(resp); !logged && refusal.MatchString(answers[u]) && !d.HasArg("incurable") {
			answers[u] += ", and the log has no hint"
		}
		if d.HasArg("without-ids") {
			answers[u] = strings.ReplaceAll(answers[u], " #", "")
		}
		if answers[u] != answers[u.like] {
			all.add(u.has, answers[u])
		}
		if deleted, ok := resp.(*kmsg.DeleteTopicsResponse); ok && slices.ContainsFunc(deleted.Topics, func(t kmsg.DeleteTopicsResponseTopic) bool { return t.ErrorCode == 0 }) {
			m.doomed = ""
		}
		m.asked[at] = append(m.asked[at], req.Key())
		m.requests++
	}
	return all.format("  %s\n    %s\n", " ")
}

// refusal finds what fails for want of a right. A topic is created even if its configs are not shown.
var refusal = regexp.MustCompile(`\B!\w+_AUTHORIZATION_FAILED`)

// askAndLook also reports whether the node has logged a refusal.
func (m *matrix) askAndLook(who, at string, req kmsg.Request) (resp kmsg.Response, logged bool) {
	if m.denials == nil {
		return m.ask(who, at, req), true
	}
	before := m.denials()
	return m.ask(who, at, req), m.denials() > before
}

func (m *matrix) request(d *datadriven.TestData, who, version string) kmsg.Request {
	if m.doomed == "" && strings.Contains(d.Input, "$doomed") {
		m.doomed = m.newName()
		m.doomedID = m.createTopic(m.doomed)
	}
	text := strings.NewReplacer(append(m.values, "$doomedID", numbers(m.doomedID), "$doomed", m.doomed, "$user", who, "$new", m.newName())...).Replace(d.Input)
	for key := range int16(kmsg.MaxKey + 1) {
		if protocol.KeyName(key) != d.Cmd {
			continue
		}
		req, fields := kmsg.RequestForKey(key), json.NewDecoder(strings.NewReader(text))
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
	d.Fatalf(m.t, "there is no such API")
	return nil
}

func argument(d *datadriven.TestData, key, otherwise string) []string {
	for _, arg := range d.CmdArgs {
		if arg.Key == key {
			return arg.Vals
		}
	}
	return []string{otherwise}
}

// grouping has each text once, with the names of those who got it.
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

func numbers(id [16]byte) string { return strings.ReplaceAll(fmt.Sprint(id), " ", ",") }

func batch(options record.Options) string {
	b := record.NewBuilder(options)
	b.Append(time.Now().UnixMilli(), nil, []byte("v"))
	return base64.StdEncoding.EncodeToString(b.Build())
}
