package main

import (
	"os/exec"
	"strings"
	"testing"
)

func TestPauseOfExitedBrokerReportsNameAndExitStatus(t *testing.T) {
	b := &broker{kind: moldau, dir: t.TempDir(), cmd: exec.Command("sh", "-c", "exit 3"), exited: make(chan struct{})}
	_ = b.cmd.Run()
	close(b.exited)
	if err := b.pause(); err == nil || !strings.HasPrefix(err.Error(), "moldau exited unexpectedly (exit status 3)") {
		t.Errorf("got %v", err)
	}
}
