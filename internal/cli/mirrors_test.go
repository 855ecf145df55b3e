package cli_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/cli/clitest"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
	"moldau.dev/moldau/moldautest"
)

// TestMirrorScripts runs each script in testdata/mirrors against a standby. A second cluster has the address $EAST, and
// the script commands crash and start apply to it.
func TestMirrorScripts(t *testing.T) {
	t.Parallel()
	clitest.Run(t, clitest.Params{
		Dir: "testdata/mirrors", Software: clitest.Moldau, Cluster: func(t *testing.T) clitest.Cluster {
			east, west := moldautest.Start(t), moldautest.Start(t)
			do := func(action func()) func(int) error {
				return func(int) error {
					action()
					return nil
				}
			}
			return clitest.Cluster{
				Address: west.Addr(), Kill: do(east.Kill), Start: do(east.Start),
				Env: map[string]string{"EAST": east.Addr(), "WEST": west.Addr()},
			}
		},
	})
}

// TestSecureMirrorScripts uses two clusters with authorizers. $EAST_TLS requires SASL and a client certificate, which
// is in $CERTS. $WEST_SASL is a SASL listener of the standby, and $AUDIT is its audit log.
func TestSecureMirrorScripts(t *testing.T) {
	t.Parallel()
	clitest.Run(t, clitest.Params{
		Dir: "testdata/mirrors_secure", Software: clitest.Moldau, Cluster: func(t *testing.T) clitest.Cluster {
			dir := t.TempDir()
			trust, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "key.pem")
			audit := filepath.Join(dir, "audit.log")
			ca := must.Get(ssl.NewCA("test", time.Hour))(t)
			own := must.Get(ca.Issue(ssl.Subject{Name: "east", Hosts: []string{"localhost", "127.0.0.1"}},
				time.Hour))(t)
			must.OK(t, os.WriteFile(trust, ca.CertificatePEM(), 0o600))
			must.OK(t, os.WriteFile(key, own.PEM(), 0o600))
			east := startSASLNode(t, "SASL_SSL", "ssl.keystore.location="+key, "ssl.truststore.location="+trust,
				"listener.name.secure.ssl.client.auth=required")
			west := startSASLNode(t, "SASL_PLAINTEXT", "moldau.audit.file="+audit)
			return clitest.Cluster{Address: west.Addr("PLAINTEXT").String(), Env: map[string]string{
				"EAST": east.Addr("PLAINTEXT").String(), "EAST_TLS": east.Addr("SECURE").String(),
				"WEST_SASL": west.Addr("SECURE").String(), "CERTS": dir, "AUDIT": audit,
			}}
		},
	})
}

// startSASLNode starts a node whose listener SECURE has the given protocol. Clients of PLAINTEXT are super users.
func startSASLNode(t *testing.T, protocol string, settings ...string) *broker.Node {
	node, err := broker.Start(t.Context(), broker.Config{Overrides: append([]string{
		"log.dirs=" + t.TempDir(), "listeners=PLAINTEXT://localhost:0,SECURE://localhost:0", "moldau.http.listener=",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:" + protocol,
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"authorizer.class.name=" + config.StandardAuthorizer, "super.users=User:ANONYMOUS",
		"sasl.enabled.mechanisms=PLAIN", "listener.name.secure.plain.sasl.jaas.config=" +
			"org.apache.kafka.common.security.plain.PlainLoginModule required user_copier=hunter2 user_oncall=pager;",
	}, settings...)})
	must.OK(t, err)
	t.Cleanup(func() { node.Shutdown(context.Background()) })
	return node
}
