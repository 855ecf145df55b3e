package cmdline

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
)

// connect parses connection flags and returns the resulting Connection.
func connect(t *testing.T, args ...string) *Connection {
	t.Helper()
	env := testEnv(new(bytes.Buffer))
	cmd := &cobra.Command{Use: "test", Run: func(*cobra.Command, []string) {}}
	c := NewConnection(env, cmd)
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	return c
}

// testEnv returns an Env with a fixed clock, no terminal and no environment variables.
func testEnv(out io.Writer) *Env {
	return &Env{
		In: strings.NewReader(""), Out: out, Err: io.Discard, Getenv: func(string) string { return "" },
		Now: func() time.Time { return time.Date(2026, 1, 31, 18, 0, 0, 0, time.UTC) }, color: colorAuto,
	}
}

// serve handles each connection of listener with the given function until the test ends.
func serve(t *testing.T, listener net.Listener, err error, serve func(net.Conn)) (address string) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serve(conn)
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() {
		_ = listener.Close()
		<-done
	})
	return listener.Addr().String()
}

// certificate returns a PEM-encoded key and self-signed certificate for 127.0.0.1.
func certificate(t *testing.T) (key, cert []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "broker"},
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		DNSNames:              []string{"broker.example"},
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// tlsListener returns a TLS listener and the path of its certificate.
func tlsListener(t *testing.T) (listener net.Listener, file string, err error) {
	t.Helper()
	key, cert := certificate(t)
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, cert, 0o600); err != nil {
		t.Fatal(err)
	}
	listener, err = tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{pair},
		MinVersion:   tls.VersionTLS12,
	})
	return listener, file, err
}

// drain discards input until the client closes the connection.
func drain(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }

// read waits for data from the client and discards it.
func read(conn net.Conn) { _, _ = conn.Read(make([]byte, 1024)) }

func TestConnectionErrorsHaveCauseAndHint(t *testing.T) {
	plain := func(f func(net.Conn)) string {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		return serve(t, listener, err, f)
	}
	listener, _, err := tlsListener(t)
	encrypted := serve(t, listener, err, read)
	// This server responds with a TLS alert, as Java's SSLEngine does when it receives plaintext.
	alerting := plain(func(conn net.Conn) {
		read(conn)
		_, _ = conn.Write([]byte{21, 3, 3, 0, 2, 2, 10})
		drain(conn)
	})
	closing := plain(func(net.Conn) {})
	web := plain(func(conn net.Conn) {
		read(conn)
		_, _ = io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\n\r\n")
		drain(conn) // Closing with unread data would reset the connection and discard the response.
	})
	silent := plain(drain)
	for _, test := range []struct {
		name, address string
		flags         []string
		want, hint    string
	}{
		{
			"refused", "127.0.0.1:1", nil, "cannot reach 127.0.0.1:1: connection refused",
			"Start one with 'moldau start'",
		},
		{"TLS server closes without an alert", encrypted, nil, "closed the connection", "TLS or SASL"},
		{
			"TLS server sends an alert", alerting, nil, " requires TLS, but the client does not use it",
			"security.protocol=SSL",
		},
		{"HTTP server", web, nil, " speaks HTTP, not Kafka's protocol", "port of a Kafka listener"},
		{
			"untrusted certificate", encrypted,
			[]string{"-X", "security.protocol=SSL"},
			"not signed by a trusted CA",
			"ssl.truststore.location",
		},
		{"server without TLS", web, []string{"-X", "security.protocol=SSL"}, "not a TLS endpoint", ""},
		{"server closes immediately", closing, nil, "closed the connection", "TLS or SASL"},
		{"silent", silent, []string{"-X", "request.timeout.ms=100"}, "did not respond in time", "request.timeout.ms"},
	} {
		t.Run(test.name, func(t *testing.T) {
			client, err := connect(t, append(test.flags, "-b", test.address)...).Client(t.Context())
			if err == nil {
				client.Close()
				t.Fatal("got no error")
			}
			hint, _ := Hint(err)
			if !strings.Contains(err.Error(), test.want) || !strings.Contains(hint, test.hint) {
				t.Errorf("got %q\nhint %q\nwant %q\nhint %q", err, hint, test.want, test.hint)
			}
			if ExitCode(err) != ExitFailure {
				t.Errorf("got exit code %d, want ExitFailure", ExitCode(err))
			}
		})
	}
}

func TestSlowResponseIsReportedBeforeTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := connect(t, "-b", "127.0.0.1:1", "-X", "security.protocol=SSL")
		notes := new(bytes.Buffer)
		c.env.Err = notes
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := c.Client(ctx, kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go drain(theirs)
			context.AfterFunc(ctx, func() { _ = theirs.Close() })
			return ours, nil
		}))
		if err == nil || strings.Count(notes.String(), "no response from 127.0.0.1:1 yet") != 1 {
			t.Errorf("got error %v and notes %q, want an error and one note about the slow response", err, notes)
		}
	})
}

func TestDialErrorsHaveShortDescriptions(t *testing.T) {
	dial := func(err error) error { return &net.OpError{Op: "dial", Err: err} }
	for want, err := range map[string]error{
		"no such host":         dial(&net.DNSError{Err: "no such host", Name: "kafka", IsNotFound: true}),
		"connection refused":   dial(os.NewSyscallError("connect", syscall.ECONNREFUSED)),
		"connection timed out": dial(os.ErrDeadlineExceeded),
		"dial: something else": dial(errors.New("something else")),
	} {
		if got := dialCause(err); got != want {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}

func TestUnreachableAdvertisedAddressHasHint(t *testing.T) {
	c := connect(t, "-b", "cluster.example:9092")
	if _, err := c.Options(); err != nil {
		t.Fatal(err)
	}
	refused := &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	c.dials.record("cluster.example:9092", nil)
	c.dials.record("kafka:29092", refused)
	err := c.Explain(refused)
	hint, _ := Hint(err)
	if err.Error() != "cannot reach kafka:29092: connection refused" ||
		!strings.Contains(hint, "cluster.example:9092 responded") || !strings.Contains(hint, "advertised.listeners") {
		t.Errorf("got %q, hint %q", err, hint)
	}
}

func TestClientConnectsOverTLS(t *testing.T) {
	listener, file, err := tlsListener(t)
	received := make(chan int, 16)
	address := serve(t, listener, err, func(conn net.Conn) {
		n, err := conn.Read(make([]byte, 1024))
		if err != nil {
			n = 0
		}
		received <- n
	})
	for name, flags := range map[string][]string{
		"matching host name": {"-b", address},
		"host name verification disabled": {
			"-b", strings.Replace(address, "127.0.0.1", "localhost", 1), "-X", "ssl.endpoint.identification.algorithm=",
		},
		"the certificate inline": {"-b", address},
	} {
		t.Run(name, func(t *testing.T) {
			trust := "ssl.truststore.location=" + file
			if strings.HasSuffix(name, "inline") {
				text, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				trust = "ssl.truststore.certificates=" + string(text)
			}
			client, err := connect(t, append(flags, "-X", "security.protocol=SSL", "-X", "ssl.truststore.type=PEM",
				"-X", trust)...).Client(t.Context())
			if err == nil {
				client.Close()
				t.Fatal("got no error from a server that is not a broker")
			}
			if n := <-received; n == 0 {
				t.Errorf("the server received no request: %v", err)
			}
		})
	}
	_, err = connect(t, "-b", strings.Replace(address, "127.0.0.1", "localhost", 1), "-X", "security.protocol=SSL",
		"-X", "ssl.truststore.location="+file).Client(t.Context())
	if err == nil || !strings.Contains(err.Error(), "is for another name") {
		t.Errorf("got %v, want a host name mismatch", err)
	}
}

func TestSecurityPropertiesAreValidated(t *testing.T) {
	for _, test := range []struct {
		name  string
		flags []string
		want  string
	}{
		{
			"no user",
			[]string{"-X", "security.protocol=SASL_SSL", "-X", "sasl.mechanism=PLAIN"},
			"PLAIN needs a user and a password: set sasl.jaas.config=",
		},
		{
			"unknown mechanism", []string{
				"-X", "security.protocol=SASL_SSL", "-X", "sasl.mechanism=NTLM", "-X",
				`sasl.jaas.config=x required username="u" password="p";`,
			}, `mechanism "NTLM": want PLAIN`,
		},
		{"SASL properties with PLAINTEXT", []string{"-X", "sasl.mechanism=PLAIN"}, "does not use SASL"},
		{"TLS properties with PLAINTEXT", []string{"-X", "ssl.truststore.location=x"}, "does not use TLS"},
		{
			"unknown store type",
			[]string{"-X", "security.protocol=SSL", "-X", "ssl.truststore.type=PKCS11"},
			"want PEM, PKCS12 or JKS",
		},
		{"unknown protocol", []string{"-X", "security.protocol=TLS"}, "want PLAINTEXT, SSL"},
		{
			"missing trust store",
			[]string{"-X", "security.protocol=SSL", "-X", "ssl.truststore.location=/nonexistent"},
			"no such file",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := connect(t, test.flags...).Options()
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
			if ExitCode(err) != ExitUsage {
				t.Errorf("got exit code %d, want ExitUsage", ExitCode(err))
			}
		})
	}
	c := connect(t, "-X", "security.protocol=sasl_plaintext", "-X", "sasl.mechanism=SCRAM-SHA-512",
		"-X", `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="u" `+
			`password="a\"b;";`)
	if _, err := c.Options(); err != nil {
		t.Fatal(err)
	}
	if got := c.resolved.security.SASL.Name(); got != "SCRAM-SHA-512" {
		t.Errorf("got mechanism %s, want SCRAM-SHA-512", got)
	}
}

func TestBootstrapServersAreReadFromFlagsPropertiesAndEnvironment(t *testing.T) {
	for _, test := range []struct {
		variable string
		flags    []string
		want     string
	}{
		{"", nil, "localhost:9092"},
		{"a:1, b:2", nil, "a:1,b:2"},
		{"a:1", []string{"-X", "bootstrap.servers=c:3, d:4"}, "c:3,d:4"},
		{"a:1", []string{"-b", "PLAINTEXT://c:3,http://d:4/"}, "c:3,d:4"},
		{"a:1", []string{"-X", "bootstrap.servers=c:3", "-b", "e:5,f:6", "-b", "g:7"}, "e:5,f:6,g:7"},
	} {
		c := connect(t, test.flags...)
		c.env.Getenv = func(name string) string {
			if name == BrokersVariable {
				return test.variable
			}
			return ""
		}
		got, err := c.Brokers()
		if err != nil || strings.Join(got, ",") != test.want {
			t.Errorf("%+v: got %v, %v", test, got, err)
		}
	}
}

func TestKafkaErrorsAreReadable(t *testing.T) {
	for _, test := range []struct {
		err        error
		message    string
		want, hint string
	}{
		{
			kerr.TopicAlreadyExists, "Topic 'x' already exists.", "Topic 'x' already exists. (TOPIC_ALREADY_EXISTS)",
			"--if-not-exists",
		},
		{
			kerr.UnknownTopicOrPartition, "", "there is no such topic or partition (UNKNOWN_TOPIC_OR_PARTITION)",
			"topics list",
		},
		{errors.Join(kerr.GroupIDNotFound), "", "there is no such group (GROUP_ID_NOT_FOUND)", "groups list"},
		{kerr.InvalidPartitions, "", "(INVALID_PARTITIONS)", ""},
		{syscall.EPIPE, "", "broken pipe", ""},
	} {
		got := KafkaError(test.err, test.message)
		hint, _ := Hint(got)
		if !strings.Contains(got.Error(), test.want) || !strings.Contains(hint, test.hint) {
			t.Errorf("%v: got %q, hint %q", test.err, got, hint)
		}
		if !errors.Is(got, test.err) {
			t.Errorf("%v is not wrapped by %v", test.err, got)
		}
	}
	if KafkaError(nil, "x") != nil {
		t.Error("nil became an error")
	}
}

// An HTTP server does not respond to a Kafka request, because the request contains no line ending.
func TestErrorExplainsThatBootstrapAddressIsHTTPServer(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	c := connect(t, "-b", server.Listener.Addr().String())
	client, err := c.Client(t.Context())
	if err == nil {
		client.Close()
		t.Fatal("got no error from an HTTP server")
	}
	if hint, _ := Hint(err); !strings.Contains(err.Error(), "speaks HTTP") || !strings.Contains(hint, "-b") {
		t.Errorf("%v; hint: %s", err, hint)
	}
}
