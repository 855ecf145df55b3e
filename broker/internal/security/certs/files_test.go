package certs

import (
	"bytes"
	"encoding/pem"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
)

// secret is a directory with the layout of a mounted Kubernetes Secret.
type secret struct {
	t   *testing.T
	dir string
}

func newSecret(t *testing.T) secret {
	s := secret{t, t.TempDir()}
	for _, name := range []string{"tls.key", "tls.crt", "ca.crt"} {
		if err := os.Symlink(filepath.Join("..data", name), s.path(name)); err != nil {
			t.Skip(err)
		}
	}
	return s
}

func (s secret) path(name string) string { return filepath.Join(s.dir, name) }

// publish replaces all files atomically, as the kubelet does.
func (s secret) publish(key, certificate *ssl.Identity, ca *ssl.CA) {
	version, _ := os.MkdirTemp(s.dir, "..version")
	for rest := key.PEM(); len(bytes.TrimSpace(rest)) > 0; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block.Type != "CERTIFICATE" {
			os.WriteFile(filepath.Join(version, "tls.key"), pem.EncodeToMemory(block), 0o600)
		}
	}
	os.WriteFile(filepath.Join(version, "tls.crt"), certificate.CertificatePEM(), 0o600)
	os.WriteFile(filepath.Join(version, "ca.crt"), ca.CertificatePEM(), 0o600)
	os.Symlink(filepath.Base(version), s.path("..data_tmp"))
	if err := os.Rename(s.path("..data_tmp"), s.path("..data")); err != nil {
		s.t.Fatal(err)
	}
}

// load returns the configuration of a node with an SSL listener. In the settings, DIR stands for the directory.
func (s secret) load(settings ...string) *config.Static {
	overrides := []string{
		"listeners=SSL://localhost:1,CONTROLLER://localhost:2", "inter.broker.listener.name=SSL",
		"config.providers=dir",
		"config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
	}
	for _, setting := range settings {
		overrides = append(overrides, strings.ReplaceAll(setting, "DIR", s.dir))
	}
	static, warnings, err := config.Load(config.Sources{Overrides: overrides})
	if err != nil || len(warnings) > 0 {
		s.t.Fatal(err, warnings)
	}
	return static
}

func newIdentity() (*ssl.Identity, *ssl.CA) {
	ca, _ := ssl.NewCA("ca", 10000*time.Hour)
	identity, _ := ca.Issue(ssl.Subject{Name: "node", Hosts: []string{"localhost"}}, 10000*time.Hour)
	return identity, ca
}

var (
	fileSettings = []string{
		"moldau.ssl.key.file=DIR/tls.key", "moldau.ssl.certificate.file=DIR/tls.crt",
		"ssl.truststore.type=PEM", "ssl.truststore.location=DIR/ca.crt",
	}
	providerSettings = []string{
		"listener.name.ssl.ssl.keystore.key=${dir:DIR:tls.key}",
		"listener.name.ssl.ssl.keystore.certificate.chain=${dir:DIR:tls.crt}",
		"ssl.truststore.certificates=${dir:DIR:ca.crt}",
	}
)

func TestSeparateFilesAreReloadedOnceTheyMatch(t *testing.T) {
	for name, settings := range map[string][]string{
		"files":    fileSettings,
		"provider": providerSettings,
		"listener files take precedence over the node's key store": {
			"ssl.keystore.location=DIR/missing", "ssl.truststore.location=DIR/ca.crt",
			"listener.name.ssl.moldau.ssl.key.file=DIR/tls.key",
			"listener.name.ssl.moldau.ssl.certificate.file=DIR/tls.crt",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s, log := newSecret(t), make(lines, 100)
				old, oldCA := newIdentity()
				renewed, newCA := newIdentity()
				s.publish(old, old, oldCA)
				static := s.load(settings...)
				k, err := Open(static.Broker, slog.New(slog.NewTextHandler(log, nil)))
				if err != nil {
					t.Fatal(err)
				}
				// An unrelated dynamic setting must not end the reloading.
				k.Follow(config.ResolveBroker(static, map[string]string{"log.retention.ms": "1000"}, nil))
				go k.Run(t.Context())
				check := func(wantLine string, want *ssl.Identity, wantCA *ssl.CA) {
					t.Helper()
					time.Sleep(3 * pollInterval)
					synctest.Wait()
					if len(log) != 1 {
						t.Fatalf("got %d log lines, want one with %q", len(log), wantLine)
					}
					if line := <-log; !strings.Contains(line, wantLine) {
						t.Errorf("got %s, want %q", line, wantLine)
					}
					c := k.Context("SSL")()
					own, trusted := c.KeyStoreCertificates()[0], c.Trusted()[0]
					if !own.Equal(want.Certificate) || !trusted.Equal(wantCA.Certificate) {
						t.Errorf("the wrong certificates are in use after %q", wantLine)
					}
				}
				s.publish(renewed, old, oldCA)
				check("none of its certificates belongs to its private key", old, oldCA)
				s.publish(renewed, renewed, newCA)
				check("Loaded new", renewed, newCA)
			})
		})
	}
}

func TestDynamicKeyStoreReplacesSeparateFiles(t *testing.T) {
	s := newSecret(t)
	old, ca := newIdentity()
	s.publish(old, old, ca)
	renewed, _ := ca.Issue(ssl.Subject{Name: "node", Hosts: []string{"localhost"}}, time.Hour)
	dynamic := map[string]string{
		"listener.name.ssl.ssl.keystore.key":               string(renewed.PEM()),
		"listener.name.ssl.ssl.keystore.certificate.chain": string(renewed.CertificatePEM()),
	}
	for _, settings := range [][]string{fileSettings, providerSettings} {
		static := s.load(settings...)
		k, err := Open(static.Broker, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		k.Follow(config.ResolveBroker(static, nil, dynamic))
		if !k.Context("SSL")().KeyStoreCertificates()[0].Equal(renewed.Certificate) {
			t.Errorf("%v: the dynamic key store is not in use", settings)
		}
		next := maps.Clone(dynamic)
		next["listener.name.ssl.moldau.ssl.key.file"] = "/other"
		if config.ValidateBroker(static, nil, dynamic, true, next) == nil {
			t.Error("a dynamic value of moldau.ssl.key.file was accepted")
		}
	}
}

func TestMistakesInSeparateFilesNameTheSetting(t *testing.T) {
	s := newSecret(t)
	identity, ca := newIdentity()
	s.publish(identity, identity, ca)
	for setting, want := range map[string]string{
		"moldau.ssl.certificate.file=":            "moldau.ssl.certificate.file is not set",
		"moldau.ssl.key.file=DIR/tls.crt":         "tls.crt: it contains no private key",
		"moldau.ssl.certificate.file=DIR/missing": "moldau.ssl.certificate.file=" + s.path("missing"),
		"ssl.keystore.location=DIR/tls.key":       "ssl.keystore.location excludes moldau.ssl.key.file",
		"ssl.keystore.key=${dir:DIR:tls.key}":     "moldau.ssl.key.file excludes ssl.keystore.key",
	} {
		static := s.load(append(fileSettings, setting)...)
		_, err := Open(static.Broker, slog.New(slog.DiscardHandler))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", setting, err, want)
		}
	}
}
