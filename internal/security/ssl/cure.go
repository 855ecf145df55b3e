package ssl

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
)

// ErrHandshake is wrapped by the error of a dial that connected but failed the TLS handshake.
var ErrHandshake = errors.New("SSL handshake")

// Hint says what to change after a handshake has failed with err, on either side of it.
func Hint(err error) string {
	if refused, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		leaf := refused.UnverifiedCertificates[0]
		return fmt.Sprintf("the certificate of %.200s, issued by %.200s, %s", Name(leaf.RawSubject), Name(leaf.RawIssuer), certificateHint(refused.Err))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return "the other side does not speak TLS: a client needs security.protocol=SSL or SASL_SSL, and nodes the same listener.security.protocol.map"
	}
	says := func(text string) bool { return strings.Contains(err.Error(), text) } // crypto/tls has no types for these.
	switch {
	case errors.Is(err, errNoRule):
		return "add a rule for this name, or DEFAULT at the end"
	case says("failed to parse"):
		return "the other side's certificate is malformed or uses a key type that only Java supports: " +
			"have it reissued with an RSA, Ed25519 or NIST ECDSA key"
	case says("didn't provide a certificate"), says("certificate required"):
		return "ssl.client.auth is required: give the client an ssl.keystore.location with a certificate of an authority in the node's trust store; clients hold back any other"
	case says("version"):
		return "the two sides have no version of TLS in common: compare their ssl.enabled.protocols; nothing before TLSv1.2 is spoken"
	case says("cipher suite"), says("handshake failure"):
		return "compare ssl.cipher.suites of the two sides, which also have to suit the kind of the node's key; or the node wants a certificate of the client (ssl.client.auth)"
	case says("remote error"), says("bad record MAC"): // OpenSSL does not encrypt the alert.
		return "the other side does not accept this side's certificate: it needs the authority in its ssl.truststore.location, " +
			"and the certificate must not have expired, and must name the host that clients connect to"
	default:
		return "the other side has broken off, and its log says why: mostly it does not accept the certificate, or does not speak TLS on this port"
	}
}

func certificateHint(err error) string {
	if name, ok := errors.AsType[x509.HostnameError](err); ok {
		return "is for other hosts: have one issued that names " + name.Host + ", or advertise a name that it has"
	}
	if _, ok := errors.AsType[x509.UnhandledCriticalExtension](err); ok {
		return "has a critical extension that is not supported: have it reissued with that extension not critical"
	}
	// crypto/x509 reports a weak signature as an unknown authority, and names the cause only in the text.
	if strings.Contains(err.Error(), "insecure algorithm") {
		return "is signed with SHA-1 or MD5, or its chain is: have it reissued with SHA-256"
	}
	switch invalid, ok := errors.AsType[x509.CertificateInvalidError](err); {
	case ok && invalid.Reason == x509.Expired:
		return "is not valid at this time: renew it, or set the clock"
	case ok && invalid.Reason == x509.IncompatibleUsage:
		return "is for another purpose: its extended key usage must have clientAuth for a client, and also serverAuth for a node"
	case ok:
		return "has a chain that violates a constraint of one of its authorities: have the chain reissued"
	default:
		return "is not trusted: add its authority to ssl.truststore.location here, or have it issued by one that is there"
	}
}
