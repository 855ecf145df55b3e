//go:build planted

package sim

import (
	"encoding/json"
	"fmt"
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
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			sources := map[string][]byte{}
			b.mutate(t, sources)
			// Pass -v=false in case GOFLAGS sets -v. firstViolation does not match verbose test output.
			args := append([]string{
				"test", "-overlay", writeOverlay(t, sources), "-tags=synctests", "-vet=off", "-failfast", "-v=false",
				"-run=TestSeeds",
			}, b.simulation...)
			b.expectViolation(t, exec.CommandContext(t.Context(), "go", args...))
		})
	}
}

// selectorSource is added to each package that has one of switchableBugs.
const selectorSource = `package %s
import ("os"; "sync")
var plantedBug, plantedState = os.Getenv("PLANTED_BUG"), new(sync.Map)
`

// TestSimulationDetectsSwitchableBugs compiles the broker once with all switchableBugs, and enables one per run.
func TestSimulationDetectsSwitchableBugs(t *testing.T) {
	sources := map[string][]byte{}
	for _, b := range switchableBugs {
		b.mutate(t, sources)
		dir := filepath.Join("..", filepath.Dir(b.file))
		sources[filepath.Join(dir, "planted.go")] = fmt.Appendf(nil, selectorSource, filepath.Base(dir))
	}
	binary := filepath.Join(t.TempDir(), "nodes.test")
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-o", binary,
		"-overlay", writeOverlay(t, sources), "-tags=synctests", "-vet=off", "./nodes").CombinedOutput()
	if err != nil {
		t.Fatalf("compile the bugs: %v\n%s", err, out)
	}
	for _, b := range switchableBugs {
		t.Run(b.name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), binary, append([]string{"-test.failfast"}, b.simulation...)...)
			cmd.Env = append(os.Environ(), "PLANTED_BUG="+b.name)
			b.expectViolation(t, cmd)
		})
	}
}

var firstViolation = regexp.MustCompile(`--- FAIL: (Test\w+(?:/\w+)?) .*\n.*violation: (.*)`)

func (b *bug) expectViolation(t *testing.T, simulation *exec.Cmd) {
	t.Helper()
	out, _ := simulation.CombinedOutput()
	found := firstViolation.FindSubmatch(out)
	if found == nil || !regexp.MustCompile(b.violation).Match(found[2]) {
		t.Fatalf("the first violation does not match %q:\n%.1500s", b.violation, out)
	}
	t.Logf("%s, %s: %.200s", b.simulation[0], found[1], found[2])
}

// writeOverlay returns the argument of -overlay that replaces the files in sources.
func writeOverlay(t *testing.T, sources map[string][]byte) (path string) {
	t.Helper()
	dir := t.TempDir()
	replace := map[string]string{}
	for original, mutated := range sources {
		replace[original] = filepath.Join(t.TempDir(), filepath.Base(original))
		must.OK(t, os.WriteFile(replace[original], mutated, 0o600))
	}
	path = filepath.Join(dir, "overlay.json")
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must.OK(t, err)
	must.OK(t, os.WriteFile(path, overlay, 0o600))
	return path
}
