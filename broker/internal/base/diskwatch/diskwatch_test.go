package diskwatch

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// fixture has the directories /a, /a/b and /ab, each with an open file.
type fixture struct {
	*FS
	faults *faultfs.FS
	files  map[string]vfs.File
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{faults: faultfs.New(memfs.New()), files: map[string]vfs.File{}}
	paths := []string{"/a", "/a/b/", "/ab", "/a"}
	f.FS = New(f.faults, paths)
	for _, path := range paths {
		must.OK(t, f.MkdirAll(path, 0o755))
		f.files[path] = must.Get(f.OpenFile(path+"/log", os.O_RDWR|os.O_CREATE, 0o644))(t)
	}
	return f
}

// hang blocks the operations whose description contains text, until release is called.
func (f *fixture) hang(text string) (release func()) {
	released := make(chan struct{})
	f.faults.SetHook(func(op faultfs.Op) {
		if strings.Contains(op.String(), text) {
			<-released
		}
	})
	return func() { close(released) }
}

// sample takes n samples, and returns the last one by path.
func (f *fixture) sample(n int) map[string]Sample {
	byPath := map[string]Sample{}
	for range n {
		synctest.Wait()
		for _, s := range f.Sample() {
			byPath[s.Path] = s
		}
	}
	return byPath
}

func TestHungWriteAgesOnlyItsOwnDirectory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t)
		release := f.hang("/a/b/")
		go f.files["/a/b/"].WriteAt([]byte("x"), 0)
		got := f.sample(10)
		if hung := got["/a/b"]; !hung.IsBusy || hung.OldestWrite != 9 || hung.Probe != 8 || hung.SinceWrite != 10 {
			t.Errorf("the hung directory: %+v", hung)
		}
		for _, path := range []string{"/a", "/ab"} {
			if got[path].OldestWrite+got[path].Probe != 0 {
				t.Errorf("another directory: %+v", got[path])
			}
		}
		release()
		if after := f.sample(1)["/a/b"]; after.IsBusy || after.OldestWrite+after.Probe+after.SinceWrite != 0 {
			t.Errorf("after the recovery: %+v", after)
		}
		if _, err := f.Stat("/a/b/" + probeFile); err == nil {
			t.Error("the probe has left its file")
		}
	})
}

func TestLongSyncOnAWorkingDiskHasNoAge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t)
		defer f.hang("/ab/log")()
		go f.files["/ab"].Sync()
		if got := f.sample(10)["/ab"]; got.OldestWrite+got.Probe != 0 {
			t.Errorf("%+v", got)
		}
	})
}

func TestHungSyncIsConfirmedByTheProbe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t)
		defer f.hang("/ab/")()
		go f.files["/ab"].Sync()
		if got := f.sample(10)["/ab"]; got.Probe != 8 || got.OldestWrite != 0 {
			t.Errorf("%+v", got)
		}
	})
}

func TestIdleDiskIsNotProbed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t)
		before := f.faults.Count()
		f.sample(10)
		if n := f.faults.Count() - before; n != 0 {
			t.Errorf("%d operations", n)
		}
	})
}

func TestSampleHasTheLongestWriteAndTheLoad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for _, delay := range []time.Duration{time.Second, time.Minute, time.Second} {
			f.faults.SetHook(func(faultfs.Op) { time.Sleep(delay) })
			must.Get(f.files["/ab"].WriteAt([]byte("ab"), 0))(t)
		}
		must.OK(t, f.files["/ab"].Sync())
		must.OK(t, f.SyncDir("/ab"))
		for _, want := range []time.Duration{time.Minute, 0} {
			if got := f.sample(1)["/ab"]; got.LongestWrite != want || got.Written != 6 || got.Syncs != 2 {
				t.Errorf("got %+v, want the time %v", got, want)
			}
		}
	})
}
