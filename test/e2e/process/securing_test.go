//go:build e2e

package process

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/history"
	"moldau.dev/moldau/test/harness/moldau"
)

// This test runs the settings and commands of the procedure in docs/operations/security.md. Producers write throughout,
// first to the plaintext listeners and then to the secured listeners, and must see no errors.
func TestEnablingSecurityOnRunningClusterCausesNoErrors(t *testing.T) {
	for _, quorum := range []string{fixedQuorum, "controller.quorum.bootstrap.servers"} {
		t.Run(quorum, func(t *testing.T) {
			w := newWalkthrough(t, quorum)
			w.begin()
			// Call Parallel only after the nodes have bound their ports, so that other tests cannot take those ports.
			t.Parallel()
			w.shell("moldau topics create orders --partitions 3 --replicas 3 -c min.insync.replicas=2")
			ledger := history.NewLedger()
			stopOpen := w.produce(ledger, "open", kgo.SeedBrokers(w.addressesFor(9092)...))

			w.shell(w.nextBlock("sh"))
			w.restartAll()

			w.shell(w.nextBlock("sh"))
			w.shell(w.nextBlock("sh"))
			stopSecured := w.produce(ledger, "secured", w.clientOptions("shop")...)
			w.restartAll()

			stopOpen()
			w.restartAll()
			w.shell(w.nextBlock("sh"))
			stopSecured()
			if len(w.blocks) > 0 {
				t.Errorf("the test does not run these code blocks of the guide: %q", w.blocks)
			}

			t.Logf("%d records were acknowledged", ledger.AckedRecords())
			w.must(ledger.ReadAll(w.ctx, w.client(w.clientOptions("billing")...)))
			member := w.client(append(w.clientOptions("billing"), kgo.ConsumerGroup("billing"),
				kgo.ConsumeTopics("orders"))...)
			w.must(member.PollFetches(w.ctx).Err())
			w.must(member.CommitUncommittedOffsets(w.ctx))
			member.Close()
			intruder := w.client(append(w.clientOptions("billing"), kgo.DisableIdempotentWrite())...)
			err := intruder.ProduceSync(w.ctx, &kgo.Record{Topic: "orders"}).FirstErr()
			if !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("a read-only user got %v from produce, want TOPIC_AUTHORIZATION_FAILED", err)
			}
			w.stop(w.ctx)
			w.checkAudit()
		})
	}
}

const fixedQuorum = "controller.quorum.voters"

var nodeNames = [clusterSize]string{"kafka1", "kafka2", "kafka3"}

// walkthrough applies the steps of the security guide to a cluster.
type walkthrough struct {
	*cluster
	ctx         context.Context
	dir, quorum string
	// blocks holds the code blocks of the guide that have not been used yet. Each entry holds the regexp submatches:
	// the whole block, its language and its content.
	blocks [][]string
	// localize replaces the example addresses and directories in the guide with those that the test uses.
	localize *strings.Replacer
	// settings accumulates the properties from the code blocks that have been applied so far. exports accumulates their
	// shell export lines.
	settings, exports string
	// addresses holds the addresses for the ports 9092 to 9096 of the guide.
	addresses []string
}

func newWalkthrough(t *testing.T, quorum string) *walkthrough {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	w := &walkthrough{
		cluster: newCluster(t, binary),
		ctx:     ctx,
		dir:     t.TempDir(),
		quorum:  quorum,
	}
	page, err := os.ReadFile("../../../docs/operations/security.md")
	w.must(err)
	_, section, _ := strings.Cut(string(page), "\n## Secure a running cluster without downtime\n")
	section, _, _ = strings.Cut(section, "\n## ")
	w.blocks = regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(section, -1)
	w.addresses = slices.Concat(w.Brokers, w.Controllers, testport.Addresses(t, 3*clusterSize))
	pairs := []string{"/etc/moldau/tls", filepath.Join(w.dir, "certs"), "/var/log/moldau", w.dir}
	for i, name := range nodeNames {
		for port := 9092; port <= 9096; port++ {
			pairs = append(pairs, fmt.Sprint(name, ".example.com:", port), w.addressesFor(port)[i])
		}
		pairs = append(pairs, name+".example.com", "127.0.0.1")
		if quorum != fixedQuorum {
			pairs = append(pairs, fixedQuorum, quorum, fmt.Sprint(i+1, "@"), "")
		}
	}
	w.localize = strings.NewReplacer(pairs...)
	w.exports = "export MOLDAU_BROKERS=" + strings.Join(w.addressesFor(9092), ",") + "\n"
	return w
}

func (w *walkthrough) must(err error) {
	w.t.Helper()
	if err == nil {
		return
	}
	for i, p := range w.Nodes {
		if p.Process != nil {
			w.t.Logf("node %d:\n%s", i+1, p.Output())
		}
	}
	w.t.Fatal(err)
}

// addressesFor returns the test addresses, one per node, that replace a port number in the guide.
func (w *walkthrough) addressesFor(port int) []string {
	return w.addresses[(port-9092)*clusterSize:][:clusterSize]
}

func (w *walkthrough) nextBlock(language string) string {
	if len(w.blocks) == 0 || w.blocks[0][1] != language {
		w.t.Fatalf("the guide's next code block is not %s: %q", language, w.blocks)
	}
	text := w.blocks[0][2]
	w.blocks = w.blocks[1:]
	return text
}

func (w *walkthrough) try(script string) error {
	cmd := exec.CommandContext(w.ctx, "sh", "-ec", w.exports+script)
	cmd.Dir, cmd.Env = w.dir, []string{"PATH=" + filepath.Dir(binary) + ":/usr/bin:/bin"}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return nil
}

func (w *walkthrough) shell(script string) {
	w.t.Helper()
	script = w.localize.Replace(script)
	w.must(w.try(script))
	w.exports += regexp.MustCompile("export .*\n").FindString(script)
}

// configure adds the next block of properties from the guide to each node's configuration file.
func (w *walkthrough) configure() {
	w.settings += strings.ReplaceAll(w.nextBlock("properties"), "\\\n  ", "")
	for i, name := range nodeNames {
		text := fmt.Sprintf("node.id=%d\nprocess.roles=broker,controller\nlog.dirs=%s\nmoldau.http.listener=\n", i+1,
			filepath.Join(w.dir, name)) +
			"offsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n"
		set := map[string]string{}
		// The guide shows only the first node. Give each node its own files, because they share one directory here.
		forNode := strings.NewReplacer(
			"://"+nodeNames[0], "://"+name, "node.pem", name+".pem", "audit.log", "audit-"+name+".jsonl")
		for line := range strings.Lines(w.localize.Replace(forNode.Replace(w.settings))) {
			key, _, _ := strings.Cut(line, "=")
			set[key] = line
		}
		for _, line := range set {
			text += line
		}
		w.must(os.WriteFile(filepath.Join(w.dir, name+".properties"), []byte(text), 0o600))
	}
}

func (w *walkthrough) begin() {
	w.configure()
	format := "moldau format --cluster-id MoldauTestCluster00001 "
	if w.quorum != fixedQuorum {
		var voters []string
		for i, at := range w.addressesFor(9093) {
			voters = append(voters, fmt.Sprintf("%d@%s:MoldauTestDirectory0%dA", i+1, at, i))
		}
		format += "--initial-controllers " + strings.Join(voters, ",")
	}
	for i, name := range nodeNames {
		w.must(w.try(format + " " + name + ".properties"))
		w.start(i)
	}
	for _, p := range w.Nodes {
		w.must(p.Await(w.ctx))
	}
}

func (w *walkthrough) start(i int) {
	cmd := exec.Command(binary, "start", filepath.Join(w.dir, nodeNames[i]+".properties"))
	cmd.Env = []string{}
	p, err := moldau.Run(cmd, nil)
	w.must(err)
	w.Nodes[i].Process = p
}

func (w *walkthrough) restartAll() {
	w.t.Helper()
	w.configure()
	for i, p := range w.Nodes {
		w.must(p.Stop(w.ctx))
		w.start(i)
		w.must(w.Nodes[i].Await(w.ctx))
		w.must(w.try("moldau cluster health --wait 2m"))
	}
}

func (w *walkthrough) read(name string) string {
	text, err := os.ReadFile(filepath.Join(w.dir, name))
	w.must(err)
	return strings.TrimSpace(string(text))
}

// clientOptions returns the client options for authenticating as the given user.
func (w *walkthrough) clientOptions(user string) []kgo.Opt {
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM([]byte(w.read("certs/ca.pem")))
	return []kgo.Opt{
		kgo.SeedBrokers(w.addressesFor(9094)...), kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}),
		kgo.SASL(scram.Auth{User: user, Pass: w.read(user + ".password")}.AsSha512Mechanism()),
	}
}

func (w *walkthrough) produce(ledger *history.Ledger, name string, opts ...kgo.Opt) (stop func()) {
	// Retry on EOF, because a stopping broker may close a connection that it has just accepted. By default, franz-go
	// treats that as a sign that the broker requires TLS, and fails the records without retrying.
	opts = append(opts, kgo.AlwaysRetryEOF())
	cl := w.client(append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond))...)
	ctx, cancel := context.WithCancel(w.ctx)
	failures := make(chan error, 1)
	var producing sync.WaitGroup
	producing.Go(func() {
		ledger.Produce(ctx, cl, history.SteadyProducer{
			Name:       name,
			Topic:      "orders",
			Partitions: 3,
			Interval:   5 * time.Millisecond,
			Fail: func(err error) {
				select {
				case failures <- err:
				default:
				}
			},
		})
	})
	return func() {
		cancel()
		producing.Wait()
		w.must(cl.Flush(w.ctx))
		cl.Close()
		if len(failures) > 0 {
			w.must(<-failures)
		}
	}
}

// checkAudit checks that the audit log records the logins, ACL changes and requests made while following the security
// guide, and that the only denied request is the read-only user's write.
func (w *walkthrough) checkAudit() {
	var lines []string
	for _, name := range nodeNames {
		lines = append(lines, strings.Split(w.read("audit-"+name+".jsonl"), "\n")...)
	}
	intruder := `"denied".*User:billing.*"WRITE".*"orders"`
	for _, want := range []string{
		`"allowed".*User:ANONYMOUS.*"Produce"`, `"login","allowed":true.*User:OU=nodes.*"QUORUM".*"SSL"`,
		`"login","allowed":true.*User:shop.*SCRAM-SHA-512`,
		`"change".*User:CN=admin.*user shop`, `"change".*User:CN=admin.*ALLOW User:shop WRITE`,
		`"allowed".*User:shop.*"Produce"`, intruder,
	} {
		if !slices.ContainsFunc(lines, regexp.MustCompile(want).MatchString) {
			w.t.Errorf("no line of the audit log matches %s", want)
		}
	}
	for _, line := range slices.DeleteFunc(lines, regexp.MustCompile(intruder).MatchString) {
		if strings.Contains(line, `"denied"`) {
			w.t.Error(line)
		}
	}
}
