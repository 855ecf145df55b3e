//go:build e2e

package process

import (
	"context"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
)

// When idle connections exhaust the file descriptor limit, the node must still accept clients and health checks.
func TestIdleConnectionsDoNotExhaustFileDescriptors(t *testing.T) {
	web := testport.Address(t)
	cmd := exec.Command("sh", "-c", `ulimit -n 256 && exec "$0" "$@"`, binary, "start", "-o", "log.dirs="+t.TempDir(),
		"-o", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "-o",
		"controller.quorum.bootstrap.servers=127.0.0.1:0", "-o", "moldau.http.listener="+web)
	p, err := moldau.Run(cmd, nil)
	if err != nil {
		t.Fatal(err)
	}
	await(t, p)
	for range 300 {
		conn, err := net.Dial("tcp", p.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
	}
	resp, err := http.Get("http://" + web + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK || string(body) != "ok\n" {
		t.Errorf("/readyz returned %d %q, want 200 and ok", resp.StatusCode, body)
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for { // Retry until the node evicts idle connections, which takes several seconds without traffic.
		out, err := exec.CommandContext(ctx, binary, "produce", "events", "--create", "-b", p.Addr(), "hello").
			CombinedOutput()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("a new client cannot connect: %v: %s\n%s", err, out, p.Output())
		}
		time.Sleep(100 * time.Millisecond)
	}
	for _, want := range []string{"its limit on open files", `limit="ulimit -n 256"`, "LimitNOFILE"} {
		if !strings.Contains(p.Output(), want) {
			t.Errorf("no %q in the log:\n%s", want, p.Output())
		}
	}
	stop(t, p)
}
