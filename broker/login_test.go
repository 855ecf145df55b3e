package broker

import (
	"bytes"
	"encoding/base64"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/scram"
)

// Two controllers, which need each other, and a broker speak nothing but SCRAM, also when they all
// start anew and none knows the users yet.
func TestClusterThatHasOnlySCRAM(t *testing.T) {
	const entry = ".scram-sha-512.sasl.jaas.config=" + sasl.SCRAMModule + ` required username="node" password="a,b";`
	c := newTestCluster(t, 3, func(controllers []string) string { return staticVoters(controllers[:2]) },
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512", "sasl.mechanism.controller.protocol=SCRAM-SHA-512",
		"listener.name.plaintext"+entry, "listener.name.controller"+entry, "delegation.token.secret.key=key",
		"min.insync.replicas=3", "controller.quorum.election.timeout.ms=1000")
	c.configs[2].Overrides = append(c.configs[2].Overrides, "process.roles=broker", "listeners=PLAINTEXT://"+c.addresses[2])
	for _, cfg := range c.configs {
		o := FormatOptions{AddSCRAM: []string{`SCRAM-SHA-512=[name=node,password="a,b"]`, "SCRAM-SHA-512=[name=alice,password=secret]"}}
		if _, err := Format(t.Context(), cfg, o); err != nil {
			t.Fatal(err)
		}
	}
	c.start(0, 1, 2)
	as := func(auth franzscram.Auth) *kgo.Client { return c.client(kgo.SASL(auth.AsSha512Mechanism())) }
	alice := c.nodes[2].client(kgo.SASL(franzscram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism()))
	token, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(t.Context(), alice.SeedBrokers()[0])
	if err != nil || token.ErrorCode != 0 || token.PrincipalName != "alice" {
		t.Fatalf("a token through the broker: %+v, %v", token, err)
	}
	for i, n := range slices.Backward(c.nodes) {
		if c.nodes[i] = nil; i == 2 {
			n.stop()
		} else {
			n.abandon()
		}
	}
	c.start(0, 1, 2)
	job := as(franzscram.Auth{User: token.TokenID, Pass: scram.TokenPassword(token.HMAC), IsToken: true})
	c.createTopic(job, "t", 1, nil)
	if err := job.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Errorf("a record for all replicas: %v", err)
	}
	if _, err := kadm.NewClient(job).RenewDelegationToken(t.Context(), token.HMAC, -1); !errors.Is(err, kerr.DelegationTokenRequestNotAllowed) {
		t.Errorf("a token renews itself: %v", err)
	}
	if err := as(franzscram.Auth{User: "alice", Pass: "wrong"}).Ping(t.Context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a wrong password: %v", err)
	}
}

func TestAStrangersNamesFillNeitherLogNorMetrics(t *testing.T) {
	n := prepareNodeOn(t, memfs.New(), guarded()...)
	logged := logToFile(t, &n.cfg)
	n.start()
	conn, long := n.dial("PLAINTEXT"), strings.Repeat("x", 30_000)
	greeting := kmsg.NewRequestFormatter(kmsg.FormatterClientID(long)).AppendRequest(nil,
		&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: long, ClientSoftwareVersion: long}, 1)
	var shown bytes.Buffer
	for _, refused := range []bool{false, true} {
		_, _ = conn.Write(greeting)
		if _, err := readFrame(conn); (err != nil) != refused || n.metrics.Write(t.Context(), &shown) != nil {
			t.Fatalf("to be refused: %v, and the error is %v", refused, err)
		}
	}
	for where, text := range map[string]string{"log": logged(), "metrics": shown.String()} {
		if !strings.Contains(text, long[:100]) || strings.Contains(text, long[:1000]) {
			t.Errorf("%s: want just the beginning of the names", where)
		}
	}
}

// Else a stranger's text would reach the services of another broker, with the rights of this one.
func TestOnlyWhatHasTheFormOfAVoucherIsRelayed(t *testing.T) {
	n, mac := startNode(t), strings.Repeat("0", 32)
	for _, text := range []string{"for-02-" + mac, "for-2-" + mac + " {}", "for-2-" + mac + mac} {
		if _, err := n.redeem(t.Context(), netip.Addr{}, text); !errors.Is(err, kerr.InvalidRequest) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestAddSCRAM(t *testing.T) {
	// The example of RFC 7677.
	for _, secret := range []string{"password=pencil", `saltedpassword="xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=",iterations=4096`} {
		r, err := parseSCRAM(`SCRAM-SHA-256=[name="user",salt="W22ZaJ0SNY7soEsUEjb6gQ==",` + secret + "]")
		if err != nil || base64.StdEncoding.EncodeToString(r.(*metadata.UserScramCredentialRecord).StoredKey) != "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=" {
			t.Errorf("%s: %+v, %v", secret, r, err)
		}
	}
	for text, want := range map[string]string{
		"PLAIN=[name=a,password=hush]":                      "want SCRAM-SHA-256",
		"SCRAM-SHA-256=[name=a,password=x,hush]":            "quotes",
		"SCRAM-SHA-256=[password=hush]":                     "Username",
		"SCRAM-SHA-256=[name=a,saltedpassword=hush]":        "its salt",
		"SCRAM-SHA-256=[name=a,password=hush,iterations=1]": "from 4096",
	} {
		if _, err := parseSCRAM(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
