package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
	"moldau.dev/moldau/internal/service"
)

func roundTripperOn(conn net.Conn) sasl.RoundTrip {
	return func(req kmsg.Request) (kmsg.Response, error) {
		_, _ = conn.Write(frameOf(req, 1)) // Ignore a write error, because reading the response then fails as well.
		frame, err := readFrame(conn)
		resp := req.ResponseKind()
		if err == nil {
			_, err = protocol.DecodeResponse(resp, frame)
		}
		return resp, err
	}
}

func scramAs(user string) sasl.Client {
	return franzscram.Auth{User: user, Pass: "secret"}.AsSha512Mechanism()
}

func setPassword(t *testing.T, admin *kadm.Client, user, password string) {
	t.Helper()
	set := []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}}
	if results, err := admin.AlterUserSCRAMs(t.Context(), nil, set); err != nil || !results.Ok() {
		t.Fatal(results, err)
	}
}

func deleteUser(t *testing.T, admin *kadm.Client, user string) {
	t.Helper()
	remove := []kadm.DeleteSCRAM{{User: user, Mechanism: kadm.ScramSha512}}
	if results, err := admin.AlterUserSCRAMs(t.Context(), remove, nil); err != nil || !results.Ok() {
		t.Fatal(results, err)
	}
}

// startSCRAMCluster starts a combined controller and broker, and a second broker. The nodes log in as the SCRAM user
// "node".
func startSCRAMCluster(t *testing.T) *testCluster {
	const entry = ".scram-sha-512.sasl.jaas.config=" + sasl.SCRAMModule + ` required username="node" password="secret";`
	c := newTestCluster(t, 2, func(controllers []string) string { return staticVoters(controllers[:1]) },
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512", "sasl.mechanism.controller.protocol=SCRAM-SHA-512",
		"listener.name.plaintext"+entry, "listener.name.controller"+entry, "min.insync.replicas=2",
		"connection.failed.authentication.delay.ms=0", "controlled.shutdown.enable=false")
	c.configs[1].Overrides = append(c.configs[1].Overrides,
		"process.roles=broker", "listeners=PLAINTEXT://"+c.addresses[1])
	for _, cfg := range c.configs {
		var o logdirs.FormatOptions
		for _, user := range []string{"node", "admin", "alice", "bob"} {
			o.AddSCRAM = append(o.AddSCRAM, "SCRAM-SHA-512=[name="+user+",password=secret]")
		}
		if _, err := Format(t.Context(), cfg, o); err != nil {
			t.Fatal(err)
		}
	}
	c.start(0, 1)
	return c
}

func TestCredentialChangesApplyAcrossCluster(t *testing.T) {
	t.Parallel()
	c := startSCRAMCluster(t)
	client := c.client(kgo.SASL(scramAs("admin")))
	admin, remote := kadm.NewClient(client), c.nodes[1]
	createTopic(t, client, "t", 1, 2, nil)
	replicate := func(t *testing.T) {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	replicate(t)

	t.Run("an address token is valid for one principal until it expires", func(t *testing.T) {
		ctx, expire := context.WithCancel(t.Context())
		defer expire()
		token := c.nodes[0].shared.gateway.IssueAddressToken(ctx, "User:alice", netip.MustParseAddr("10.1.2.3"))
		greeting := &kmsg.ApiVersionsRequest{
			Version:               3,
			ClientSoftwareName:    service.Software,
			ClientSoftwareVersion: token,
		}
		works := func(n *testNode, user string, afterLogin bool) bool {
			roundTrip := roundTripperOn(n.dial("PLAINTEXT"))
			greet := func() bool {
				resp, err := roundTrip(greeting)
				return err == nil && resp.(*kmsg.ApiVersionsResponse).ErrorCode == 0
			}
			if !afterLogin && !greet() {
				return false
			}
			if _, err := sasl.Login(t.Context(), scramAs(user), "", roundTrip); err != nil || afterLogin && !greet() {
				return false
			}
			_, err := roundTrip(&kmsg.MetadataRequest{Version: 1})
			return err == nil
		}
		for _, n := range c.nodes {
			for _, afterLogin := range []bool{false, true} {
				if alice, bob := works(n, "alice", afterLogin), works(n, "bob", afterLogin); !alice || bob {
					t.Errorf("node %d, after login %v: alice %v, bob %v", n.shared.nodeID(), afterLogin, alice, bob)
				}
			}
		}
		expire()
		must.Eventually(t, "the expired token is rejected", func() bool {
			return !works(c.nodes[0], "alice", false) && !works(remote, "alice", false)
		})
	})

	t.Run("a deletion ends a long poll at another broker", func(t *testing.T) {
		leader := c.nodes[0]
		if leader.meta.metadata.Image().Topic("t").Partition(0).Leader != leader.shared.nodeID() {
			leader = remote
		}
		polling := roundTripperOn(leader.dial("PLAINTEXT"))
		idle := roundTripperOn(remote.dial("PLAINTEXT"))
		for _, roundTrip := range []sasl.RoundTrip{polling, idle} {
			if _, err := sasl.Login(t.Context(), scramAs("alice"), "", roundTrip); err != nil {
				t.Fatal(err)
			}
		}
		fetch := kmsg.NewPtrFetchRequest()
		fetch.Version = 4
		fetch.MinBytes = 1 << 20
		fetch.MaxWaitMillis = 3_600_000
		fetch.Topics = []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20}}},
		}
		ended := make(chan error, 1)
		go func() {
			_, err := polling(fetch)
			ended <- err
		}()
		replicate(t)
		deleteUser(t, admin, "alice")
		must.Eventually(t, "the long poll ends", func() bool { return len(ended) > 0 })
		must.Eventually(t, "the idle connection is closed", func() bool {
			_, err := idle(&kmsg.MetadataRequest{Version: 1})
			return err != nil
		})
	})

	t.Run("a login cannot be completed after the deletion", func(t *testing.T) {
		roundTrip, messages := roundTripperOn(remote.dial("PLAINTEXT")), 0
		_, err := sasl.Login(t.Context(), scramAs("bob"), "", func(req kmsg.Request) (kmsg.Response, error) {
			messages++
			if messages == 3 { // The third SASL request is the final SCRAM message, which carries the client's proof.
				deleteUser(t, admin, "bob")
				must.Eventually(t, "the broker has applied the deletion", func() bool {
					return remote.meta.metadata.Image().ScramCredential(int8(kadm.ScramSha512), "bob") == nil
				})
			}
			return roundTrip(req)
		})
		if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("login: %v", err)
		}
	})

	t.Run("replication survives a change of the nodes' password", func(t *testing.T) {
		setPassword(t, admin, "node", "new")
		for _, n := range c.nodes {
			must.Eventually(t, "the node has applied the new password", func() bool {
				return n.meta.metadata.PublishedOffset() >= c.nodes[0].meta.metadata.Image().Offset()
			})
		}
		replicate(t)
		setPassword(t, admin, "node", "secret")
	})

	t.Run("an administrator who deletes their own user gets the response", func(t *testing.T) {
		deleteUser(t, admin, "admin")
	})
}

func TestRemovingTrustedCADisconnectsItsClients(t *testing.T) {
	t.Parallel()
	kept, removed := newTestCA(t), newTestCA(t)
	both := kept.file(slices.Concat(kept.CertificatePEM(), removed.CertificatePEM()))
	n := startNode(t, kept.settings("ssl.truststore.location="+both)...)
	alice := kept.client(kept.store("alice", time.Hour))
	staying, errStaying := n.connectTLS(alice)
	leaving, errLeaving := n.connectTLS(kept.client(removed.store("bob", time.Hour)))
	if err := errors.Join(errStaying, errLeaving); err != nil {
		t.Fatal(err)
	}
	change := []kadm.AlterConfig{{Name: "listener.name.plaintext.ssl.truststore.location", Value: &kept.trust}}
	admin := kadm.NewClient(n.client(kgo.DialTLSConfig(alice)))
	results, err := admin.AlterBrokerConfigs(t.Context(), change, int32(n.shared.nodeID()))
	if err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}
	must.Eventually(t, "the connection of the removed CA is closed", func() bool {
		return requestAPIVersions(leaving) != nil
	})
	if err := requestAPIVersions(staying); err != nil {
		t.Errorf("connection with a certificate of the remaining CA: %v", err)
	}
}

func TestSASLLoginCannotImpersonateNodePrincipal(t *testing.T) {
	t.Parallel()
	a, provider := newTestCA(t), sasltest.Start(t)
	oauthSettings := []string{
		"sasl.enabled.mechanisms=OAUTHBEARER", "connection.failed.authentication.delay.ms=0",
		"sasl.oauthbearer.jwks.endpoint.url=" + provider.URL + "/keys",
		"sasl.oauthbearer.expected.issuer=" + sasltest.Issuer,
		"sasl.oauthbearer.expected.audience=" + sasltest.Audience,
		"listeners=PLAINTEXT://localhost:0,OUT://localhost:0,CONTROLLER://localhost:0",
		"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL,OUT:SASL_SSL",
		"super.users=User:CN=peer;User:admin", "authorizer.class.name=",
	}
	for name, test := range map[string]struct {
		setting  string
		outcomes map[string]string
	}{
		"distinguished names": {"ssl.principal.mapping.rules=DEFAULT", map[string]string{
			"CN=node":  "rejected",
			"CN=peer":  "rejected",
			"CN=alice": "accepted",
			"admin":    "accepted",
			"node":     "accepted",
		}},
		"short names":     {"ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/", map[string]string{"node": "warning"}},
		"anonymous nodes": {"ssl.client.auth=none", map[string]string{"ANONYMOUS": "rejected", "alice": "accepted"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := prepareNodeOn(t, memfs.New(), a.settings(append(oauthSettings, test.setting)...)...)
			logged := logToFile(t, &n.cfg)
			n.start()
			for subject, want := range test.outcomes {
				roundTrip := roundTripperOn(tls.Client(n.dial("OUT"), a.client("")))
				login := oauth.Auth{Token: provider.Token(subject, nil)}.AsMechanism()
				_, err := sasl.Login(t.Context(), login, "", roundTrip)
				got := "accepted"
				if errors.Is(err, kerr.SaslAuthenticationFailed) && strings.Contains(logged(), "reserved for nodes") {
					got = "rejected"
				} else if strings.Contains(logged(), "same principal as a node") {
					got = "warning"
				}
				if got != want || got != "rejected" && err != nil {
					t.Errorf("%s: %s (%v), want %s", subject, got, err, want)
				}
			}
		})
	}
}
