package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestUnmappingInitPagesShrinksResidentSet(t *testing.T) {
	resident := func() (kib int) {
		status, _ := os.ReadFile("/proc/self/status")
		_, value, _ := strings.Cut(string(status), "RssFile:")
		fmt.Sscan(value, &kib)
		return kib
	}
	before := resident()
	unmapInitPages()
	if after := resident(); after >= before {
		t.Errorf("%d KiB of files were resident before, and %d KiB after", before, after)
	}
}
