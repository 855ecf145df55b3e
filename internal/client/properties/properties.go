package properties

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/ssl"
)

// Access says which parts of the machine the properties may use.
type Access struct {
	// Files reads the key stores, keytabs and token files that the properties name. If it is nil, they may name any
	// file, and may use the machine's Kerberos ticket cache. For the properties of a connector, set it to the
	// connect.Files and leave Getenv nil.
	Files sasl.Files
	// Getenv, if not nil, provides $KAFKA_OPTS, $KRB5_CONFIG and $KRB5CCNAME, which Kafka's tools also use.
	Getenv func(name string) string
	// Redirects maps the advertised address of a broker to the address to dial instead.
	Redirects map[string]string
}

// Options returns the options for the connection properties in values, and ignores all other properties. It reads the
// key stores, but opens no connection. An error names the property to change.
func Options(values map[string]string, access Access) ([]kgo.Opt, error) {
	seeds := Seeds(values["bootstrap.servers"])
	if len(seeds) == 0 {
		return nil, errors.New("bootstrap.servers is not set: set it to the host:port of one or more brokers")
	}
	const timeoutKey = "socket.connection.setup.timeout.ms"
	dialTimeout, err := ParseMillis(cmp.Or(values[timeoutKey], "10000"))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", timeoutKey, err)
	}
	s, err := ParseSecurity(values, access)
	if err != nil {
		return nil, err
	}
	return append(s.LoginOptions(), kgo.SeedBrokers(seeds...), kgo.Dialer(s.Dialer(dialTimeout))), nil
}

// IsConnectionKey reports whether a property selects the server of a client, or how the client secures its connections.
func IsConnectionKey(key string) bool {
	return slices.ContainsFunc([]string{"bootstrap.", "security.", "ssl.", "sasl.", "moldau.ssl."},
		func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// Seeds returns the addresses in a value of bootstrap.servers. Like the Java clients, it accepts a listener prefix such
// as PLAINTEXT://, and skips empty entries.
func Seeds(list string) []string {
	seeds := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	for i, seed := range seeds {
		if _, address, ok := strings.Cut(seed, "://"); ok {
			seeds[i] = strings.TrimSuffix(address, "/")
		}
	}
	return seeds
}

// ParseMillis parses the value of a property in milliseconds.
func ParseMillis(value string) (time.Duration, error) {
	ms, err := strconv.ParseInt(value, 10, 32)
	if err != nil || ms < 1 {
		return 0, errors.New("want milliseconds, from 1 to 2147483647")
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// Security holds the parsed security.*, ssl.* and sasl.* properties.
type Security struct {
	// TLS returns the TLS configuration for a host. It is nil if the protocol does not use TLS.
	TLS func(host string) *tls.Config
	// SASL is nil if the protocol does not use SASL.
	SASL sasl.Client

	login     sasl.Options
	redirects map[string]string
}

// ParseSecurity parses the properties that SecurityKeys lists. Like the Java clients, it ignores the TLS or SASL
// properties if security.protocol does not need them.
func ParseSecurity(values map[string]string, access Access) (_ *Security, err error) {
	protocol := strings.ToUpper(cmp.Or(values["security.protocol"], "PLAINTEXT"))
	if !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return nil, fmt.Errorf("security.protocol=%s: want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
			values["security.protocol"])
	}
	s := &Security{redirects: access.Redirects}
	if strings.HasSuffix(protocol, "SSL") {
		s.TLS, err = LoadTLS(values, access.Files)
	}
	if err == nil && strings.HasPrefix(protocol, "SASL") {
		err = s.openSASL(values, access)
	}
	return s, err
}

const identification = "ssl.endpoint.identification.algorithm"

// LoadTLS reads the key store and the trust store that the ssl.* properties name, and returns a function that returns
// the TLS configuration for a host. That function reads the stores again if they have changed, so that a client
// can outlive its certificate. files is as in Access.
func LoadTLS(values map[string]string, files ssl.FileSystem) (func(host string) *tls.Config, error) {
	algorithm, isSet := values[identification]
	if algorithm != "" && !strings.EqualFold(algorithm, "https") {
		return nil, fmt.Errorf("%s=%s: want https or an empty value", identification, algorithm)
	}
	load := func() (*ssl.Context, error) {
		return ssl.LoadFrom(files, func(key string) string { return values[key] })
	}
	current, err := load()
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // mu guards current.
	return func(host string) *tls.Config {
		mu.Lock()
		defer mu.Unlock()
		if current.IsStale() {
			// Keep the previous stores after an error, because their renewal may be in progress.
			if next, err := load(); err == nil {
				current = next
			}
		}
		if isSet && algorithm == "" {
			return current.ClientWithoutHostCheck(host)
		}
		return current.ClientForHost(host)
	}, nil
}

func (s *Security) openSASL(values map[string]string, access Access) error {
	getenv := access.Getenv
	if getenv == nil {
		getenv = func(string) string { return "" }
	}
	own := maps.Clone(values)
	maps.DeleteFunc(own, func(name, _ string) bool { return !strings.HasPrefix(name, "sasl.") })
	if file := getenv("KRB5_CONFIG"); file != "" {
		own["moldau.sasl.kerberos.conf"] = file
	}
	settings, err := config.ClientSASL(own, getenv("KAFKA_OPTS"))
	if err != nil {
		return err
	}
	settings.Kerberos.TicketCache = getenv("KRB5CCNAME")
	s.login = sasl.Options{
		Settings: settings, Mechanism: cmp.Or(own["sasl.mechanism"], sasl.GSSAPI), Files: access.Files,
	}
	s.SASL, err = sasl.OpenClient(s.login)
	if err != nil && own["sasl.mechanism"] == "" {
		return client.WithHint(fmt.Errorf("sasl.mechanism defaults to GSSAPI: %w", err), "set sasl.mechanism to %s",
			sasl.Mechanisms)
	}
	return err
}

// Dialer returns a function that opens a connection, with TLS if the protocol uses it.
func (s *Security) Dialer(timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	return s.DialerOver(new(net.Dialer).DialContext, timeout)
}

// DialerOver is like Dialer, but opens the underlying connection with plain. A timeout of 0 means no limit.
func (s *Security) DialerOver(plain client.Dial, timeout time.Duration) client.Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		conn, err := plain(ctx, network, cmp.Or(s.redirects[address], address))
		if err != nil || s.TLS == nil {
			return conn, err
		}
		// Ignore the error, because the dial itself reports an invalid address.
		host, _, _ := net.SplitHostPort(address)
		secured := tls.Client(conn, s.TLS(host))
		if err := secured.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return secured, nil
	}
}

// LoginOptions returns the options with which a client logs in with SASL. They are empty without SASL.
func (s *Security) LoginOptions() []kgo.Opt {
	if s.SASL == nil {
		return nil
	}
	return []kgo.Opt{kgo.SASL(s.SASL)}
}

// Authorization returns the SASL credentials as an HTTP Authorization header. SASL must not be nil.
func (s *Security) Authorization(ctx context.Context) (string, error) {
	return sasl.Authorization(ctx, s.login)
}

// HasCertificate reports whether the client has a TLS certificate.
func (s *Security) HasCertificate() bool { return s.TLS != nil && len(s.TLS("").Certificates) > 0 }

// Principal returns the principal that the brokers most likely assign to the client, or "" if it is unknown. The result
// is wrong if the brokers map names with rules.
func (s *Security) Principal() string {
	switch {
	case s.SASL != nil && s.login.Username() == "":
		return ""
	case s.SASL != nil:
		return "User:" + s.login.Username()
	case s.HasCertificate():
		return "User:" + ssl.Name(s.TLS("").Certificates[0].Leaf.RawSubject)
	}
	return "User:ANONYMOUS"
}
