package ssl

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
)

// offer is the versions of TLS and the cipher suites that one side agrees to.
type offer struct {
	oldest, newest uint16
	suites         []uint16 // nil for Go's choice.
}

// parseOffer passes over what is obsolete or not in Go, as long as something is left: lists in
// old configurations name much that Java has switched off too.
func parseOffer(protocols, suites string) (o offer, err error) {
	var versions []uint16
	for _, name := range list(cmp.Or(protocols, "TLSv1.2,TLSv1.3")) {
		switch name {
		case "TLSv1.2":
			versions = append(versions, tls.VersionTLS12)
		case "TLSv1.3":
			versions = append(versions, tls.VersionTLS13)
		case "TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello":
		default:
			return o, fmt.Errorf("ssl.enabled.protocols names %s: want TLSv1.2, TLSv1.3 or both", name)
		}
	}
	if len(versions) == 0 {
		return o, fmt.Errorf("ssl.enabled.protocols=%s names nothing that is safe: want TLSv1.2, TLSv1.3 or both", protocols)
	}
	if names := list(suites); len(names) > 0 {
		var served []uint16
		for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
			if slices.Contains(names, s.Name) && !strings.Contains(s.Name, "RC4") && !strings.Contains(s.Name, "3DES") {
				o.suites, served = append(o.suites, s.ID), append(served, s.SupportedVersions...)
			}
		}
		if versions = slices.DeleteFunc(versions, func(v uint16) bool { return !slices.Contains(served, v) }); len(versions) == 0 {
			return o, fmt.Errorf("ssl.cipher.suites=%s names none that is there for ssl.enabled.protocols: "+
				"add TLS_AES_256_GCM_SHA384 for TLSv1.3, or TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 for TLSv1.2, or their like", suites)
		}
	}
	o.oldest, o.newest = slices.Min(versions), slices.Max(versions)
	return o, nil
}

func list(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

func (o offer) allows(suite uint16) bool { return o.suites == nil || slices.Contains(o.suites, suite) }

// check has the last word on the cipher suite, since crypto/tls has no setting for those of TLS 1.3.
func (o offer) check(state tls.ConnectionState) error {
	if !o.allows(state.CipherSuite) {
		return fmt.Errorf("the cipher suite %s is not among ssl.cipher.suites", tls.CipherSuiteName(state.CipherSuite))
	}
	return nil
}

// narrow has a server choose a suite of TLS 1.3 that check will pass, by hiding the others in
// the list that it chooses from. The transcript is of the bytes that came, and stays true. Should
// a later Go hand out a copy of the list, handshakes fail at check, and so does a test.
func (o offer) narrow(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if conn, ok := hello.Conn.(*narrowed); ok {
		conn.suites, conn.sent = hello.CipherSuites, slices.Clone(hello.CipherSuites)
	}
	for i, suite := range hello.CipherSuites {
		if suite>>8 == tls.TLS_AES_128_GCM_SHA256>>8 && !o.allows(suite) {
			hello.CipherSuites[i] = 0 // TLS_NULL_WITH_NULL_NULL, which nobody chooses.
		}
	}
	return nil, nil
}

// narrowed undoes offer.narrow when the server has chosen: after a HelloRetryRequest the list is
// compared with that of the second ClientHello.
type narrowed struct {
	net.Conn
	suites, sent []uint16
}

// Write implements net.Conn.
func (n *narrowed) Write(b []byte) (int, error) {
	if n.sent != nil {
		copy(n.suites, n.sent)
		n.suites, n.sent = nil, nil
	}
	return n.Conn.Write(b)
}
