//go:build e2e

package sasl

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/test/harness/apachekafka"
)

func TestClientsAuthenticateWithEverySASLMechanism(t *testing.T) {
	f := newFixture(t)
	n := f.start("PLAIN")[0]
	admin := kadm.NewClient(f.franz(n.broker, login{"PLAIN", "alice", secret, false}))
	token := func(lifetime time.Duration) login {
		created := must.Get(admin.CreateDelegationToken(f.ctx, kadm.CreateDelegationToken{MaxLifetime: lifetime}))(t)
		return login{"SCRAM-SHA-512", created.TokenID, scram.TokenPassword(created.HMAC), true}
	}
	good := []login{token(time.Hour), {"GSSAPI", "alice", "kafka", false}, {"OAUTHBEARER", "alice", secret, false}}
	bad := []login{
		token(time.Millisecond), {"GSSAPI", "alice", "other", false}, {"OAUTHBEARER", "elsewhere", secret, false}, {
			"OAUTHBEARER", "expired", secret, false,
		},
	}
	for _, m := range mechanisms[:3] {
		good = append(good, login{m, "alice", secret, false})
		bad = append(bad, login{m, "alice", "wrong", false}, login{m, "unknown", secret, false})
	}
	admin.Close()
	rejected := regexp.MustCompile(`(?i)Authentication.failed|invalid_token|expired|unexpected data in oauth`)
	for name, client := range map[string]func(string, []login) []string{
		"Java":       f.java,
		"librdkafka": forEachLogin(f.librdkafka),
		"franz-go":   forEachLogin(f.franzGo),
		"moldau":     forEachLogin(f.cli),
	} {
		reauthsBefore := n.metricSum("successful_reauthentication")
		all := append(good, bad...)
		for i, outcome := range client(n.broker, all) {
			t.Logf("%s, %s as %s: %.150s", name, all[i].mechanism, all[i].user, strings.ReplaceAll(outcome, "\n", " "))
			if outcome != noTokens &&
				(i < len(good) && outcome != "ok" || i >= len(good) && !rejected.MatchString(outcome)) {
				t.Errorf("%s, %+v: %s", name, all[i], outcome)
			}
		}
		if name != "moldau" && n.metricSum("successful_reauthentication") == reauthsBefore {
			t.Errorf("%s did not reauthenticate", name)
		}
	}
	// The CLI can also authenticate with the ticket cache that kinit created.
	f.do(*binary, "topics", "list", "-b", n.broker, "-X", "security.protocol=SASL_PLAINTEXT", "-X",
		"sasl.kerberos.service.name=kafka")
}

// The cluster has five Moldau nodes and one Apache Kafka broker. Each Moldau node authenticates with a different SASL
// mechanism. All brokers must be able to replicate from each other.
func TestNodesAuthenticateWithEverySASLMechanism(t *testing.T) {
	f := newFixture(t)
	nodes := f.start(mechanisms...)
	settings := f.settings("GSSAPI")
	settings["controller.quorum.voters"] = voters(nodes)
	kafka := must.Get(must.Get(apachekafka.Find())(t).NewNode(apachekafka.Options{
		LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir(), Controllers: nodes[0].controller, Properties: settings,
	}))(t)
	must.OK(t, kafka.Format(f.ctx, clusterID, ""))
	running, err := kafka.Start(f.ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Kill()
	client := f.franz(kafka.Addr(), login{"SCRAM-SHA-256", "alice", secret, false})
	defer client.Close()
	must.Get(kadm.NewClient(client).CreateTopic(f.ctx, 6, 6,
		map[string]*string{"min.insync.replicas": new("6")}, "t"))(t)
	for _, n := range nodes {
		for before := n.metricSum("successful_reauthentication"); n.metricSum("successful_reauthentication") <
			before+len(nodes); time.Sleep(sessionLifetime / 10) {
			for p := range int32(6) {
				must.OK(t, client.ProduceSync(f.ctx, &kgo.Record{Topic: "t", Partition: p}).FirstErr())
			}
		}
		if failed := n.metricSum("failed_authentication") + n.metricSum("failed_reauthentication"); failed > 0 {
			t.Errorf("%d logins have failed", failed)
		}
	}
}

func forEachLogin(one func(broker string, l login) string) func(string, []login) []string {
	return func(broker string, logins []login) (outcomes []string) {
		for _, l := range logins {
			outcomes = append(outcomes, one(broker, l))
		}
		return outcomes
	}
}

// sendDuration returns how long a test client keeps sending requests. For SCRAM-SHA-256, it exceeds the SASL session
// lifetime, which forces the client to reauthenticate.
func (l login) sendDuration() time.Duration {
	if l.mechanism == "SCRAM-SHA-256" {
		return sessionLifetime * 3 / 2
	}
	return 0
}

func (f *fixture) properties(broker string, l login) []string {
	p := []string{
		"bootstrap.servers=" + broker, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=" + l.mechanism,
		"sasl.oauthbearer.token.endpoint.url=" + f.provider.URL + "/token", "sasl.jaas.config=" + f.jaas(l) + ";",
	}
	if l.mechanism == "OAUTHBEARER" {
		p = append(p, "sasl.login.callback.handler.class="+classes+"oauthbearer.OAuthBearerLoginCallbackHandler")
	}
	return p
}

func (f *fixture) cli(broker string, l login) string {
	return f.try(*binary, "topics", "list", "--command-config", f.write("cli", f.properties(broker, l)...))
}

func (f *fixture) java(broker string, logins []login) []string {
	args := []string{
		"-XX:+UseSerialGC", "-Dlog4j2.level=OFF", "-cp", filepath.Join(os.Getenv("KAFKA_LIBS"), "*"),
		"testdata/Login.java",
	}
	for i, l := range logins {
		args = append(args, f.write(fmt.Sprint("java", i),
			append(f.properties(broker, l), fmt.Sprint("stay.ms=", l.sendDuration().Milliseconds()))...))
	}
	out, err := exec.CommandContext(f.ctx, "java", args...).CombinedOutput()
	var outcomes []string
	for _, m := range regexp.MustCompile(`(?m)^outcome: (.*)$`).FindAllStringSubmatch(string(out), -1) {
		outcomes = append(outcomes, m[1])
	}
	if err != nil || len(outcomes) != len(logins) {
		f.Fatalf("Java: %v\n%s", err, out)
	}
	return outcomes
}

const noTokens = "the client does not support delegation tokens"

// librdkafka tests a login with the librdkafka that is bundled with the Python client. That build has no GSSAPI
// support, so GSSAPI is tested with kcat, which uses the system's librdkafka.
func (f *fixture) librdkafka(broker string, l login) string {
	args := append([]string{"testdata/login.py", fmt.Sprint("stay.ms=", l.sendDuration().Milliseconds())},
		f.properties(broker, l)[:4]...)
	switch {
	case l.token:
		return noTokens
	case l.mechanism == "GSSAPI":
		return f.try("kcat", "-L", "-b", broker, "-X", "security.protocol=SASL_PLAINTEXT", "-X",
			"sasl.kerberos.service.name="+l.password, "-X", "sasl.kerberos.kinit.cmd=true")
	case l.mechanism == "OAUTHBEARER":
		args = append(args, "sasl.oauthbearer.method=oidc", "sasl.oauthbearer.client.id="+l.user,
			"sasl.oauthbearer.client.secret="+l.password)
	default:
		args = append(args, "sasl.username="+l.user, "sasl.password="+l.password)
	}
	return f.try(filepath.Join(*clients, "python", "bin", "python"), args...)
}

func (f *fixture) franzGo(broker string, l login) string {
	if l.mechanism == "GSSAPI" {
		return f.try("go", "run", "-C", "testdata/kerberos", ".", broker, f.path("keytab"), l.user, l.password)
	}
	client := f.franz(broker, l)
	defer client.Close()
	err := client.Ping(f.ctx)
	for end := time.Now().Add(
		l.sendDuration()); err == nil && time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		err = client.Ping(f.ctx)
	}
	if err != nil {
		return err.Error()
	}
	return "ok"
}

func (f *fixture) franz(broker string, l login) *kgo.Client {
	auth := franzscram.Auth{User: l.user, Pass: l.password, IsToken: l.token}
	mechanism := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: l.user, Pass: l.password}.AsMechanism(),
		"SCRAM-SHA-256": auth.AsSha256Mechanism(),
		"SCRAM-SHA-512": auth.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: f.provider.Token(l.user, sasltest.InvalidClaims(l.user))}.AsMechanism(),
	}[l.mechanism]
	return must.Get(kgo.NewClient(kgo.SeedBrokers(broker), kgo.SASL(mechanism),
		kgo.RecordPartitioner(kgo.ManualPartitioner())))(f)
}
