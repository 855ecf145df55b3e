package service

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
)

// keyStoreCheckInterval is the minimum time between two checks for changed key store files. A TLS handshake triggers
// the check.
const keyStoreCheckInterval = 5 * time.Second

// EnableTLS enables HTTPS if moldau.http.ssl.enable is set. Call it before Serve. As on a SASL_SSL listener, only
// listener.name.http.ssl.client.auth makes the server verify client certificates, and not ssl.client.auth.
// New connections use a replaced key store or trust store without a restart.
func (s *Server) EnableTLS(b *config.Broker) error {
	if !b.HTTP.SSLEnable {
		return nil
	}
	if err := s.UseKeyStore(b.SSL.ForListener("HTTP", config.SASLSSL)); err != nil {
		return fmt.Errorf("moldau.http.ssl.enable: %w", err)
	}
	return nil
}

// UseKeyStore enables HTTPS with the given ssl.* settings. Call it before Serve.
func (s *Server) UseKeyStore(keys map[string]string) error {
	load := func() (*ssl.Context, error) {
		c, err := ssl.Load(func(key string) string { return keys[key] })
		if err == nil && len(c.KeyStoreCertificates()) == 0 {
			err = errors.New("there is no key store: set ssl.keystore.location; 'moldau certs' creates one")
		} else if err == nil {
			err = c.CheckClientAuth()
		}
		return c, err
	}
	current, err := load()
	if err != nil {
		return err
	}
	var mu sync.Mutex // mu guards current and lastCheck.
	lastCheck := time.Now()
	s.stores = func() *ssl.Context {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(lastCheck) < keyStoreCheckInterval {
			return current
		}
		lastCheck = time.Now()
		if current.IsStale() {
			if next, err := load(); err == nil {
				current = next
			} else {
				s.Logger.Warn("Cannot load the changed key store for HTTPS, so the previous one stays in use",
					"error", err)
			}
		}
		return current
	}
	s.tls = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return s.connectionConfig(), nil
	}}
	return nil
}

// connectionConfig returns the configuration of one TLS connection.
func (s *Server) connectionConfig() *tls.Config {
	c := s.stores().Server()
	if s.ClientCAs == nil || c.ClientAuth != tls.NoClientCert {
		return c
	}
	if authorities := s.ClientCAs(); len(authorities) > 0 {
		// Naming the CAs keeps a browser from offering its user unrelated certificates.
		c.ClientAuth, c.ClientCAs = tls.RequestClientCert, x509.NewCertPool()
		for _, ca := range authorities {
			c.ClientCAs.AddCert(ca)
		}
	}
	return c
}

// TLSContext returns the stores that a new connection would use, or nil if the server does not use TLS.
func (s *Server) TLSContext() *ssl.Context {
	if s.stores == nil {
		return nil
	}
	return s.stores()
}

// TLSConfig returns the configuration of new connections, or nil if the server does not use TLS.
func (s *Server) TLSConfig() *tls.Config { return s.tls }
