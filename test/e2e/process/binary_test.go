//go:build e2e

package process

import (
	"bytes"
	"os"
	"os/exec"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestBinaryStaysWithinItsSizeLimit(t *testing.T) {
	info, err := os.Stat(binary)
	if err != nil {
		t.Fatal(err)
	}
	if info.Size() > 100e6 {
		t.Errorf("the binary has %d bytes, but the limit is 100 MB; see ADR 3", info.Size())
	}
}

// If any reachable code looks up a method by an index or by a name that is not a constant, the linker keeps all
// exported methods of all reachable types. One method that nothing calls shows whether that has happened.
func TestLinkerRemovesUnusedMethods(t *testing.T) {
	program, err := os.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	// Even a stripped binary has the names of its functions, for stack traces.
	isLinked := func(method any) bool {
		return bytes.Contains(program, []byte(runtime.FuncForPC(reflect.ValueOf(method).Pointer()).Name()))
	}
	if !isLinked((*cobra.Command).ExecuteC) {
		t.Fatal("the binary lacks the name of a method that it calls")
	}
	if isLinked((*cobra.Command).DebugFlags) {
		t.Errorf("the binary has unused methods, because of this reflective method lookup:\n\t%s\n"+
			"hint: avoid that code (see ADR 3), and list all lookups with: "+
			"go build -ldflags=-dumpdep -o /dev/null ./cmd/moldau 2>&1 | grep ReflectMethod",
			strings.Join(chainToMethodLookup(t), "\n\t"))
	}
}

// chainToMethodLookup links the binary again, and returns the chain of symbols that leads to the first reflective
// method lookup. Later lookups may be reachable only because of the first one.
func chainToMethodLookup(t *testing.T) []string {
	link := exec.CommandContext(t.Context(),
		"go", "build", "-ldflags=-dumpdep", "-o", os.DevNull, "moldau.dev/moldau/cmd/moldau")
	out, err := link.CombinedOutput()
	if err != nil {
		return []string{"unknown, because go build failed: " + err.Error()}
	}
	referrers := map[string]string{}
	for line := range strings.SplitSeq(string(out), "\n") {
		// A symbol can get the attribute UsedInIface between two of its appearances.
		from, to, _ := strings.Cut(strings.ReplaceAll(line, " <UsedInIface>", ""), " -> ")
		if _, ok := referrers[to]; !ok && to != "" {
			referrers[to] = from
		}
		if !strings.Contains(to, "<ReflectMethod>") {
			continue
		}
		var chain []string
		for ; to != "" && !slices.Contains(chain, to); to = referrers[to] {
			chain = append(chain, to)
		}
		slices.Reverse(chain)
		return chain
	}
	return []string{"unknown, because the linker reports none"}
}
