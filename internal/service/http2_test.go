package service

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPortServesBothHTTPVersionsWithAndWithoutTLS(t *testing.T) {
	example := httptest.NewTLSServer(nil) // It only provides a certificate.
	defer example.Close()
	key, _ := x509.MarshalPKCS8PrivateKey(example.TLS.Certificates[0].PrivateKey)
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	for _, usesTLS := range []bool{false, true} {
		s := Server{MaxConnections: 8, Logger: slog.New(slog.DiscardHandler)}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err == nil && usesTLS {
			err = s.UseKeyStore(map[string]string{
				"ssl.keystore.type": "PEM", "ssl.keystore.key": encode("PRIVATE KEY", key),
				"ssl.keystore.certificate.chain": encode("CERTIFICATE", example.Certificate().Raw),
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		s.ServeWithHTTP2(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.ProtoMajor, r.TLS != nil)
		}))
		defer s.Close()
		for _, version := range []int{1, 2} {
			var protocols http.Protocols
			protocols.SetHTTP1(version == 1)
			protocols.SetHTTP2(version == 2)
			protocols.SetUnencryptedHTTP2(version == 2)
			transport := &http.Transport{Protocols: &protocols, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
			resp, err := (&http.Client{Transport: transport}).Get(s.URL(l.Addr()))
			if err != nil {
				t.Fatal(err)
			}
			if got, _ := io.ReadAll(resp.Body); string(got) != fmt.Sprint(version, usesTLS) {
				t.Errorf("HTTP/%d with TLS %t: the handler saw %q", version, usesTLS, got)
			}
		}
	}
}
