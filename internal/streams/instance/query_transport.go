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
	// maxQuerySize limits the body of a request. It fits the two keys of a page request, of 1 MiB each, in Base64.
	maxQuerySize = 3 << 20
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

// serve responds to these requests until ctx ends. The responses are JSON.
//
//	POST /v1/stores/NAME/PARTITION       the encoded key             -> a list of task.Entry
//	POST /v1/stores/NAME/PARTITION/page  a task.PageRequest as JSON  -> a task.Page
func (t *queryTransport) serve(
	ctx context.Context, logger *slog.Logger,
	query func(state.ID, []byte) ([]task.Entry, error), readPage func(state.ID, task.PageRequest) (task.Page, error),
) error {
	mux := http.NewServeMux()
	mux.Handle("POST /v1/stores/{store}/{partition}", storeHandler(query))
	page := func(id state.ID, body []byte) (task.Page, error) {
		var request task.PageRequest
		if err := json.Unmarshal(body, &request); err != nil {
			return task.Page{}, err
		}
		return readPage(id, request)
	}
	mux.Handle("POST /v1/stores/{store}/{partition}/page", storeHandler(page))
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

// storeHandler returns a handler that passes the body of a request to read, and responds with the result.
func storeHandler[T any](read func(state.ID, []byte) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		partition, partitionErr := strconv.ParseInt(r.PathValue("partition"), 10, 32)
		body, bodyErr := io.ReadAll(http.MaxBytesReader(w, r.Body, maxQuerySize))
		if err := errors.Join(partitionErr, bodyErr); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		result, err := read(state.ID{Name: r.PathValue("store"), Partition: int32(partition)}, body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(result) // The client notices an incomplete response.
	}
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
	var entries []task.Entry
	err := t.post(ctx, address, fmt.Sprintf("%s/%d", id.Name, id.Partition), key, &entries)
	return entries, err
}

// readPage asks the instance at an address for a page of a scan.
func (t *queryTransport) readPage(
	ctx context.Context, address string, id state.ID, request task.PageRequest,
) (page task.Page, err error) {
	body, err := json.Marshal(request)
	if err == nil {
		err = t.post(ctx, address, fmt.Sprintf("%s/%d/page", id.Name, id.Partition), body, &page)
	}
	return page, err
}

// post sends a request for a path below /v1/stores, and decodes the response into result.
func (t *queryTransport) post(ctx context.Context, address, path string, body []byte, result any) error {
	url := fmt.Sprintf("https://%s/v1/stores/%s", address, path)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := t.client.Do(req)
	if errors.Is(err, errWrongSecret) {
		return fatal(err)
	} else if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return fatal(fmt.Errorf("instance %s does not know this kind of query; upgrade all instances", address))
	}
	if resp.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		return fmt.Errorf("instance %s: %s", address, bytes.TrimSpace(reason))
	}
	if err := json.NewDecoder(resp.Body).Decode(result); err != nil {
		return fmt.Errorf("read the response of instance %s: %w", address, err)
	}
	return nil
}

func (t *queryTransport) close() {
	_ = t.listener.Close() // The server has usually closed it already.
	t.client.CloseIdleConnections()
}
