package dataserver

import (
	"bytes"
	"path/filepath"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/ssl"
)

// Certificate writes two PEM files that a server may read: the certificate of a new CA, and a key with its certificate
// for the address 127.0.0.1.
func Certificate(t testing.TB) (caPath, keyStorePath string) {
	t.Helper()
	ca, err := ssl.NewCA("test", time.Hour)
	must.OK(t, err)
	identity, err := ca.Issue(ssl.Subject{Name: "server", Hosts: []string{"127.0.0.1"}}, time.Hour)
	must.OK(t, err)
	dir := Dir(t)
	caPath, keyStorePath = filepath.Join(dir, "ca.pem"), filepath.Join(dir, "server.pem")
	for path, data := range map[string][]byte{caPath: ca.CertificatePEM(), keyStorePath: identity.PEM()} {
		// Servers require that they own the file of their key.
		write := Command(dir, "sh", "-c", `umask 077 && cat > "$0"`, path)
		write.Stdin = bytes.NewReader(data)
		must.OK(t, write.Run())
	}
	return caPath, keyStorePath
}
