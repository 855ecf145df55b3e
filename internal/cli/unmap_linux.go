package cli

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// unmapInitPages removes the executable's code and constants from the resident set. Each page returns at its next use.
//
// The initializers of all linked packages have run before main, including those of the database drivers and cloud
// clients that this process may never use. They touch pages all over the executable, and Linux maps the neighbors of
// each page too. After this call, those pages are ordinary page cache, which the kernel can reclaim first.
func unmapInitPages() {
	executable, err := os.Executable()
	if err != nil {
		return
	}
	mappings, _ := os.ReadFile("/proc/self/smaps") // Without it, the pages just stay mapped.
	var start, end uintptr
	isCandidate := false
	for line := range strings.Lines(string(mappings)) {
		if strings.HasSuffix(line, " "+executable+"\n") {
			var permissions string
			_, err := fmt.Sscanf(line, "%x-%x %s", &start, &end, &permissions)
			isCandidate = err == nil && !strings.Contains(permissions, "w")
		} else if size, ok := strings.CutPrefix(line, "Anonymous:"); ok && isCandidate {
			// A mapping with anonymous pages has been modified, by relocations or a debugger. Those changes would be
			// lost.
			isCandidate = false
			if strings.TrimSpace(size) == "0 kB" {
				_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_DONTNEED)
			}
		}
	}
}
