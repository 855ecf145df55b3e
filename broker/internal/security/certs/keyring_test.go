package certs

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
)

// lines is an io.Writer that sends each log line to a channel.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

func TestKeyringReloadsFilesAndWarnsAboutExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, _ := ssl.NewCA("ca", 1000*time.Hour)
		issue := func(name, host string, validity time.Duration) []byte {
			identity, _ := a.Issue(ssl.Subject{Name: name, Hosts: []string{host}}, validity)
			return identity.PEM()
		}
		file, log := filepath.Join(t.TempDir(), "node.pem"), make(lines, 100)
		os.WriteFile(file, issue("node", "localhost", 70*time.Minute), 0o600)
		static, _, err := config.Load(config.Sources{Overrides: []string{
			"listeners=SSL://localhost:1,CONTROLLER://localhost:2", "inter.broker.listener.name=SSL",
			"listener.name.ssl.ssl.keystore.location=" + file,
			"ssl.truststore.certificates=" + string(a.CertificatePEM()),
		}})
		if err != nil {
			t.Fatal(err)
		}
		k, err := Open(static.Broker, slog.New(slog.NewTextHandler(log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		go k.Run(t.Context())
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if len(log) != 1 {
				t.Fatalf("%d lines, want one with %q", len(log), want)
			}
			if line := <-log; !strings.Contains(line, want) {
				t.Fatalf("%s, want %q", line, want)
			}
		}
		after(time.Hour, "expires soon")
		after(time.Hour, "has expired")
		before := k.Context("SSL")()
		renewed := issue("node", "localhost", 100*time.Hour)
		for want, text := range map[string][]byte{
			"has no END line":      renewed[:len(renewed)-100],
			"DistinguishedName":    issue("other", "localhost", time.Hour),
			"is missing localhost": issue("node", "other", time.Hour),
		} {
			os.WriteFile(file, text, 0o600)
			after(time.Minute, want)
		}
		if k.Context("SSL")() != before {
			t.Fatal("a rejected store is in use")
		}
		os.WriteFile(file, renewed, 0o600)
		after(time.Hour, "Loaded new")
	})
}

func TestDialerVerifiesHostAndPresentsCertificate(t *testing.T) {
	a, _ := ssl.NewCA("ca", time.Hour)
	identity, _ := a.Issue(ssl.Subject{Name: "node", Hosts: []string{"localhost"}}, time.Hour)
	for _, test := range []struct {
		dialer                func(*Keyring, string, Dial) Dial
		algorithm, host, want string
	}{
		{(*Keyring).Dialer, "https", "localhost", "User:CN=node"},
		{(*Keyring).Dialer, "https", "other", "not other"},
		{(*Keyring).Dialer, "", "other", "User:CN=node"},
		{(*Keyring).AnonymousDialer, "https", "localhost", "User:ANONYMOUS"},
	} {
		static, _, _ := config.Load(config.Sources{Overrides: []string{
			"listeners=SSL://localhost:1,CONTROLLER://localhost:2", "inter.broker.listener.name=SSL",
			identification + "=" + test.algorithm,
			"ssl.client.auth=requested", "ssl.keystore.key=" + string(identity.PEM()),
			"ssl.truststore.certificates=" + string(a.CertificatePEM()),
		}})
		k, err := Open(static.Broker, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		simNet, seen := simnet.New(), make(chan string)
		l, _ := simNet.Host(test.host).Listen(t.Context(), "tcp", ":1")
		go func() {
			raw, _ := l.Accept()
			conn := k.Context("SSL")().Accept(raw)
			_ = conn.Handshake()
			principal, _ := k.Context("SSL")().Principal(conn.ConnectionState())
			seen <- principal
		}()
		_, err = test.dialer(k, "SSL", simNet.Host(test.host).DialContext)(t.Context(), "tcp", test.host+":1")
		got := <-seen
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s, want %s", got, test.want)
		}
	}
}
