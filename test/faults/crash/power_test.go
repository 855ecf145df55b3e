//go:build e2e

package crash

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/nodehooks"
)

// outage describes a simulated power failure, which happens just before a matching file system operation.
type outage struct {
	name  string
	kinds []faultfs.Kind
	path  string // path restricts the power failure to operations on files whose path contains this string.
	// The power fails just before an operation that is chosen at random from the first maxOps matching operations.
	maxOps int
}

// outages lists the file system operations at which the power fails. The test cycles through them, using one per power
// failure.
var outages = []outage{
	{name: "append", kinds: []faultfs.Kind{faultfs.Write}, path: "/load-", maxOps: 200},
	{name: "group commit", kinds: []faultfs.Kind{faultfs.Sync}, path: "/load-", maxOps: 100},
	{name: "segment roll", kinds: []faultfs.Kind{faultfs.Create}, path: "/load-", maxOps: 40},
	{
		name:   "offset commit",
		kinds:  []faultfs.Kind{faultfs.Write, faultfs.Sync},
		path:   "/__consumer_offsets-",
		maxOps: 60,
	},
	{
		name:   "metadata change",
		kinds:  []faultfs.Kind{faultfs.Write, faultfs.Sync},
		path:   "/__cluster_metadata-",
		maxOps: 30,
	},
	{
		name:   "topic creation or deletion",
		kinds:  []faultfs.Kind{faultfs.MkdirAll, faultfs.Rename, faultfs.RemoveAll},
		path:   "/topic-",
		maxOps: 20,
	},
	{name: "checkpoint", kinds: []faultfs.Kind{faultfs.Rename}, path: "checkpoint", maxOps: 8},
	{name: "directory sync", kinds: []faultfs.Kind{faultfs.SyncDir}, maxOps: 40},
	{name: "startup", maxOps: 150},
	{name: "any operation", maxOps: 4000},
}

func (o outage) matches(op faultfs.Op) bool {
	if !op.Kind.IsMutation() || len(o.kinds) > 0 && !slices.Contains(o.kinds, op.Kind) {
		return false
	}
	return strings.Contains(filepath.ToSlash(op.Path), o.path) || strings.Contains(filepath.ToSlash(op.NewPath), o.path)
}

// powerFailure triggers a single simulated power failure.
type powerFailure struct {
	outage       outage
	mem          *memfs.FS
	expected     *expectedState
	crashOptions memfs.CrashOptions

	// mu guards the fields below. It is held while the disk is cloned, so that no operation changes the disk meanwhile.
	mu   sync.Mutex
	left int
	op   faultfs.Op
	// fsys is the file system as the power failure left it. acked holds everything that the broker had acknowledged
	// before the failure.
	fsys  *memfs.FS
	acked *expectedState
	taken chan struct{}
}

// hook is called before each file system operation.
func (f *powerFailure) hook(op faultfs.Op) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fsys != nil || !f.outage.matches(op) {
		return
	}
	f.left--
	if f.left > 0 {
		return
	}
	// Copy the list of acknowledged writes before cloning the disk. The clone must then contain every write in that
	// list.
	f.op, f.acked = op, f.expected.snapshot()
	f.fsys = f.mem.CrashClone(f.crashOptions)
	close(f.taken)
}

// TestPowerFailureLosesNoAcknowledgedData simulates a series of power failures. After each one, the broker restarts on
// the data that survived.
func TestPowerFailureLosesNoAcknowledgedData(t *testing.T) {
	t.Logf("seed %d", *seed)
	mem, expected := memfs.New(), newExpectedState()
	for round := range *rounds {
		mem, expected = runPowerFailureRound(t, mem, expected, round)
	}
	n := startNode(t, mem)
	records, err := expected.check(t, n.addr())
	if err != nil {
		t.Fatalf("after the last round: %v\n%s", err, n.log.text())
	}
	results.power.compared.Add(records)
	n.stop()
	if expected.ledger.AckedRecords() == 0 {
		t.Error("no record was acknowledged, so nothing was checked")
	}
	results.power.recordTotals(expected)
	dir := t.TempDir()
	export(t, mem, dataDir, dir)
	inspect(t, &results.power, dir, filepath.Join(dir, "a"), filepath.Join(dir, "b"))
}

// runPowerFailureRound starts a node, checks its data, and simulates a power failure during startup or under load.
func runPowerFailureRound(t *testing.T, mem *memfs.FS, expected *expectedState, round int) (*memfs.FS, *expectedState) {
	t.Helper()
	rng := newRoundRNG("power", round)
	o := outages[round%len(outages)]
	f := &powerFailure{
		outage:       o,
		mem:          mem,
		expected:     expected,
		left:         1 + rng.IntN(o.maxOps),
		taken:        make(chan struct{}),
		crashOptions: randomCrashOptions(rng),
	}
	faulty := faultfs.New(mem)
	faulty.SetHook(f.hook)
	n := startNode(t, faulty)
	expected.createLoadTopic(t, n.addr())
	records, err := expected.check(t, n.addr())
	if err != nil {
		t.Fatalf("round %d, seed %d: %v\n%s", round, *seed, err, n.log.text())
	}
	results.power.compared.Add(records)
	c := &clients{t: t, expected: expected, addr: n.addr(), round: round, notify: func(event) {}}
	c.begin()
	select {
	case <-f.taken:
	case <-time.After(timeout):
		t.Fatalf("the clients are stuck with %d operations left before the outage %q\n%s", f.left, o.name, n.log.text())
	}
	c.end()
	n.stop()
	results.power.countCrash(o.name)
	if t.Failed() {
		t.Fatalf("in round %d, seed %d, a power failure before %v, %+v", round, *seed, f.op, f.crashOptions)
	}
	return f.fsys, f.acked
}

// randomCrashOptions chooses how much unsynced data survives a power failure.
func randomCrashOptions(rng *rand.Rand) memfs.CrashOptions {
	crashOptions := memfs.CrashOptions{Seed: rng.Uint64()}
	switch rng.IntN(4) {
	case 0: // With the default options, the power failure discards all unsynced data.
	case 1:
		crashOptions.KeepPercent = 100
	default:
		crashOptions.KeepPercent = rng.IntN(101)
		crashOptions.TearPercent = rng.IntN(101)
	}
	return crashOptions
}

// dataDir is the parent of the log directories in the in-memory file system.
const dataDir = "/data"

// memNode is a broker that runs in the test process.
type memNode struct {
	t    *testing.T
	node *broker.Node
	log  *logTail
}

func startNode(t *testing.T, fsys vfs.FS) *memNode {
	t.Helper()
	ctx, cancel := withTimeout(t)
	defer cancel()
	log := &logTail{}
	node, err := broker.Start(ctx, nodehooks.With(broker.Config{
		Logger: slog.New(slog.NewTextHandler(log, nil)),
		Overrides: append([]string{
			"log.dirs=" + dataDir + "/a," + dataDir + "/b",
			"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
			"moldau.http.listener=",
			"controller.quorum.bootstrap.servers=127.0.0.1:0", syncEveryWrite,
		}, settings...),
	}, nodehooks.Hooks{FS: fsys}))
	if err != nil {
		t.Fatalf("%v\n%s", err, log.text())
	}
	return &memNode{t: t, node: node, log: log}
}

func (n *memNode) addr() string { return n.node.Addr("PLAINTEXT").String() }

func (n *memNode) stop() {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := n.node.Shutdown(ctx); err != nil {
		n.t.Errorf("stop: %v\n%s", err, n.log.text())
	}
}

// logTail keeps the most recent lines of a log.
type logTail struct {
	mu    sync.Mutex // mu guards lines.
	lines []string
}

func (l *logTail) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	if len(l.lines) > 500 {
		l.lines = slices.Clone(l.lines[len(l.lines)-250:])
	}
	return len(line), nil
}

func (l *logTail) text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.lines, "")
}

// export copies a directory tree from an in-memory file system to the real file system.
func export(t *testing.T, fsys vfs.FS, from, to string) {
	t.Helper()
	entries, err := fsys.ReadDir(from)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		if e.IsDir() {
			if err := os.Mkdir(target, 0o700); err != nil {
				t.Fatal(err)
			}
			export(t, fsys, source, target)
			continue
		}
		if err := copyFile(fsys, source, target, e); err != nil {
			t.Fatal(fmt.Errorf("copy %s: %w", source, err))
		}
	}
}

func copyFile(fsys vfs.FS, from, to string, e fs.DirEntry) error {
	info, err := e.Info()
	if err != nil {
		return err
	}
	f, err := fsys.OpenFile(from, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	content := make([]byte, info.Size())
	if len(content) > 0 {
		if _, err := f.ReadAt(content, 0); err != nil {
			return err
		}
	}
	return os.WriteFile(to, content, 0o600)
}
