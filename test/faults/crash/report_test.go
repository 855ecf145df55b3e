//go:build e2e

package crash

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"moldau.dev/moldau/test/harness/apachekafka"
)

// results holds the statistics of the kill test and the power failure test, for the report.
var results struct{ kill, power tally }

// tally holds the statistics of one crash test, for the report.
type tally struct {
	mu      sync.Mutex // mu guards the fields below.
	rounds  map[string]int
	acked   int64
	topics  int
	deleted int
	dumped  int

	compared atomic.Int64
}

// countCrash counts one crash at the named crash point.
func (r *tally) countCrash(when string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rounds == nil {
		r.rounds = map[string]int{}
	}
	r.rounds[when]++
}

// recordTotals records the final numbers of records and topics.
func (r *tally) recordTotals(expected *expectedState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.acked = expected.ledger.AckedRecords()
	r.topics, r.deleted = expected.topics.Counts()
}

// inspectTimeout bounds the log inspection tools. It is long because a JVM has to read about a thousand files.
const inspectTimeout = 10 * time.Minute

// inspect checks every file in a directory with "moldau log verify" and, if it is installed, with Apache Kafka's dump
// tool.
func inspect(t *testing.T, r *tally, dir string, logDirs ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), inspectTimeout)
	defer cancel()
	verify(ctx, t, logDirs)
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Logf("skipping Apache Kafka's dump tool: %v", err)
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	files, complaints, err := install.Dump(ctx, dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range complaints {
		t.Error(c)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dumped = files
}

// verify runs "moldau log verify" on the log directories. It ignores findings in -stray directories, which are never
// recovered after a crash.
func verify(ctx context.Context, t *testing.T, logDirs []string) {
	t.Helper()
	out, err := exec.CommandContext(ctx, binary, append([]string{"log", "verify", "--output", "json"}, logDirs...)...).
		Output()
	exit := (*exec.ExitError)(nil)
	if err != nil && (!errors.As(err, &exit) || exit.ExitCode() != 1) {
		t.Fatalf("moldau log verify: %v", err)
	}
	var result struct {
		Findings []struct{ Severity, File, Problem string }
		Summary  any
	}
	if err := json.Unmarshal(out, &result); err != nil || result.Summary == nil {
		t.Fatalf("moldau log verify printed %.200q (%v)", out, err)
	}
	for _, f := range result.Findings {
		if f.Severity == "error" && !strings.Contains(f.File, "-stray") {
			t.Errorf("moldau log verify: %s: %s", f.File, f.Problem)
		}
	}
}

// renderReport returns the report as Markdown.
func renderReport() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Crashes\n\nWritten by `make crash ROUNDS=%d` on %s, %s/%s, %d CPUs, %s, seed %d.\n\n",
		*rounds, time.Now().UTC().Format(time.DateOnly), runtime.GOOS, runtime.GOARCH, runtime.NumCPU(),
		runtime.Version(), *seed)
	b.WriteString("After every crash, all data is read and compared with the acknowledgements that clients " +
		"received:\n\n" + "- No acknowledged record is lost, altered, duplicated or at a different offset.\n" +
		"- Each producer's records are in order, and offsets are contiguous.\n" +
		"- Each committed offset is an acknowledged or attempted commit, and is not beyond the end of the log.\n" +
		"- Created topics exist with their original IDs, and deleted topics are gone.\n\n" +
		"At the end, `moldau log verify` checks every byte, and Apache Kafka's dump tool reads every file.\n\n")
	for _, part := range []struct {
		title, description string
		r                  *tally
	}{
		{
			"Killed processes", "`bin/moldau` is killed with SIGKILL under load. Idempotent producers keep running " +
				"and retry their\n" + "unacknowledged records. A third of the processes run with `flush.messages=1`.",
			&results.kill,
		},
		{
			"Power failures", "A broker runs on an in-memory file system with `flush.messages=1`. The power fails " +
				"just before a file\n" + "system operation, and unsynced data is lost, kept or torn.", &results.power,
		},
	} {
		fmt.Fprintf(&b, "## %s\n\n%s\n\n", part.title, part.description)
		part.r.write(&b)
	}
	return b.String()
}

func (r *tally) write(b *strings.Builder) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b.WriteString("| crash point | crashes |\n|---|---|\n")
	total := 0
	for _, when := range slices.Sorted(maps.Keys(r.rounds)) {
		fmt.Fprintf(b, "| %s | %d |\n", when, r.rounds[when])
		total += r.rounds[when]
	}
	fmt.Fprintf(b, "| **total** | **%d** |\n\n| | |\n|---|---|\n", total)
	for _, row := range []struct {
		description string
		count       int64
	}{
		{"records acknowledged and present at the end", r.acked},
		{"records read and compared in all rounds", r.compared.Load()},
		{"topics created and present at the end", int64(r.topics)},
		{"topics deleted and absent at the end", int64(r.deleted)},
		{"files that Apache Kafka's dump tool read without errors (0 if it was not installed)", int64(r.dumped)},
	} {
		fmt.Fprintf(b, "| %s | %d |\n", row.description, row.count)
	}
	b.WriteString("\n")
}
