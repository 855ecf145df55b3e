package certs

import (
	"crypto/x509"
	"slices"
	"time"

	"moldau.dev/moldau/internal/security/ssl"
)

const (
	warnInterval = time.Hour
	// warnAhead is how long before its end a certificate is warned of: but only in the last quarter
	// of its life, since those of a few days are renewed by machines, mostly with a third left.
	warnAhead = 30 * 24 * time.Hour
)

// Certificate is one that is in use.
type Certificate struct {
	Listener string
	// Store is keystore or truststore.
	Store string
	// Subject is the certificate's name, as in principals.
	Subject             string
	NotBefore, NotAfter time.Time
}

// Certificates returns those of all stores. Of several with one name in a store it gives the one that
// lasts longest: the others have been renewed.
func (k *Keyring) Certificates() (all []Certificate) {
	add := func(listener, store string, certificates []*x509.Certificate) {
		seen := map[string]bool{}
		for _, c := range slices.SortedStableFunc(slices.Values(certificates), func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) }) {
			if name := ssl.Name(c.RawSubject); !seen[name] {
				seen[name] = true
				all = append(all, Certificate{listener, store, name, c.NotBefore, c.NotAfter})
			}
		}
	}
	for _, l := range k.listeners {
		now := l.loaded.Load()
		add(l.name, "keystore", now.Own())
		add(l.name, "truststore", now.Trusted())
	}
	return all
}

func (k *Keyring) warnOfExpiry(now time.Time) {
	for _, c := range k.Certificates() {
		attrs := []any{
			"listener", c.Listener, "subject", c.Subject, "expires", c.NotAfter.Format(time.RFC3339),
			"hint", "put a renewed one in the file of ssl." + c.Store + ".location: the node reads it without a restart",
		}
		switch left := c.NotAfter.Sub(now); {
		case left < 0:
			k.logger.Error("A certificate has expired: new connections that rest on it fail", attrs...)
		case left < min(warnAhead, c.NotAfter.Sub(c.NotBefore)/4):
			k.logger.Warn("A certificate expires soon", attrs...)
		}
	}
}
