package node

import (
	"encoding/hex"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestWrongProtocolOrListenerIsLoggedWithHint sends the traffic that typically reaches a broker's port by mistake. One
// log line must identify the traffic and its sender, and contain a hint.
func TestWrongProtocolOrListenerIsLoggedWithHint(t *testing.T) {
	t.Parallel()
	request := func(req kmsg.Request, version int16) string {
		req.SetVersion(version)
		return string(kmsg.NewRequestFormatter(kmsg.FormatterClientID("billing")).AppendRequest(nil, req, 7))
	}
	introduced := kmsg.NewPtrApiVersionsRequest()
	introduced.ClientSoftwareName = "sarama"
	introduced.ClientSoftwareVersion = "1.19"
	tls, _ := hex.DecodeString("160301020001000001fc0303")
	for name, test := range map[string]struct {
		listener, send string
		want           []string
	}{
		"HTTP": {
			"PLAINTEXT", "GET /healthz HTTP/1.1\r\n\r\n", []string{
				"an HTTP request on a Kafka listener", "moldau.http.listener",
			},
		},
		"TLS": {
			"PLAINTEXT", string(tls), []string{
				"a TLS handshake on a plaintext listener", "security.protocol=PLAINTEXT",
			},
		},
		"text": {
			"PLAINTEXT", "hello\r\n", []string{`text starting with \"hell\"`, "not a Kafka client"},
		},
		"old client": {
			"PLAINTEXT", request(kmsg.NewPtrFetchRequest(), 3), []string{
				"the client is too old: it sends version 3 of Fetch", "the oldest supported version is 4",
				"Upgrade the client", "client.id=billing",
			},
		},
		"old client with a software name": {
			"PLAINTEXT", request(introduced, 3) + request(kmsg.NewPtrFetchRequest(), 3),
			[]string{`software="sarama 1.19"`},
		},
		"newer client": {
			"PLAINTEXT", request(kmsg.NewPtrMetadataRequest(), 99), []string{"the newest supported version is 13"},
		},
		"SASL on a plaintext listener": {
			"PLAINTEXT", request(kmsg.NewPtrSASLHandshakeRequest(), 1), []string{
				"attempted SASL authentication", "security.protocol=PLAINTEXT",
			},
		},
		"client on the controller listener": {
			"CONTROLLER", request(kmsg.NewPtrMetadataRequest(), 12), []string{
				"received Metadata on a controller listener", "bootstrap.servers",
			},
		},
		"unsupported API": {
			"PLAINTEXT", request(kmsg.NewPtrVoteRequest(), 1), []string{"Vote is not supported"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := prepareNodeOn(t, memfs.New(), "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0")
			var mu sync.Mutex
			var log strings.Builder
			n.cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
				if strings.Contains(string(line), "level=WARN") {
					mu.Lock()
					defer mu.Unlock()
					log.Write(line)
				}
			}), nil))
			n.start()
			conn := n.dial(test.listener)
			if _, err := io.WriteString(conn, test.send); err != nil {
				t.Fatal(err)
			}
			logged := func() string {
				mu.Lock()
				defer mu.Unlock()
				return log.String()
			}
			must.Eventually(t, "the node logs a warning", func() bool {
				return strings.Contains(logged(), "127.0.0.1")
			})
			_ = conn.Close()
			for _, want := range append(test.want, "address=127.0.0.1") {
				if got := logged(); !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
					t.Errorf("want exactly one line that contains %q, got:\n%s", want, got)
				}
			}
		})
	}
}
