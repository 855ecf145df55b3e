//go:build e2e

package stores

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
	"moldau.dev/moldau/test/harness/storeserver"
)

var binary string

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// node is a single-node cluster with a store.
type node struct {
	*moldau.Process
	t   *testing.T
	ctx context.Context
	dir string
}

// startNode starts a node with an empty log directory, and waits until it is ready.
func startNode(ctx context.Context, t *testing.T, overrides ...string) node {
	t.Helper()
	http := testport.Address(t)
	dir := t.TempDir()
	p, err := moldau.Start(ctx, moldau.Options{Binary: binary, Dir: dir, Overrides: append(overrides,
		"moldau.http.listener="+http, "moldau.registry.listener=", "moldau.rest.listener=")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return node{p, t, ctx, dir}
}

// run runs a command of the CLI against the node, and returns its standard output. Spaces separate the arguments.
func (n node) run(command, input string) string {
	n.t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(n.ctx, binary, append(strings.Fields(command), "-b", n.Addr())...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		n.t.Fatalf("moldau %s: %v\n%s%s\nThe log of the node:\n%s", command, err, out, &stderr, n.Output())
	}
	return string(out)
}

// awaitOffload waits until the first segment of a partition has left the disk.
func (n node) awaitOffload(partition string) {
	n.t.Helper()
	segment := filepath.Join(n.dir, partition, "00000000000000000000.log")
	for {
		if _, err := os.Stat(segment); errors.Is(err, fs.ErrNotExist) {
			return
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-n.ctx.Done():
			n.t.Fatalf("the first segment of %s is still on disk:\n%s", partition, n.Output())
		}
	}
}

// testRestore offloads records, creates a restore point and kills the node. It then restores a node with an empty disk,
// which must have the records, the schema and the group's offset.
func testRestore(t *testing.T, server *storeserver.Server) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	store := "moldau.store.url=" + server.URL(rand.Text())
	var records strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&records, "%01000d\n", i)
	}
	const lineSize, schema = 1001, `{"type":"enum","name":"Drink","symbols":["TEA"]}`

	old := startNode(ctx, t, store)
	old.run("topics create events -p 1 -c segment.bytes=1048576 -c local.retention.bytes=1", "")
	old.run("produce events --compression none", records.String())
	old.awaitOffload("events-0")
	if old.run("consume events --group billing -n 3", "") != records.String()[:3*lineSize] {
		t.Error("the offloaded records differ from the produced ones")
	}
	old.run("schemas register drinks-value -", schema)
	old.run("backup create", "")
	old.Kill()

	restored := startNode(ctx, t, store, "moldau.restore.point=latest")
	if restored.run("consume events --to end", "") != records.String() {
		t.Error("the restored records differ from the produced ones")
	}
	if restored.run("consume events --group billing -n 1", "") != records.String()[3*lineSize:4*lineSize] {
		t.Error("the group did not continue at its committed offset")
	}
	if got := restored.run("schemas show drinks-value", ""); !strings.Contains(got, "TEA") {
		t.Errorf("the restored schema is %q", got)
	}
	restored.run("store check --verify", "")
}
