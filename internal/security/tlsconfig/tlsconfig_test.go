package tlsconfig_test

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/ssl"
	"moldau.dev/moldau/internal/security/tlsconfig"
)

func client(t testing.TB, files connect.Files, values map[string]string) (*tls.Config, error) {
	config := must.Get(connect.NewConfig(tlsconfig.ClientSettings("c."), values))(t)
	config.Files = files
	return tlsconfig.Client(config, "c.")
}

func server(t testing.TB, values map[string]string) (*tls.Config, error) {
	return tlsconfig.Server(must.Get(connect.NewConfig(tlsconfig.ServerSettings(""), values))(t), "")
}

func TestHandshake(t *testing.T) {
	ca := must.Get(ssl.NewCA("ca", time.Hour))(t)
	trusted := string(ca.CertificatePEM())
	// The certificate does not name the address of the test server.
	own := string(must.Get(ca.Issue(ssl.Subject{Name: "node", Hosts: []string{"elsewhere"}}, time.Hour))(t).PEM())
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.TLS = must.Get(server(t, map[string]string{
		"ssl.keystore.key": own, "ssl.truststore.certificates": trusted, "ssl.client.auth": "required",
	}))(t)
	s.StartTLS()
	defer s.Close()

	for name, test := range map[string]struct {
		key, trusted, hostCheck string
		isAccepted              bool
	}{
		"without host check": {own, trusted, "", true},
		"wrong host":         {own, trusted, "https", false},
		"unknown CA":         {own, "", "", false},
		"no certificate":     {"", trusted, "", false},
	} {
		config := must.Get(client(t, nil, map[string]string{
			"c.ssl.keystore.key": test.key, "c.ssl.truststore.certificates": test.trusted,
			"c.ssl.endpoint.identification.algorithm": test.hostCheck,
		}))(t)
		transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: config}
		response, err := (&http.Client{Transport: transport}).Get(s.URL)
		if err == nil {
			_ = response.Body.Close()
		}
		if (err == nil) != test.isAccepted {
			t.Errorf("%s: the request returned the error %v", name, err)
		}
	}
	if _, err := server(t, map[string]string{"ssl.keystore.key": own, "ssl.client.auth": "required"}); err == nil {
		t.Error("client authentication was accepted without a trust store")
	}
}

func TestStoresMustBeInAllowedDirectories(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(path, must.Get(ssl.NewCA("ca", time.Hour))(t).CertificatePEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	values := map[string]string{"c.ssl.truststore.location": path}
	if _, err := client(t, connect.Files{dir}, values); err != nil {
		t.Error(err)
	}
	_, err := client(t, connect.Files{t.TempDir()}, values)
	setting, ok := errors.AsType[*connect.SettingError](err)
	if !ok || setting.Name != "c.ssl.truststore.location" || !errors.Is(err, fs.ErrPermission) {
		t.Errorf("got the error %v, want a denial for the trust store", err)
	}
}
