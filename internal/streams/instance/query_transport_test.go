package instance

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// An attacker's client does not check the server, so the server's own check is what protects the state.
func TestServerRejectsClientsWithoutTheSecret(t *testing.T) {
	const secret = "0123456789abcdef"
	server, _, err := listenForQueries(t.Context(), "app", QueryConfig{Listen: "127.0.0.1:0", Secret: secret})
	if err != nil {
		t.Fatal(err)
	}
	var reads atomic.Int32
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	serving.Go(func() {
		server.serve(ctx, slog.New(slog.DiscardHandler), func(state.ID, []byte) ([]task.Entry, error) {
			reads.Add(1)
			return nil, nil
		}, nil)
	})
	certificates := func(application, secret string) []tls.Certificate {
		config, err := sharedSecretTLS(application, secret)
		if err != nil {
			t.Fatal(err)
		}
		return config.Certificates
	}
	copied := certificates("app", secret)
	copied[0].PrivateKey = certificates("app", "guess")[0].PrivateKey
	for _, test := range []struct {
		name         string
		certificates []tls.Certificate
		reads        int32
	}{
		{"no certificate", nil, 0},
		{"another secret", certificates("app", "guess"), 0},
		{"another application", certificates("other", secret), 0},
		{"the server's certificate without its key", copied, 0},
		{"the secret", certificates("app", secret), 1},
	} {
		config := &tls.Config{Certificates: test.certificates, InsecureSkipVerify: true}
		attacker := queryTransport{client: &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
		_, err := attacker.query(ctx, server.listener.Addr().String(), state.ID{Name: "counts"}, []byte("key"))
		if reads.Load() != test.reads || (err == nil) != (test.reads > 0) {
			t.Errorf("a client with %s caused %d reads and got the error %v", test.name, reads.Load(), err)
		}
		attacker.client.CloseIdleConnections()
	}
}

func TestOnlyTheOldestUnauthenticatedConnectionsAreClosed(t *testing.T) {
	var h handshakes
	var peers []net.Conn
	open := func() net.Conn {
		near, far := net.Pipe()
		peers = append(peers, far)
		conn := tls.Server(near, nil)
		h.track(conn, http.StateNew)
		return conn
	}
	h.track(open(), http.StateActive)
	for range maxHandshakes + 1 {
		open()
	}
	for i, peer := range peers {
		if isClosed := peer.SetDeadline(time.Time{}) != nil; isClosed != (i == 1) {
			t.Errorf("connection %d is closed: %v", i, isClosed)
		}
	}
}
