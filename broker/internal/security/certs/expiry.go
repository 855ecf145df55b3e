package certs

import (
	"crypto/x509"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/security/ssl"
)

const (
	warnInterval = time.Hour
	// warnAhead is how long before a certificate's expiry the node starts to log warnings. The node warns only in the
	// last quarter of the validity period. Short-lived certificates are usually renewed automatically before that, when
	// a third of the period remains.
	warnAhead = 30 * 24 * time.Hour
)

// Certificate describes a certificate that is in use.
type Certificate struct {
	Listener string
	// Store names the store that holds the certificate, and is "keystore" or "truststore".
	Store string
	// Subject is the certificate's distinguished name, in the format used for principals.
	Subject             string
	NotBefore, NotAfter time.Time
}

// Certificates returns the certificates in the stores of all listeners. See CertificatesOf.
func (k *Keyring) Certificates() (all []Certificate) {
	for _, l := range k.all() {
		all = append(all, CertificatesOf(l.name, atomicptr.Load(&l.loaded).context)...)
	}
	return all
}

// CertificatesOf returns the certificates in the stores of a listener. If a store has several with the same subject,
// only the one that expires last is returned, because it supersedes the others.
func CertificatesOf(listener string, stores *ssl.Context) (all []Certificate) {
	add := func(store string, certificates []*x509.Certificate) {
		seen := map[string]bool{}
		for _, c := range sorts.SortedStableFunc(slices.Values(certificates), func(a, b *x509.Certificate) int {
			return b.NotAfter.Compare(a.NotAfter)
		}) {
			if name := ssl.Name(c.RawSubject); !seen[name] {
				seen[name] = true
				all = append(all, Certificate{listener, store, name, c.NotBefore, c.NotAfter})
			}
		}
	}
	add("keystore", stores.KeyStoreCertificates())
	add("truststore", stores.Trusted())
	return all
}

func (k *Keyring) warnOfExpiry(now time.Time) {
	for _, c := range k.Certificates() {
		attrs := []any{
			"listener", c.Listener, "subject", c.Subject, "expires", c.NotAfter.Format(time.RFC3339),
			"hint", "put a renewed certificate in the file of the " + c.Store +
				"; the node reloads it without a restart",
		}
		switch left := c.NotAfter.Sub(now); {
		case left < 0:
			k.logger.Error("A certificate has expired; new connections that depend on it will fail", attrs...)
		case left < min(warnAhead, c.NotAfter.Sub(c.NotBefore)/4):
			k.logger.Warn("A certificate expires soon", attrs...)
		}
	}
}
