package ssl

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
)

// policy holds the TLS versions and cipher suites that one side of a connection allows.
type policy struct {
	minVersion, maxVersion uint16
	suites                 []uint16 // suites is nil if Go's default cipher suites are used.
}

// parsePolicy parses ssl.enabled.protocols and ssl.cipher.suites. It skips entries that are obsolete or that Go does
// not implement, as long as a usable entry remains. Old configurations often list entries that Java has also disabled.
func parsePolicy(protocols, suites string) (p policy, err error) {
	var versions []uint16
	for _, name := range splitList(cmp.Or(protocols, "TLSv1.2,TLSv1.3")) {
		switch name {
		case "TLSv1.2":
			versions = append(versions, tls.VersionTLS12)
		case "TLSv1.3":
			versions = append(versions, tls.VersionTLS13)
		case "TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello":
		default:
			return p, fmt.Errorf("ssl.enabled.protocols names %s: want TLSv1.2, TLSv1.3 or both", name)
		}
	}
	if len(versions) == 0 {
		return p, fmt.Errorf("ssl.enabled.protocols=%s contains no secure version: want TLSv1.2, TLSv1.3 or both",
			protocols)
	}
	if names := splitList(suites); len(names) > 0 {
		var served []uint16
		for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
			if slices.Contains(names, s.Name) && !strings.Contains(s.Name, "RC4") && !strings.Contains(s.Name, "3DES") {
				p.suites = append(p.suites, s.ID)
				served = append(served, s.SupportedVersions...)
			}
		}
		versions = slices.DeleteFunc(versions, func(v uint16) bool { return !slices.Contains(served, v) })
		if len(versions) == 0 {
			return p, fmt.Errorf("ssl.cipher.suites=%s contains no supported suite for ssl.enabled.protocols: "+
				"add a suite such as TLS_AES_256_GCM_SHA384 for TLSv1.3, or TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 "+
				"for TLSv1.2", suites)
		}
	}
	p.minVersion, p.maxVersion = slices.Min(versions), slices.Max(versions)
	return p, nil
}

func splitList(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

func (p policy) allows(suite uint16) bool { return p.suites == nil || slices.Contains(p.suites, suite) }

// check returns an error if the negotiated cipher suite is not allowed. It is needed because crypto/tls cannot be
// configured to restrict TLS 1.3 suites.
func (p policy) check(state tls.ConnectionState) error {
	if !p.allows(state.CipherSuite) {
		return fmt.Errorf("the cipher suite %s is not among ssl.cipher.suites", tls.CipherSuiteName(state.CipherSuite))
	}
	return nil
}

// filterSuites makes the server choose an allowed TLS 1.3 cipher suite, by overwriting the other suites in the parsed
// ClientHello. The handshake transcript uses the received bytes and is not affected. This relies on crypto/tls not
// copying the list. If a later Go version copies it, the check method rejects the handshakes and a test fails.
func (p policy) filterSuites(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if conn, ok := hello.Conn.(*restoringConn); ok {
		conn.suites, conn.sent = hello.CipherSuites, slices.Clone(hello.CipherSuites)
	}
	for i, suite := range hello.CipherSuites {
		if suite>>8 == tls.TLS_AES_128_GCM_SHA256>>8 && !p.allows(suite) {
			hello.CipherSuites[i] = 0 // 0 is TLS_NULL_WITH_NULL_NULL, which is never selected.
		}
	}
	return nil, nil
}

// restoringConn restores the ClientHello's original cipher suite list, which policy.filterSuites has overwritten. It
// does so at the server's first write, when the suite has been chosen. Otherwise a handshake with a HelloRetryRequest
// would fail, because crypto/tls requires both ClientHello messages to have the same list.
type restoringConn struct {
	net.Conn
	suites, sent []uint16
}

// Write implements net.Conn.
func (n *restoringConn) Write(b []byte) (int, error) {
	if n.sent != nil {
		copy(n.suites, n.sent)
		n.suites, n.sent = nil, nil
	}
	return n.Conn.Write(b)
}
