//go:build planted

package sim

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

// TestSimulationsDetectInjectedBugs is a mutation test. For each entry in bugs, it compiles the broker with that bug
// and expects a simulation to report an invariant violation. It uses go test -overlay, so the source files are not
// modified.
func TestSimulationsDetectInjectedBugs(t *testing.T) {
	caught := regexp.MustCompile(`--- FAIL: (Test\w+(?:/\d+)?) .*\n.*violation: (.*)`)
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			// Pass -v=false in case GOFLAGS sets -v. The regular expression above does not match verbose test output.
			args := append([]string{
				"test", "-overlay", b.overlay(t), "-tags=synctests", "-vet=off", "-failfast", "-v=false",
				"-run=TestSeeds",
			}, b.simulation...)
			out, _ := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
			found := caught.FindSubmatch(out)
			if found == nil || !regexp.MustCompile(b.violation).Match(found[2]) {
				t.Fatalf("the first violation does not match %q:\n%.1500s", b.violation, out)
			}
			t.Logf("%s, %s: %.200s", b.simulation[0], found[1], found[2])
		})
	}
}

func (b *bug) overlay(t *testing.T) (path string) {
	t.Helper()
	dir := t.TempDir()
	replace := map[string]string{}
	for m := b; m != nil; m = m.also {
		original, mutated := m.mutate(t)
		replace[original] = filepath.Join(dir, filepath.Base(original))
		must.OK(t, os.WriteFile(replace[original], mutated, 0o600))
	}
	path = filepath.Join(dir, "overlay.json")
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must.OK(t, err)
	must.OK(t, os.WriteFile(path, overlay, 0o600))
	return path
}
