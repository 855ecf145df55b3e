package node

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/security/ssl"
)

// testCA is a certificate authority that writes key stores and trust stores to temporary files.
type testCA struct {
	*ssl.CA
	t     *testing.T
	trust string
}

func newTestCA(t *testing.T) *testCA {
	authority, _ := ssl.NewCA("ca", 100*time.Hour)
	a := &testCA{CA: authority, t: t}
	a.trust = a.file(a.CertificatePEM())
	return a
}

func (a *testCA) file(text []byte) string {
	path := filepath.Join(a.t.TempDir(), "store.pem")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		a.t.Fatal(err)
	}
	return path
}

func (a *testCA) store(name string, validity time.Duration) string {
	identity, _ := a.Issue(ssl.Subject{Name: name, Hosts: []string{"localhost", "127.0.0.1"}}, validity)
	return a.file(identity.PEM())
}

// settings returns the settings of a node whose listeners both require client certificates.
func (a *testCA) settings(more ...string) []string {
	return append([]string{
		"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL", "inter.broker.listener.name=PLAINTEXT",
		"ssl.client.auth=required",
		"ssl.keystore.location=" + a.store("node", 10*time.Hour), "ssl.truststore.location=" + a.trust,
	}, more...)
}

func (a *testCA) client(keyStore string) *tls.Config {
	c, err := ssl.Load(func(key string) string {
		return map[string]string{"ssl.keystore.location": keyStore, "ssl.truststore.location": a.trust}[key]
	})
	if err != nil {
		a.t.Fatal(err)
	}
	return c.ClientForHost("localhost")
}

// connectTLS opens a TLS connection, and returns it with the error of its first request.
func (n *testNode) connectTLS(config *tls.Config) (*tls.Conn, error) {
	conn := tls.Client(n.dial("PLAINTEXT"), config)
	return conn, requestAPIVersions(conn)
}

func requestAPIVersions(conn *tls.Conn) error {
	// Ignore a write error, because reading the response returns a more specific TLS error.
	_, _ = conn.Write(frameOf(kmsg.NewPtrApiVersionsRequest(), 1))
	_, err := readFrame(conn)
	return err
}

func TestBrokersReplicateOverMutualTLS(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	c := newTestCluster(t, 3, staticVoters, a.settings()...)
	c.useDisk()
	c.start(0, 1, 2)
	alice := kgo.DialTLSConfig(a.client(a.store("alice", time.Hour)))
	c.createTopic(c.client(alice), "events", 3, map[string]*string{"min.insync.replicas": new("3")})
	soon := kgo.MetadataMinAge(50 * time.Millisecond)
	c.nodes[0].produce("events", 0, 20_000, alice, soon, kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	c.nodes[1].consume("events", 20_000, alice, soon)
}

func TestFailedTLSHandshakesAreLoggedWithHint(t *testing.T) {
	t.Parallel()
	a, untrusted := newTestCA(t), newTestCA(t)
	old := a.client(a.store("alice", time.Hour))
	old.MinVersion, old.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	for name, test := range map[string]struct {
		client              *tls.Config // If client is nil, the test connects without TLS.
		clientError, logged string
	}{
		"no certificate": {
			a.client(""), "certificate required", "give the client an ssl.keystore.location",
		},
		"expired certificate": {
			a.client(a.store("alice", -time.Hour)), "expired certificate",
			"CN=alice, issued by CN=ca, is not valid at this time: renew it",
		},
		"untrusted CA": {
			a.client(untrusted.store("alice", time.Hour)), "unknown certificate authority",
			"add its CA to ssl.truststore.location",
		},
		"no principal mapping rule": {a.client(a.store("bob", time.Hour)), "", "applies to CN=bob: add a rule"},
		"client does not trust the node": {
			untrusted.client(""), "unknown authority", "needs the CA in its ssl.truststore.location",
		},
		"TLS 1.1":   {old, "protocol version", "ssl.enabled.protocols"},
		"plaintext": {nil, "\x15\x03\x03\x00\x02\x02\x50", "security.protocol=SSL"},
	} {
		t.Run(name, func(t *testing.T) {
			n := prepareNodeOn(t, memfs.New(), a.settings("ssl.principal.mapping.rules=RULE:CN=(alice|node)/$1/")...)
			var matched sync.Map
			n.cfg.Logger = slog.New(slog.NewTextHandler(
				writerFunc(func(line []byte) { matched.Store(strings.Contains(string(line), test.logged), nil) }), nil))
			n.start()
			var err error
			if test.client != nil {
				_, err = n.connectTLS(test.client)
			} else {
				conn := n.dial("PLAINTEXT")
				_, _ = conn.Write(frameOf(kmsg.NewPtrApiVersionsRequest(), 1))
				resp, _ := io.ReadAll(conn)
				err = errors.New(string(resp))
			}
			if err == nil || !strings.Contains(err.Error(), test.clientError) {
				t.Errorf("the client got %q, want %q", err, test.clientError)
			}
			must.Eventually(t, "the log contains "+test.logged, func() bool {
				_, ok := matched.Load(true)
				return ok
			})
			n.scrape().want(1, "kafka_server_socket_server_metrics_failed_authentication_total", "listener",
				"PLAINTEXT")
		})
	}
}

func TestCertificateIsRenewedByDynamicConfiguration(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	n := startNode(t, a.settings()...)
	alice := a.client(a.store("alice", time.Hour))
	before, _ := n.connectTLS(alice)
	admin := kadm.NewClient(n.client(kgo.DialTLSConfig(alice)))
	set := func(store string) kadm.AlterConfigsResponse {
		results, err := admin.AlterBrokerConfigs(t.Context(),
			[]kadm.AlterConfig{{Name: "listener.name.plaintext.ssl.keystore.location", Value: &store}},
			int32(n.shared.nodeID()))
		if err != nil {
			t.Fatal(err)
		}
		return results[0]
	}
	for store, want := range map[string]string{
		"/nonexistent":                        "no such file",
		a.store("other", time.Hour):           "DistinguishedName does not match",
		a.store("node", -time.Hour):           "valid only from",
		newTestCA(t).store("node", time.Hour): "the trust store does not accept",
	} {
		if r := set(store); !errors.Is(r.Err, kerr.InvalidRequest) || !strings.Contains(r.ErrMessage, want) {
			t.Errorf("%+v, want %q", r, want)
		}
	}
	if r := set(a.store("node", 50*time.Hour)); r.Err != nil {
		t.Fatal(r)
	}
	if err := requestAPIVersions(before); err != nil {
		t.Errorf("connection opened before the renewal: %v", err)
	}
	for range 2 {
		conn, err := n.connectTLS(alice)
		if err != nil {
			t.Fatal(err)
		}
		expires := conn.ConnectionState().PeerCertificates[0].NotAfter
		if time.Until(expires) < 40*time.Hour {
			t.Errorf("the certificate is the old one: it expires at %v", expires)
		}
		n.scrape().want(float64(expires.Unix()), "moldau_certificate_expiry_timestamp_seconds", "listener", "PLAINTEXT",
			"store", "keystore", "subject", "CN=node")
		n.restart()
	}
}

func TestDisconnectDuringTLSHandshakeIsNotAFailedAuthentication(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New(), newTestCA(t).settings()...)
	lines := make(chan string, 1)
	n.cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if strings.Contains(string(line), "SSL handshake") {
			lines <- string(line)
		}
	}), &slog.HandlerOptions{Level: slog.LevelDebug}))
	n.start()
	conn := n.dial("PLAINTEXT")
	_, _ = conn.Write([]byte{22, 3, 1}) // This is the start of a ClientHello.
	conn.Close()
	if line := <-lines; !strings.Contains(line, "level=DEBUG") {
		t.Errorf("the log has %s", line)
	}
	n.scrape().want(0, "kafka_server_socket_server_metrics_failed_authentication_total", "listener", "PLAINTEXT")
}
