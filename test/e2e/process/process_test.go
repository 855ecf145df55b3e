//go:build e2e

package process

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/test/harness/moldau"
)

var binary string

func TestMain(m *testing.M) { os.Exit(moldau.Main(m, &binary)) }

// timeout bounds each start and stop of a node.
const timeout = time.Minute

func start(t *testing.T, dir string) *moldau.Process {
	t.Helper()
	p, err := moldau.Launch(moldau.Options{Binary: binary, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	await(t, p)
	return p
}

// await waits until a process is ready to serve.
func await(t *testing.T, p *moldau.Process) {
	t.Helper()
	t.Cleanup(p.Kill)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := p.Await(ctx); err != nil {
		t.Fatal(err)
	}
}

// stop stops a process and checks that it exits cleanly.
func stop(t *testing.T, p *moldau.Process) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := p.Stop(ctx); err != nil {
		t.Fatalf("%v\n%s", err, p.Output())
	}
}

// SIGHUP is tested too, because a node receives that signal when its terminal is closed.
func TestNodeShutsDownCleanlyOnSignal(t *testing.T) {
	// If the test runs under nohup, the node's process would inherit the setting to ignore SIGHUP. Installing a handler
	// here makes child processes start with the default SIGHUP behavior.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)
	for _, sig := range []os.Signal{syscall.SIGTERM, os.Interrupt, syscall.SIGHUP} {
		dir := t.TempDir()
		p := start(t, dir)
		p.Signal(sig)
		if code := p.ExitCode(); code != 0 {
			t.Errorf("exit code %d after %v\n%s", code, sig, p.Output())
		}
		if _, err := os.Stat(filepath.Join(dir, ".kafka_cleanshutdown")); err != nil {
			t.Errorf("no clean-shutdown marker after %v: %v", sig, err)
		}
		lines := strings.Split(strings.TrimSpace(p.Output()), "\n")
		if last := lines[len(lines)-1]; !strings.Contains(last, "msg=Stopped") {
			t.Errorf("the last line after %v is %s", sig, last)
		}
	}
}

func TestPortInUseErrorHasHint(t *testing.T) {
	p := start(t, t.TempDir())
	out, err := exec.CommandContext(t.Context(), binary, "start", "-o", "log.dirs="+t.TempDir(), "-o",
		"listeners=PLAINTEXT://"+p.Addr()+",CONTROLLER://localhost:0",
		"-o", "moldau.http.listener=").CombinedOutput()
	exit := (*exec.ExitError)(nil)
	if !errors.As(err, &exit) || exit.ExitCode() != 1 ||
		!strings.Contains(string(out), "another address with listeners") {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestUsageErrorExitsWithCode2(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), binary, "start", "--nonsense").CombinedOutput()
	exit := (*exec.ExitError)(nil)
	if !errors.As(err, &exit) || exit.ExitCode() != 2 || !strings.Contains(string(out), "--help") {
		t.Fatalf("%v: %s", err, out)
	}
}

var controllerAddress = regexp.MustCompile(`CONTROLLER://([^ \]]+\d)`)

// A controller closes the connection of a client that mistakes it for a broker. The CLI must explain the mistake.
func TestCLIReportsConnectionToControllerListenerAsError(t *testing.T) {
	p := start(t, t.TempDir())
	address := controllerAddress.FindStringSubmatch(p.Output())
	if address == nil {
		t.Fatal(p.Output())
	}
	out, code := runCommand(t, p, "topics", "list", "-b", address[1])
	if code != 1 || !strings.Contains(out, address[1]+" is a controller's listener, not a broker's") {
		t.Errorf("exit code %d: %s", code, out)
	}
}
