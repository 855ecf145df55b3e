package quorum

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/vfs/faultfs"
)

func TestReadErrorStopsLoopWithoutPanic(t *testing.T) {
	fsys := faultfs.New(newFormattedFS(t))
	before := open(t, testOptions(t, fsys))
	if err := errors.Join(before.becomeLeader(), before.Close()); err != nil {
		t.Fatal(err)
	}
	q, err := Open(testOptions(t, fsys))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = q.Close() }()
	fsys.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Read}, Path: "*.log", Err: syscall.EIO})
	if err := q.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "read the metadata log") {
		t.Errorf("the loop ends with %v", err)
	}
}
