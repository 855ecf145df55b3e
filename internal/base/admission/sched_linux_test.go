package admission

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"moldau.dev/moldau/internal/base/bubble"
)

// The thread later serves requests, so it must not keep the long slice.
func TestThreadHasALongSliceOnlyDuringTheWork(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLateController()
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		slice := func() time.Duration {
			attr, err := unix.SchedGetAttr(0, 0)
			if err != nil || attr.Runtime == 0 {
				t.Skip("the kernel has no time slices per thread")
			}
			return time.Duration(attr.Runtime)
		}
		before, w := slice(), c.Begin(Iceberg)
		during := slice()
		w.End(t.Context())
		if after := slice(); during != longSlice || after != before {
			t.Errorf("the slice was %v before, %v during and %v after the work", before, during, after)
		}
	})
}
