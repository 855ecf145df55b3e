package node

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/scram"
)

// Two controllers and a broker authenticate only with SCRAM. The quorum needs both controllers, so they must log in to
// each other after a full restart, before either has loaded the users from the metadata log.
func TestSCRAMOnlyClusterSurvivesFullRestart(t *testing.T) {
	t.Parallel()
	const entry = ".scram-sha-512.sasl.jaas.config=" + sasl.SCRAMModule + ` required username="node" password="a,b";`
	c := newTestCluster(t, 3, func(controllers []string) string { return staticVoters(controllers[:2]) },
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
		"sasl.mechanism.controller.protocol=SCRAM-SHA-512",
		"listener.name.plaintext"+entry, "listener.name.controller"+entry, "delegation.token.secret.key=key",
		"min.insync.replicas=3")
	c.configs[2].Overrides = append(c.configs[2].Overrides, "process.roles=broker",
		"listeners=PLAINTEXT://"+c.addresses[2])
	for _, cfg := range c.configs {
		o := logdirs.FormatOptions{
			AddSCRAM: []string{
				`SCRAM-SHA-512=[name=node,password="a,b"]`, "SCRAM-SHA-512=[name=alice,password=secret]",
			},
		}
		if _, err := Format(t.Context(), cfg, o); err != nil {
			t.Fatal(err)
		}
	}
	c.start(0, 1, 2)
	as := func(auth franzscram.Auth) *kgo.Client { return c.client(kgo.SASL(auth.AsSha512Mechanism())) }
	alice := c.nodes[2].client(kgo.SASL(franzscram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism()))
	token, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(t.Context(), alice.SeedBrokers()[0])
	if err != nil || token.ErrorCode != 0 || token.PrincipalName != "alice" {
		t.Fatalf("creating a token through the broker: %+v, %v", token, err)
	}
	for i, n := range slices.Backward(c.nodes) {
		c.nodes[i] = nil
		if i == 2 {
			n.stop()
		} else {
			n.stopAbruptly()
		}
	}
	c.start(0, 1, 2)
	job := as(franzscram.Auth{User: token.TokenID, Pass: scram.TokenPassword(token.HMAC), IsToken: true})
	c.createTopic(job, "t", 1, nil)
	if err := job.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Errorf("producing to all replicas: %v", err)
	}
	_, err = kadm.NewClient(job).RenewDelegationToken(t.Context(), token.HMAC, -1)
	if !errors.Is(err, kerr.DelegationTokenRequestNotAllowed) {
		t.Errorf("renewal after a token login: got %v, want DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", err)
	}
	err = as(franzscram.Auth{User: "alice", Pass: "wrong"}).Ping(t.Context())
	if !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a wrong password: %v", err)
	}
}

func TestLongClientNamesAreTruncatedInLogAndMetrics(t *testing.T) {
	t.Parallel()
	n := prepareNodeOn(t, memfs.New(), securedSettings()...)
	logged := logToFile(t, &n.cfg)
	n.start()
	conn, long := n.dial("PLAINTEXT"), strings.Repeat("x", 30_000)
	greeting := kmsg.NewRequestFormatter(kmsg.FormatterClientID(long)).AppendRequest(nil,
		&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: long, ClientSoftwareVersion: long}, 1)
	var shown bytes.Buffer
	for _, rejected := range []bool{false, true} {
		_, _ = conn.Write(greeting)
		if _, err := readFrame(conn); (err != nil) != rejected || n.shared.metrics.Write(t.Context(), &shown) != nil {
			t.Fatalf("got error %[2]v, want rejection %[1]v", rejected, err)
		}
	}
	for where, text := range map[string]string{"log": logged(), "metrics": shown.String()} {
		if !strings.Contains(text, long[:100]) || strings.Contains(text, long[:1000]) {
			t.Errorf("%s: want the names to be truncated", where)
		}
	}
}
