//go:build e2e

package sasl

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary  = flag.String("binary", "", "the moldau to test")
	clients = flag.String("clients", "", "the directory into which test/interop/clients/run has installed python")
)

var mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"}

const (
	classes   = "org.apache.kafka.common.security."
	clusterID = "4L6g3nShT-eMCtK--X86sw"
	// node is the user of the nodes, but with GSSAPI; secret is every password.
	node, secret = "kafka", sasltest.Secret
)

// world is a KDC and an identity provider.
type world struct {
	*testing.T
	ctx      context.Context
	dir      string
	provider *sasltest.Provider
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newWorld(t *testing.T) *world {
	if *clients == "" {
		t.Skip("make sasl runs it")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	t.Cleanup(cancel)
	w := &world{t, ctx, t.TempDir(), sasltest.Start(t)}
	address := must(moldau.FreeAddresses(1))[0]
	conf := w.write("krb5.conf",
		"[libdefaults]", "default_realm = EXAMPLE", "udp_preference_limit = 1", "rdns = false", "dns_canonicalize_hostname = false", `qualify_shortname = ""`, "dns_lookup_kdc = false",
		"[realms]", "EXAMPLE = {", "kdc = "+address, "kdc_listen = "+address, "kdc_tcp_listen = "+address,
		"database_name = "+w.path("principals"), "key_stash_file = "+w.path("stash"), "}")
	t.Setenv("KRB5_CONFIG", conf)
	t.Setenv("KRB5_KDC_PROFILE", conf)
	t.Setenv("KRB5CCNAME", "FILE:"+w.path("tickets"))
	t.Setenv("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1 -Djava.security.krb5.conf="+conf+" -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="+w.provider.URL+"/keys,"+w.provider.URL+"/token")
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin")
	w.do("kdb5_util", "create", "-s", "-P", secret)
	for _, principal := range []string{"kafka/localhost", "other/localhost", "alice"} {
		w.do("kadmin.local", "addprinc", "-randkey", "+requires_preauth", principal)
		w.do("kadmin.local", "ktadd", "-k", w.path("keytab"), principal)
	}
	kdc := exec.CommandContext(ctx, "krb5kdc", "-n")
	must(0, kdc.Start())
	t.Cleanup(func() { kdc.Wait() })
	w.await("the KDC answers", func() bool { return exec.Command("kinit", "-kt", w.path("keytab"), "alice").Run() == nil })
	return w
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

func (w *world) write(name string, lines ...string) string {
	return must(w.path(name), os.WriteFile(w.path(name), []byte(strings.Join(lines, "\n")+"\n"), 0o600))
}

// try gives "ok", or what a command that fails has said.
func (w *world) try(command string, args ...string) string {
	if out, err := exec.CommandContext(w.ctx, command, args...).CombinedOutput(); err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return "ok"
}

func (w *world) do(command string, args ...string) {
	w.Helper()
	if outcome := w.try(command, args...); outcome != "ok" {
		w.Fatalf("%s %s: %s", command, args, outcome)
	}
}

func (w *world) await(what string, done func() bool) {
	w.Helper()
	for ; !done(); time.Sleep(100 * time.Millisecond) {
		if w.ctx.Err() != nil {
			w.Fatalf("waited in vain until %s", what)
		}
	}
}

// login is a way to log in. With GSSAPI the password is the service that is asked for.
type login struct {
	mechanism, user, password string
	token                     bool
}

// jaas returns its entry without the semicolon.
func (w *world) jaas(l login) string {
	switch l.mechanism {
	case "GSSAPI":
		return fmt.Sprintf(`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=%q principal="%s@EXAMPLE" serviceName=%q`, w.path("keytab"), l.user, l.password)
	case "OAUTHBEARER":
		return fmt.Sprintf("%soauthbearer.OAuthBearerLoginModule required clientId=%q clientSecret=%q", classes, l.user, l.password)
	case "PLAIN":
		return fmt.Sprintf("%splain.PlainLoginModule required username=%q password=%q", classes, l.user, l.password)
	}
	return fmt.Sprintf("%sscram.ScramLoginModule required username=%q password=%q tokenauth=%v", classes, l.user, l.password, l.token)
}

// settings are those of a node, of Moldau or Apache Kafka, that takes all mechanisms and uses one.
func (w *world) settings(own string) map[string]string {
	s := map[string]string{
		"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT", "inter.broker.listener.name": "PLAINTEXT",
		"sasl.enabled.mechanisms": strings.Join(mechanisms, ","), "sasl.mechanism.inter.broker.protocol": own, "sasl.mechanism.controller.protocol": own,
		"sasl.oauthbearer.jwks.endpoint.url": w.provider.URL + "/keys", "sasl.oauthbearer.token.endpoint.url": w.provider.URL + "/token",
		"sasl.oauthbearer.expected.audience": sasltest.Audience, "sasl.oauthbearer.expected.issuer": sasltest.Issuer,
		"sasl.kerberos.service.name": "kafka", "moldau.sasl.kerberos.conf": w.path("krb5.conf"),
		"delegation.token.secret.key": "key", "connections.max.reauth.ms": strconv.Itoa(int(session.Milliseconds())),
	}
	for _, listener := range []string{"PLAINTEXT", "CONTROLLER"} {
		for _, m := range mechanisms {
			prefix, entry := config.SASLPrefix(listener, m), w.jaas(login{m, node, secret, false})
			switch m {
			case "GSSAPI":
				entry = w.jaas(login{m, "kafka/localhost", "kafka", false})
			case "PLAIN":
				entry += fmt.Sprintf(" user_%s=%q user_alice=%[2]q", node, secret)
			case "OAUTHBEARER":
				s[prefix+"sasl.server.callback.handler.class"] = classes + "oauthbearer.OAuthBearerValidatorCallbackHandler"
				s[prefix+"sasl.login.callback.handler.class"] = classes + "oauthbearer.OAuthBearerLoginCallbackHandler"
			}
			s[prefix+"sasl.jaas.config"] = entry + ";"
		}
	}
	return s
}

// session is connections.max.reauth.ms.
const session = 3 * time.Second

type process struct {
	*moldau.Process
	broker, controller, http string
}

// start runs a cluster with a node for each mechanism, by which it logs in at the others.
func (w *world) start(own ...string) []process {
	nodes := make([]process, len(own))
	addresses := must(moldau.FreeAddresses(3 * len(own)))
	for i, address := range addresses {
		_, port, _ := net.SplitHostPort(address)
		addresses[i] = "localhost:" + port
	}
	for i := range nodes {
		nodes[i] = process{nil, addresses[3*i], addresses[3*i+1], addresses[3*i+2]}
	}
	for i, n := range nodes {
		lines := []string{
			fmt.Sprint("node.id=", 10+i), "process.roles=broker,controller", "controller.listener.names=CONTROLLER", "log.dirs=" + w.TempDir(),
			"listeners=PLAINTEXT://" + n.broker + ",CONTROLLER://" + n.controller, "controller.quorum.voters=" + voters(nodes), "moldau.http.listener=" + n.http,
		}
		for key, value := range w.settings(own[i]) {
			lines = append(lines, key+"="+value)
		}
		file := w.write(own[i], lines...)
		format := []string{"format", file, "--cluster-id", clusterID}
		for _, user := range []string{"256=[name=alice", "512=[name=alice", "256=[name=" + node, "512=[name=" + node} {
			format = append(format, "--add-scram", "SCRAM-SHA-"+user+",password="+secret+"]")
		}
		w.do(*binary, format...)
		nodes[i].Process = must(moldau.Run(exec.Command(*binary, "start", file), nil))
		w.Cleanup(func() {
			if nodes[i].Kill(); w.Failed() || strings.Contains(nodes[i].Output(), secret) {
				w.Errorf("log of the node with %s, which must have no secret:\n%s", own[i], nodes[i].Output())
			}
		})
	}
	for _, n := range nodes {
		if err := n.Await(w.ctx); err != nil {
			w.Fatal(err)
		}
	}
	return nodes
}

func voters(nodes []process) string {
	var all []string
	for i, n := range nodes {
		all = append(all, fmt.Sprintf("%d@%s", 10+i, n.controller))
	}
	return strings.Join(all, ",")
}

// count adds up a metric of all listeners.
func (p process) count(metric string) (n int) {
	resp := must(http.Get("http://" + p.http + "/metrics"))
	defer resp.Body.Close()
	for _, m := range regexp.MustCompile(`(?m)_`+metric+`\w*\{.*\} (\d+)$`).FindAllSubmatch(must(io.ReadAll(resp.Body)), -1) {
		n += must(strconv.Atoi(string(m[1])))
	}
	return n
}
