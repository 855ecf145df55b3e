package cli

import (
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

func TestRestoreWarnsOfRepeatsIfItRecoversRecords(t *testing.T) {
	for _, recovered := range [][]string{nil, {"jobs (3)"}} {
		var out strings.Builder
		report := &restorepoint.Report{Journal: &restorepoint.JournalReport{Recovered: recovered}}
		must.OK(t, printRestored(cmdline.NewEnv(nil, &out, &out), report))
		if got, want := strings.Contains(out.String(), "redrive"), recovered != nil; got != want {
			t.Errorf("recovered %v: got a warning = %t, want %t:\n%s", recovered, got, want, &out)
		}
	}
}
