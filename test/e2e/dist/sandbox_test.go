//go:build e2e && linux

package dist

import (
	"bufio"
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/version"
)

// timeout limits each command and each wait. It is generous, because the machine may be overloaded.
const timeout = 8 * time.Minute

// baseName is the name of the release files for this machine, without their suffixes.
const baseName = "moldau-" + version.Number + "-linux-" + runtime.GOARCH

var distDir = flag.String("dist", "", "the absolute `path` of the directory that 'make dist' has written")

func TestMain(m *testing.M) {
	flag.Parse()
	if *distDir == "" || os.Getuid() != 0 {
		fmt.Fprintln(os.Stderr, "These tests need root and the release files. Run make dist-test.")
		os.Exit(2)
	}
	os.Exit(m.Run())
}

// shell runs scripts on this machine or in a sandbox.
type shell struct {
	t *testing.T
	// enter is the command that enters the sandbox. It is empty for this machine.
	enter []string
	// prelude precedes each script.
	prelude string
}

// newShell returns a shell on this machine. Its scripts start in a temporary directory, and find the release files in
// $DIST, their common path without a suffix in $RELEASE, and the repository in $REPOSITORY.
func newShell(t *testing.T) *shell {
	t.Helper()
	repository, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	// The path from t.TempDir is too long for Podman's sockets.
	dir, err := os.MkdirTemp("", "dist")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	prelude := fmt.Sprintf("cd %q\nDIST=%q\nRELEASE=$DIST/%s\nREPOSITORY=%q\n", dir, *distDir, baseName, repository)
	return &shell{t: t, prelude: prelude}
}

// try runs a script that stops at its first failure, and returns its standard output and standard error.
func (s *shell) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	args := slices.Concat(s.enter, []string{"bash", "-euo", "pipefail", "-c", s.prelude + script})
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run runs a script, and fails the test unless the script succeeds and prints all of want.
func (s *shell) run(script string, want ...string) {
	s.t.Helper()
	out, err := s.try(script)
	if err != nil {
		s.t.Fatalf("%s\nfailed: %v\n%s", script, err, out)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			s.t.Fatalf("%s\ndid not print %q:\n%s", script, text, out)
		}
	}
}

// await repeats a script until it succeeds.
func (s *shell) await(script string) {
	s.t.Helper()
	must.Within(s.t, timeout, script, func() error {
		if out, err := s.try(script); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
}

// logOnFailure logs the output of a script at the end of a failed test.
func (s *shell) logOnFailure(script string) {
	s.t.Cleanup(func() {
		if s.t.Failed() {
			out, _ := s.try(script)
			s.t.Logf("%s\n%s", script, out)
		}
	})
}

// startSandbox creates process, mount and network namespaces, and runs the script setup and then the command init in
// them. It returns the process ID of init. At the end of the test it kills init, which ends all processes inside.
func (s *shell) startSandbox(setup, init string) string {
	s.t.Helper()
	script := s.prelude + `
		mount -t proc proc /proc
		mount -t tmpfs tmpfs /run
		mount -t tmpfs tmpfs /dev/shm
		ip link set lo up
		` + setup + "\necho ready\nexec >&2 " + init
	cmd := exec.CommandContext(s.t.Context(), "bash", "-euc", script)
	// The cleanup below ends the sandbox, after later cleanups have collected its logs.
	cmd.Cancel = nil
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
		Unshareflags: syscall.CLONE_NEWNS,
		Pdeathsig:    syscall.SIGKILL,
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if s.t.Failed() {
			s.t.Logf("the output of the sandbox:\n%s", &stderr)
		}
	})
	if line, err := bufio.NewReader(stdout).ReadString('\n'); line != "ready\n" {
		s.t.Fatalf("the sandbox did not start: %q, %v", line, err)
	}
	return strconv.Itoa(cmd.Process.Pid)
}
