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

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/kafka/saslconfig"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary  = flag.String("binary", "", "path of the moldau binary under test")
	clients = flag.String("clients", "", "directory into which test/interop/clients/run installed the Python client")
)

var mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"}

const (
	classes   = "org.apache.kafka.common.security."
	clusterID = "4L6g3nShT-eMCtK--X86sw"
	// node is the SASL user name with which the cluster's nodes authenticate, except with GSSAPI. secret is the
	// password of every user.
	node, secret = "kafka", sasltest.Secret
)

// fixture provides a Kerberos KDC and an OAuth identity provider.
type fixture struct {
	*testing.T
	ctx      context.Context
	dir      string
	provider *sasltest.Provider
}

func newFixture(t *testing.T) *fixture {
	if *clients == "" {
		t.Skip("requires Java, Python and Kerberos; run it with make sasl")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	t.Cleanup(cancel)
	f := &fixture{t, ctx, t.TempDir(), sasltest.Start(t)}
	address := testport.Address(f)
	conf := f.write("krb5.conf",
		"[libdefaults]", "default_realm = EXAMPLE", "udp_preference_limit = 1",
		"rdns = false", "dns_canonicalize_hostname = false", `qualify_shortname = ""`, "dns_lookup_kdc = false",
		"[realms]", "EXAMPLE = {", "kdc = "+address, "kdc_listen = "+address, "kdc_tcp_listen = "+address,
		"database_name = "+f.path("principals"), "key_stash_file = "+f.path("stash"), "}")
	t.Setenv("KRB5_CONFIG", conf)
	t.Setenv("KRB5_KDC_PROFILE", conf)
	t.Setenv("KRB5CCNAME", "FILE:"+f.path("tickets"))
	t.Setenv("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1 -Djava.security.krb5.conf="+conf+
		" -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="+f.provider.URL+"/keys,"+f.provider.URL+"/token")
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin")
	f.do("kdb5_util", "create", "-s", "-P", secret)
	for _, principal := range []string{"kafka/localhost", "other/localhost", "alice"} {
		f.do("kadmin.local", "addprinc", "-randkey", "+requires_preauth", principal)
		f.do("kadmin.local", "ktadd", "-k", f.path("keytab"), principal)
	}
	kdc := exec.CommandContext(ctx, "krb5kdc", "-n")
	must.OK(t, kdc.Start())
	t.Cleanup(func() { kdc.Wait() })
	must.Eventually(f, "the KDC responds", func() bool {
		return exec.Command("kinit", "-kt", f.path("keytab"), "alice").Run() == nil
	})
	return f
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f *fixture) write(name string, lines ...string) string {
	return must.Get(f.path(name), os.WriteFile(f.path(name), []byte(strings.Join(lines, "\n")+"\n"), 0o600))(f)
}

// try runs a command and returns "ok", or the error and output if the command fails.
func (f *fixture) try(command string, args ...string) string {
	if out, err := exec.CommandContext(f.ctx, command, args...).CombinedOutput(); err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return "ok"
}

func (f *fixture) do(command string, args ...string) {
	f.Helper()
	if outcome := f.try(command, args...); outcome != "ok" {
		f.Fatalf("%s %s: %s", command, args, outcome)
	}
}

// login holds a SASL mechanism and its credentials. For GSSAPI, password holds the requested service name.
type login struct {
	mechanism, user, password string
	token                     bool
}

// jaas returns the JAAS configuration entry for a login, without the trailing semicolon.
func (f *fixture) jaas(l login) string {
	switch l.mechanism {
	case "GSSAPI":
		return fmt.Sprintf(`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true `+
			`keyTab=%q principal="%s@EXAMPLE" serviceName=%q`, f.path("keytab"), l.user, l.password)
	case "OAUTHBEARER":
		return fmt.Sprintf("%soauthbearer.OAuthBearerLoginModule required clientId=%q clientSecret=%q",
			classes, l.user, l.password)
	case "PLAIN":
		return fmt.Sprintf("%splain.PlainLoginModule required username=%q password=%q", classes, l.user, l.password)
	}
	return fmt.Sprintf("%sscram.ScramLoginModule required username=%q password=%q tokenauth=%v",
		classes, l.user, l.password, l.token)
}

// settings returns the configuration of a Moldau or Apache Kafka node that accepts all SASL mechanisms. The argument is
// the mechanism that the node uses to connect to other nodes.
func (f *fixture) settings(own string) map[string]string {
	s := map[string]string{
		"listener.security.protocol.map":       "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"inter.broker.listener.name":           "PLAINTEXT",
		"sasl.enabled.mechanisms":              strings.Join(mechanisms, ","),
		"sasl.mechanism.inter.broker.protocol": own,
		"sasl.mechanism.controller.protocol":   own,
		"sasl.oauthbearer.jwks.endpoint.url":   f.provider.URL + "/keys",
		"sasl.oauthbearer.token.endpoint.url":  f.provider.URL + "/token",
		"sasl.oauthbearer.expected.audience":   sasltest.Audience,
		"sasl.oauthbearer.expected.issuer":     sasltest.Issuer,
		"sasl.kerberos.service.name":           "kafka",
		"moldau.sasl.kerberos.conf":            f.path("krb5.conf"),
		"delegation.token.secret.key":          "key",
		"connections.max.reauth.ms":            strconv.Itoa(int(sessionLifetime.Milliseconds())),
	}
	for _, listener := range []string{"PLAINTEXT", "CONTROLLER"} {
		for _, m := range mechanisms {
			prefix := saslconfig.KeyPrefix(listener, m)
			entry := f.jaas(login{m, node, secret, false})
			switch m {
			case "GSSAPI":
				entry = f.jaas(login{m, "kafka/localhost", "kafka", false})
			case "PLAIN":
				entry += fmt.Sprintf(" user_%s=%q user_alice=%[2]q", node, secret)
			case "OAUTHBEARER":
				s[prefix+"sasl.server.callback.handler.class"] = classes +
					"oauthbearer.OAuthBearerValidatorCallbackHandler"
				s[prefix+"sasl.login.callback.handler.class"] = classes + "oauthbearer.OAuthBearerLoginCallbackHandler"
			}
			s[prefix+"sasl.jaas.config"] = entry + ";"
		}
	}
	return s
}

// sessionLifetime is the value of connections.max.reauth.ms.
const sessionLifetime = 3 * time.Second

type process struct {
	*moldau.Process
	t                        *testing.T
	broker, controller, http string
}

// start starts a cluster with one node per given mechanism. Each node uses its mechanism to authenticate to the other
// nodes.
func (f *fixture) start(own ...string) []process {
	nodes := make([]process, len(own))
	addresses := testport.Addresses(f, 3*len(own))
	for i, address := range addresses {
		_, port, _ := net.SplitHostPort(address)
		addresses[i] = "localhost:" + port
	}
	for i := range nodes {
		nodes[i] = process{nil, f.T, addresses[3*i], addresses[3*i+1], addresses[3*i+2]}
	}
	for i, n := range nodes {
		lines := []string{
			fmt.Sprint("node.id=", 10+i), "process.roles=broker,controller", "controller.listener.names=CONTROLLER",
			"log.dirs=" + f.TempDir(),
			"listeners=PLAINTEXT://" + n.broker + ",CONTROLLER://" + n.controller,
			"controller.quorum.voters=" + voters(nodes), "moldau.http.listener=" + n.http,
		}
		for key, value := range f.settings(own[i]) {
			lines = append(lines, key+"="+value)
		}
		file := f.write(own[i], lines...)
		format := []string{"format", file, "--cluster-id", clusterID}
		for _, user := range []string{"256=[name=alice", "512=[name=alice", "256=[name=" + node, "512=[name=" + node} {
			format = append(format, "--add-scram", "SCRAM-SHA-"+user+",password="+secret+"]")
		}
		f.do(*binary, format...)
		nodes[i].Process = must.Get(moldau.Run(exec.Command(*binary, "start", file), nil))(f)
		f.Cleanup(func() {
			nodes[i].Kill()
			if f.Failed() || strings.Contains(nodes[i].Output(), secret) {
				f.Errorf("log of the node that uses %s (it must not contain the secret):\n%s",
					own[i], nodes[i].Output())
			}
		})
	}
	for _, n := range nodes {
		if err := n.Await(f.ctx); err != nil {
			f.Fatal(err)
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

// metricSum returns the sum of a metric over all listeners.
func (p process) metricSum(metric string) (n int) {
	resp := must.Get(http.Get("http://" + p.http + "/metrics"))(p.t)
	defer resp.Body.Close()
	for _, m := range regexp.MustCompile(`(?m)_`+metric+`\w*\{.*\} (\d+)$`).
		FindAllSubmatch(must.Get(io.ReadAll(resp.Body))(p.t), -1) {
		n += must.Get(strconv.Atoi(string(m[1])))(p.t)
	}
	return n
}
