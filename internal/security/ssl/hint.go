package ssl

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
)

// ErrHandshake is wrapped by the error of a dial that connected but failed the TLS handshake.
var ErrHandshake = errors.New("SSL handshake")

// IsDisconnect reports whether a TLS handshake has failed only because the connection was closed, canceled or stalled.
// Such an error says nothing about certificates: a peer that rejects one sends an alert.
func IsDisconnect(err error) bool {
	for _, cause := range []error{
		io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, os.ErrDeadlineExceeded,
		syscall.ECONNRESET, syscall.ECONNABORTED, syscall.EPIPE,
	} {
		if errors.Is(err, cause) {
			return true
		}
	}
	// Java sends this alert when it closes a connection during the handshake. crypto/tls has no type for it.
	return err != nil && strings.HasSuffix(err.Error(), "remote error: tls: user canceled")
}

// Hint returns advice for fixing a TLS handshake that failed with err, on the client or on the server.
func Hint(err error) string {
	if verifyErr, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		leaf := verifyErr.UnverifiedCertificates[0]
		return fmt.Sprintf("the certificate of %.200s, issued by %.200s, %s",
			Name(leaf.RawSubject), Name(leaf.RawIssuer), certificateHint(verifyErr.Err))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return "the peer does not use TLS: a client needs security.protocol=SSL or SASL_SSL, and all nodes need the " +
			"same listener.security.protocol.map"
	}
	// Match the error text, because crypto/tls has no error types for the remaining handshake failures.
	contains := func(text string) bool { return strings.Contains(err.Error(), text) }
	switch {
	case errors.Is(err, errNoRule):
		return "add a rule for this name, or DEFAULT at the end"
	case contains("failed to parse"):
		return "the peer's certificate is malformed or uses a key type that only Java supports: " +
			"have it reissued with an RSA, Ed25519 or NIST ECDSA key"
	case contains("didn't provide a certificate"), contains("certificate required"):
		return "ssl.client.auth is required: give the client an ssl.keystore.location with a certificate from a CA " +
			"in the node's trust store; clients do not send certificates from other CAs"
	case contains("version"):
		return "the two sides have no TLS version in common: compare their ssl.enabled.protocols; " +
			"versions before TLSv1.2 are not supported"
	case contains("cipher suite"), contains("handshake failure"):
		return "compare ssl.cipher.suites on both sides, and check that the suites match the node's key type; " +
			"or the node requires a client certificate (ssl.client.auth)"
	case IsDisconnect(err):
		return "the peer closed the connection without a TLS alert: " +
			"it is stopping or overloaded, or does not use TLS on this port"
	case contains("remote error"), contains("bad record MAC"):
		// OpenSSL sends its alert unencrypted, which Go reports as a bad record MAC.
		return "the peer does not accept this side's certificate: " +
			"the peer needs the CA in its ssl.truststore.location, " +
			"and the certificate must not have expired, and must name the host that clients connect to"
	default:
		return "check the peer's log: it may not accept the certificate, or may not use TLS on this port"
	}
}

func certificateHint(err error) string {
	if name, ok := errors.AsType[x509.HostnameError](err); ok {
		return "is for other hosts: issue a certificate that includes " + name.Host +
			", or advertise a name that the certificate includes"
	}
	if _, ok := errors.AsType[x509.UnhandledCriticalExtension](err); ok {
		return "has a critical extension that is not supported: have it reissued with that extension not critical"
	}
	// crypto/x509 reports a weak signature as an unknown CA, and names the real cause only in the error text.
	if strings.Contains(err.Error(), "insecure algorithm") {
		return "is signed with SHA-1 or MD5, or its chain is: have it reissued with SHA-256"
	}
	switch invalid, ok := errors.AsType[x509.CertificateInvalidError](err); {
	case ok && invalid.Reason == x509.Expired:
		return "is not valid at this time: renew it, or correct the clock"
	case ok && invalid.Reason == x509.IncompatibleUsage:
		return "is for another purpose: its extended key usage must have clientAuth for a client, and also " +
			"serverAuth for a node"
	case ok:
		return "has a chain that violates a constraint of one of its CAs: have the chain reissued"
	default:
		return "is not trusted: add its CA to ssl.truststore.location on this side, or have it issued by a trusted CA"
	}
}
