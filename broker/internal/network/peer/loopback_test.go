package peer

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"math/big"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// onLoopback starts s on a real loopback socket and returns a client that connects to it.
func onLoopback(t testing.TB, s *peertest.Server, o Options) *Client {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.Serve(t, l)
	o.Address = func(kafka.NodeID) (string, bool) { return l.Addr().String(), true }
	c := New(o)
	t.Cleanup(c.Close)
	return c
}

// certificate returns a self-signed certificate for localhost and a pool that trusts it.
func certificate(t *testing.T) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(parsed)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, roots
}

// The client interrupts the blocked read on an idle connection by setting a read deadline. The connection must stay
// usable afterwards, also with TLS.
func TestIdleConnectionIsReusedWithAndWithoutTLS(t *testing.T) {
	own, roots := certificate(t)
	for name, test := range map[string]struct {
		dial   func(ctx context.Context, network, address string) (net.Conn, error)
		accept func(net.Conn) net.Conn
	}{
		"TCP": {},
		"TLS": {
			(&tls.Dialer{Config: &tls.Config{RootCAs: roots, ServerName: "localhost"}}).DialContext,
			func(conn net.Conn) net.Conn {
				return tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS13})
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &peertest.Server{Accept: test.accept}
			c := onLoopback(t, s, Options{Dial: test.dial})
			for i := range int64(200) {
				resp, err := c.Do(t.Context(), 1, request(i))
				if err != nil || resp.(*kmsg.AllocateProducerIDsResponse).ProducerIDStart != i {
					t.Fatalf("request %d: %+v, %v", i, resp, err)
				}
				if i%20 == 0 {
					// Let the connection become idle. The test must pass however long this sleep takes.
					time.Sleep(time.Millisecond)
				}
			}
			if n := s.Accepted.Load(); n != 1 {
				t.Errorf("got %d connections, want 1", n)
			}
		})
	}
}

// BenchmarkFetch measures sequential follower fetches. Each response has 1 MiB of records, which are not copied.
func BenchmarkFetch(b *testing.B) {
	fetch := newFetcher(b)
	b.SetBytes(recordsBytes)
	b.ReportAllocs()
	for b.Loop() {
		fetch()
	}
}

func TestLargeResponsesReuseBuffers(t *testing.T) {
	// Without buffer reuse, each response would allocate twice its size, because the buffer grows as bytes arrive.
	if spent := bytesPerRun(100, newFetcher(t)); spent > recordsBytes && !race.Enabled {
		t.Errorf("allocated %d bytes per response of %d bytes", spent, recordsBytes)
	}
}

// bytesPerRun returns the average number of bytes that a call of f allocates.
func bytesPerRun(runs uint64, f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range runs {
		f()
	}
	runtime.ReadMemStats(&after)
	return (after.TotalAlloc - before.TotalAlloc) / runs
}

const recordsBytes = 1 << 20

func newFetcher(t testing.TB) func() {
	resp := kmsg.NewPtrFetchResponse()
	resp.Version = resp.MaxVersion()
	partition := kmsg.NewFetchResponseTopicPartition()
	partition.RecordBatches = make([]byte, recordsBytes)
	topic := kmsg.NewFetchResponseTopic()
	topic.Partitions = append(topic.Partitions, partition)
	resp.Topics = append(resp.Topics, topic)
	frame := protocol.AppendResponse(nil, 0, resp)
	s := &peertest.Server{}
	s.Accept = func(conn net.Conn) net.Conn {
		s.ServeOne(conn) // Respond to the ApiVersions request.
		request := make([]byte, 4096)
		for {
			if _, err := io.ReadFull(conn, request[:4]); err != nil {
				return nil
			}
			if _, err := io.ReadFull(conn, request[4:4+binary.BigEndian.Uint32(request)]); err != nil {
				return nil
			}
			copy(frame[4:8], request[8:12])
			if _, err := conn.Write(frame); err != nil {
				return nil
			}
		}
	}
	c := onLoopback(t, s, Options{})
	done := make(chan error)
	return func() {
		req := kmsg.NewPtrFetchRequest()
		req.Version = req.MaxVersion()
		if err := c.Send(1, req, func(resp kmsg.Response, err error) {
			if err == nil && len(resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches) != recordsBytes {
				t.Error("records are missing")
			}
			done <- err
		}); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}
