//go:build unix

package connect_test

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"moldau.dev/moldau/connect"
)

// Config providers run in the worker, where a blocked read could never be ended.
func TestReadFileDoesNotWaitForAPipe(t *testing.T) {
	files := connect.Files{t.TempDir()}
	path := filepath.Join(files[0], "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := files.ReadFile(path); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("got %v", err)
	}
}
