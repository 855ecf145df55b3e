package service

import (
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
)

// renewal is how often, at most, handshakes have the key store's files looked at.
const renewal = 5 * time.Second

// Secure has the server speak HTTPS if the configuration says so; it is called before Serve. As on
// a listener with SASL, only listener.name.http.ssl.client.auth asks clients for a certificate, and
// that names nobody. Stores that are replaced count for new connections.
func (s *Server) Secure(b *config.Broker) error {
	if !b.HTTP.SSLEnable {
		return nil
	}
	keys := b.SSL.Of("HTTP", config.SASLSSL)
	load := func() (*ssl.Context, error) {
		c, err := ssl.Load(func(key string) string { return keys[key] })
		if err == nil && len(c.Own()) == 0 {
			err = errors.New("there is no key store: set ssl.keystore.location; moldau certs makes one")
		}
		return c, err
	}
	current, err := load()
	if err != nil {
		return fmt.Errorf("moldau.http.ssl.enable: %w", err)
	}
	var mu sync.Mutex // Guards current and looked.
	looked := time.Now()
	s.tls = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(looked) < renewal {
			return current.Server(), nil
		}
		if looked = time.Now(); current.Stale() {
			if next, err := load(); err == nil {
				current = next
			} else {
				s.Logger.Warn("A changed key store for HTTPS cannot be used: the one before stays", "error", err)
			}
		}
		return current.Server(), nil
	}}
	return nil
}
