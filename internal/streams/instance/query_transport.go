package instance

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// QueryConfig configures the connections between instances. Package streams documents the fields.
type QueryConfig struct {
	Listen, Advertise, Secret string
}

const (
	// maxQueryKeySize limits the body of a request.
	maxQueryKeySize = 1 << 20
	// maxHandshakes limits the connections that have not authenticated yet.
	maxHandshakes = 256
)

// queryTransport carries queries between instances over HTTPS with mutual authentication.
//
// All instances derive the same Ed25519 key from the shared secret. Each side of a connection accepts only a peer that
// proves in the TLS handshake that it has this key. Users therefore need no certificates.
type queryTransport struct {
	listener net.Listener
	tls      *tls.Config
	client   *http.Client
}

var errWrongSecret = errors.New("the peer has another secret; give all instances the same Queries.Secret")

func listenForQueries(
	ctx context.Context, application string, config QueryConfig,
) (*queryTransport, *kmsg.StreamsGroupHeartbeatRequestUserEndpoint, error) {
	tlsConfig, err := sharedSecretTLS(application, config.Secret)
	if err != nil {
		return nil, nil, err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", config.Listen)
	if err != nil {
		return nil, nil, err
	}
	endpoint, err := advertisedEndpoint(config.Advertise, listener.Addr().(*net.TCPAddr))
	if err != nil {
		return nil, nil, errors.Join(err, listener.Close())
	}
	return &queryTransport{
		listener: listener,
		tls:      tlsConfig,
		client: &http.Client{
			Timeout:   requestTimeout,
			Transport: &http.Transport{TLSClientConfig: tlsConfig.Clone(), ForceAttemptHTTP2: true, HTTP2: pingPeers},
		},
	}, endpoint, nil
}

// pingPeers closes the connection to an instance whose machine has failed, so that a new one at that address is
// reached.
var pingPeers = &http.HTTP2Config{SendPingTimeout: requestTimeout, PingTimeout: requestTimeout}

// advertisedEndpoint parses an advertised address. If there is none, it uses the listener's address, with the name of
// the machine in place of a wildcard.
func advertisedEndpoint(address string, bound *net.TCPAddr) (*kmsg.StreamsGroupHeartbeatRequestUserEndpoint, error) {
	if address == "" {
		endpoint := &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: bound.IP.String(), Port: uint16(bound.Port)}
		var err error
		if bound.IP.IsUnspecified() {
			endpoint.Host, err = os.Hostname()
		}
		return endpoint, err
	}
	host, portText, splitErr := net.SplitHostPort(address)
	port, portErr := strconv.ParseUint(portText, 10, 16)
	if splitErr != nil || portErr != nil || host == "" || port == 0 {
		return nil, fmt.Errorf("Queries.Advertise is %q, but must have the form host:port", address)
	}
	return &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: host, Port: uint16(port)}, nil
}

// sharedSecretTLS returns a configuration for both clients and servers.
func sharedSecretTLS(application, secret string) (*tls.Config, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), []byte(application), "moldau streams queries", ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	private := ed25519.NewKeyFromSeed(seed)
	public := private.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		NextProtos:   []string{"h2", "http/1.1"},
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}},
		ClientAuth:   tls.RequireAnyClientCert,
		// VerifyConnection replaces the check of the certificate chain and the host name.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 || !public.Equal(state.PeerCertificates[0].PublicKey) {
				return errWrongSecret
			}
			return nil
		},
	}, nil
}

// serve responds to POST /v1/stores/NAME/PARTITION until ctx ends. The body of a request is the encoded key, and the
// body of a response is a JSON list of entries.
func (t *queryTransport) serve(
	ctx context.Context, logger *slog.Logger, read func(state.ID, []byte) ([]task.Entry, error),
) error {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/stores/{store}/{partition}", func(w http.ResponseWriter, r *http.Request) {
		partition, partitionErr := strconv.ParseInt(r.PathValue("partition"), 10, 32)
		key, keyErr := io.ReadAll(http.MaxBytesReader(w, r.Body, maxQueryKeySize))
		if err := errors.Join(partitionErr, keyErr); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		entries, err := read(state.ID{Name: r.PathValue("store"), Partition: int32(partition)}, key)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(entries) // The client notices an incomplete response.
	})
	server := &http.Server{
		Handler:     mux,
		ReadTimeout: requestTimeout, WriteTimeout: requestTimeout, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug), ConnState: new(handshakes).track,
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	err := server.Serve(tls.NewListener(t.listener, t.tls))
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve interactive queries: %w", err)
}

// handshakes holds the connections that have not authenticated yet, from the oldest to the newest. A new connection
// replaces the oldest one, so that idle connections of an attacker cannot keep the other instances out.
type handshakes struct {
	mu    sync.Mutex
	conns []net.Conn
}

// track is an http.Server.ConnState function. A connection leaves StateNew only after its handshake, or by closing.
func (h *handshakes) track(conn net.Conn, status http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if status != http.StateNew {
		h.conns = slices.DeleteFunc(h.conns, func(other net.Conn) bool { return other == conn })
		return
	}
	if len(h.conns) == maxHandshakes {
		_ = h.conns[0].(*tls.Conn).NetConn().Close() // Unlike tls.Conn.Close, this never blocks.
		h.conns = slices.Delete(h.conns, 0, 1)
	}
	h.conns = append(h.conns, conn)
}

// query asks the instance at an address for the entries of a key.
func (t *queryTransport) query(ctx context.Context, address string, id state.ID, key []byte) ([]task.Entry, error) {
	url := fmt.Sprintf("https://%s/v1/stores/%s/%d", address, id.Name, id.Partition)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(key))
	if err != nil {
		return nil, err
	}
	resp, err := t.client.Do(req)
	if errors.Is(err, errWrongSecret) {
		return nil, fatal(err)
	} else if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		return nil, fmt.Errorf("instance %s: %s", address, bytes.TrimSpace(reason))
	}
	var entries []task.Entry
	if err := json.NewDecoder(resp.Body).Decode(&entries); err != nil {
		return nil, fmt.Errorf("read the response of instance %s: %w", address, err)
	}
	return entries, nil
}

func (t *queryTransport) close() {
	_ = t.listener.Close() // The server has usually closed it already.
	t.client.CloseIdleConnections()
}
