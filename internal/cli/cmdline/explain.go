package cmdline

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/security/ssl"
)

// Explain adds the address, the cause and a hint to an error from a client of this connection. If err is nil or not
// recognized, Explain returns it unchanged.
func (c *Connection) Explain(err error) error {
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, ErrReported) {
		return err
	}
	if client.IsExplained(err) {
		return err
	}
	if e := c.explainCertificate(err); e != nil {
		return e
	}
	if e := c.explainDial(err); e != nil {
		return e
	}
	if e := c.explainStream(err); e != nil {
		return e
	}
	return KafkaError(err, "")
}

// rewordedError replaces the text of an error. Callers can still inspect the cause, for example to decide on a retry.
type rewordedError struct {
	text  string
	cause error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.cause }

func rewordf(cause error, format string, args ...any) error {
	return &rewordedError{fmt.Sprintf(format, args...), cause}
}

// explainDial explains a failure to establish a connection. It returns nil for other errors.
func (c *Connection) explainDial(err error) error {
	var op *net.OpError
	var record tls.RecordHeaderError
	dialing := errors.As(err, &op) && op.Op == "dial"
	if !dialing && !errors.As(err, &record) {
		return nil
	}
	failed := c.dials.failed()
	var seeds []string
	if c.resolved != nil {
		seeds = c.resolved.seeds
	}
	var lines []string
	advertised := true
	for _, address := range sorts.SortedKeys(failed) {
		lines = append(lines, fmt.Sprintf("%s: %s", address, dialCause(failed[address])))
		if isSeed(seeds, address) {
			advertised = false
		}
	}
	if len(lines) == 0 {
		lines, advertised = []string{dialCause(err)}, false
	}
	sep := " "
	if len(lines) > 1 {
		sep = "\n"
	}
	e := rewordf(err, "cannot reach%s%s", sep, strings.Join(lines, "\n"))
	if advertised {
		return WithHint(e, "%s responded, and returned this address from a broker's advertised.listeners.\n"+
			"Make the name resolve and the port reachable from here, or advertise another address",
			strings.Join(seeds, ","))
	}
	if c.context != nil {
		return WithHint(e, "check that a broker is running there. The address is from the context %s", c.context.Name)
	}
	return WithHint(e, "check that a broker is running there. "+
		"Start one with 'moldau start', or choose another with -b host:port or $%s", BrokersVariable)
}

// address returns the bootstrap servers for use in messages.
func (c *Connection) address() string {
	if c.resolved == nil {
		return "the cluster"
	}
	return strings.Join(c.resolved.seeds, ",")
}

// explainCertificate explains a TLS certificate or handshake error. It returns nil for other errors.
func (c *Connection) explainCertificate(err error) error {
	var unknownCA x509.UnknownAuthorityError
	var name x509.HostnameError
	switch {
	case errors.As(err, &unknownCA):
		return WithHint(
			fmt.Errorf("%s: the broker's certificate is not signed by a trusted CA: %w", c.address(), unknownCA),
			"trust the CA certificate with -X ssl.truststore.location=ca.pem")
	case errors.As(err, &name):
		return WithHint(fmt.Errorf("%s: the broker's certificate is for another name: %w", c.address(), name),
			"use a host name from the certificate, or disable host name verification with -X "+
				"ssl.endpoint.identification.algorithm=")
	case errors.As(err, new(*tls.CertificateVerificationError)), strings.Contains(err.Error(), "remote error: tls:"):
		return WithHint(fmt.Errorf("%s: SSL handshake failed: %w", c.address(), err), "%s", ssl.Hint(err))
	default:
		return nil
	}
}

// isSeed reports whether address is one of the bootstrap servers, in which the default port may be omitted.
func isSeed(seeds []string, address string) bool {
	host, port, err := net.SplitHostPort(address)
	return slices.Contains(seeds, address) || err == nil && port == "9092" && slices.Contains(seeds, host)
}

// dialCause returns a short description of a dial error.
func dialCause(err error) string {
	var dns *net.DNSError
	var errno syscall.Errno
	var timeout interface{ Timeout() bool }
	var record tls.RecordHeaderError
	switch {
	case errors.As(err, &dns) && dns.IsNotFound:
		return "no such host"
	case errors.As(err, &record):
		return "not a TLS endpoint, but security.protocol requires TLS"
	case errors.As(err, &errno):
		return errno.Error()
	case errors.As(err, &timeout) && timeout.Timeout():
		return "connection timed out"
	default:
		return err.Error()
	}
}

// explainStream adds a cause and a hint to an error that occurred after the TCP connection was established, such as a
// TLS mismatch. It returns nil for other errors.
func (c *Connection) explainStream(err error) error {
	var eof *kgo.ErrFirstReadEOF
	var op *net.OpError
	var http *httpError
	var controller *controllerError
	address, text := c.address(), err.Error()
	const closed = "check that the client and the listener agree on TLS or SASL (-X security.protocol=...).\n" +
		"The server may also be shutting down, or not be a Kafka broker. See the broker's log for the cause"
	switch {
	case strings.Contains(text, "appear to be a tls alert record"):
		return WithHint(fmt.Errorf("%s requires TLS, but the client does not use it", address),
			"add -X security.protocol=SSL (or SASL_SSL)")
	case errors.As(err, &http):
		return WithHint(http, "pass the port of a Kafka listener with -b")
	case errors.As(err, &controller):
		return WithHint(controller,
			"pass the port of a broker listener with -b; see 'listeners' in the node's configuration")
	case strings.Contains(text, "response size 1213486160"):
		// 1213486160 is the ASCII text "HTTP", misread as the 4-byte length prefix of a Kafka response.
		return c.explainStream(&httpError{address})
	case errors.As(err, &eof):
		return WithHint(rewordf(err, "%s closed the connection at the first request", address), closed)
	case errors.As(err, &op) && op.Op == "read" && op.Timeout():
		return WithHint(rewordf(err, "%s accepted the connection but did not respond in time", address),
			"the server may be starting (check its log and /readyz), require TLS (-X security.protocol=SSL),\n"+
				"be overloaded, or not be a Kafka broker. To wait longer, raise -X request.timeout.ms")
	case errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET):
		return WithHint(fmt.Errorf("%s closed the connection: %w", address, err), closed)
	case errors.Is(err, context.DeadlineExceeded):
		return WithHint(rewordf(err, "%s did not respond in time", address), "raise -X request.timeout.ms and -X "+
			"default.api.timeout.ms to wait longer, or add -v to log the client's attempts")
	case strings.Contains(text, "broker is too old") || errors.Is(err, kerr.UnsupportedVersion):
		return WithHint(fmt.Errorf("the cluster does not support this request: %w", err),
			"'moldau cluster api-versions' lists the supported requests")
	default:
		return nil
	}
}
