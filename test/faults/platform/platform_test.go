//go:build e2e

package platform

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary        string
	seedRange     = flag.String("seeds", "1", "one seed, or a `range` such as 1-100")
	faultsPerSeed = flag.Int("faults-per-seed", 4, "the `number` of faults in each seed")
	coversAll     = flag.Bool("all-faults", false, "set -faults-per-seed so that the first seeds have every fault")
	faultNames    = flag.String("faults", "", "use only these `faults`, or all except those with a leading minus")
	partNames     = flag.String("parts", "", "use only these `parts`, or all except those with a leading minus")
	partitions    = flag.Int("partitions", 3, "the `number` of partitions of each topic")
	backlog       = flag.Int("backlog", 600, "the `number` of orders that exist before the pipeline starts")
	usesS3        = flag.Bool("s3", false, "keep the objects in MinIO instead of a directory")
	waitTimeout   = flag.Duration("wait-timeout", must.Timeout, "the time limit of each wait for a condition")
	logRoot       = flag.String("logs", os.TempDir(), "the `directory` that keeps the logs of failed seeds")
)

func TestMain(m *testing.M) {
	if config := os.Getenv(applicationVariable); config != "" {
		os.Exit(runApplication(config))
	}
	os.Exit(moldau.Main(m, &binary))
}

func TestOutputsEqualBatchResultsDespiteFaults(t *testing.T) {
	first, last, err := parseSeeds(*seedRange)
	must.OK(t, err)
	parts, err := selectParts(*partNames)
	must.OK(t, err)
	faults, err := selectFaults(*faultNames, parts)
	must.OK(t, err)
	if *coversAll {
		*faultsPerSeed = faultsToCover(faults, last-first+1)
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			planned := schedule(faults, seed, *faultsPerSeed)
			p := newPlatform(t, seed, planned)
			p.setUp(parts)
			for i, f := range planned {
				p.inject(i, f)
			}
			runHooks(p.afterFaults)
			p.check()
			if !t.Failed() {
				runHooks(p.afterCheck)
			}
		})
	}
}

// platform holds the servers of one seed, and what its parts have registered. Only the test's goroutine may use it.
type platform struct {
	t     *testing.T
	seed  int
	began time.Time
	// ctx ends all attempts and waits.
	ctx context.Context //nolint:containedctx // A platform lives only during one test.
	// attemptTimeout keeps a lost response from using up the waitTimeout of a whole wait.
	attemptTimeout, waitTimeout time.Duration
	// settings are added to those of every node. gcPercent is the GOGC of the nodes and the application.
	settings  []string
	gcPercent int
	// commitInterval applies to the SQL queries and the application.
	commitInterval time.Duration
	// windowRetentionDays is the event time for which the SQL query keeps a window in its state.
	windowRetentionDays int
	// random makes the choices of the current fault.
	random *rand.Rand
	// logs is the directory for the logs of all processes, and certs is the one for the certificates.
	logs, certs string

	store  *store
	source *source
	// cluster is the production cluster. It stays the same object when it is restored.
	cluster *cluster
	// standby is the target of the mirror, or nil.
	standby     *cluster
	application application
	// archive is the directory of the S3 sink.
	archive  string
	operator operator
	schemas  schemaCache
	// disklessTable is the table whose topic was made diskless last, or "".
	disklessTable string

	// processes has every process that was started, including those that have ended.
	processes  []*process
	connectors []connector
	// queries has the names of the streams and tables that SQL queries write.
	queries  []string
	outputs  []output
	statuses []status
	// The hooks of a restore run when the cluster is about to be lost, when it is lost, and when the new one is ready.
	beforeLoss, afterLoss, afterRestore []func()
	// These hooks run before each fault, after the last fault, and after a successful check of the outputs.
	beforeFault, afterFaults, afterCheck []func()
	// losses are the changes that restores have reported as lost.
	losses []span
}

func newPlatform(t *testing.T, seed int, planned []fault) *platform {
	must.OK(t, os.MkdirAll(*logRoot, 0o750))
	p := &platform{
		t: t, seed: seed, began: time.Now(), random: newRandom(seed, 0), certs: t.TempDir(), schemas: schemaCache{},
		logs: must.Get(os.MkdirTemp(*logRoot, fmt.Sprintf("platform-seed-%d-", seed)))(t),
		ctx:  t.Context(), attemptTimeout: time.Minute, waitTimeout: *waitTimeout, windowRetentionDays: 10_000,
		commitInterval: 500 * time.Millisecond,
		// The processes have small heaps, so they would spend much of their time collecting garbage.
		gcPercent: 400,
	}
	for _, f := range planned {
		p.settings = append(p.settings, f.settings)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			must.OK(t, os.RemoveAll(p.logs))
			return
		}
		if planned == nil {
			t.Logf("Logs: %s", p.logs)
			return
		}
		t.Logf("Seed %d has failed.\nSchedule: %s\nLogs: %s\nRepeat it with: "+
			"-seeds %d -faults-per-seed %d -faults=%s -parts=%s -partitions %d -s3=%t",
			seed, strings.Join(namesOf(planned), ", "), p.logs,
			seed, *faultsPerSeed, *faultNames, *partNames, *partitions, *usesS3)
	})
	return p
}

func runHooks(hooks []func()) {
	for _, hook := range hooks {
		hook()
	}
}

// newRandom returns one of the independent random sequences of a seed.
func newRandom(seed, sequence int) *rand.Rand {
	return rand.New(rand.NewPCG(uint64(seed), uint64(sequence)))
}

func pick[T any](p *platform, choices ...T) T { return choices[p.random.IntN(len(choices))] }

// setUp starts the servers, the parts and the load.
func (p *platform) setUp(parts []part) {
	p.store = startStore(p.t)
	p.cluster = p.newCluster("production", 3, "moldau.store.url="+p.store.urlOf("production"))
	p.cluster.launch("start")
	p.source = startSource(p.t, newRandom(p.seed, -1))
	p.cluster.awaitReady()
	p.cluster.addOperator()
	for _, part := range parts {
		if part.prepare != nil {
			part.prepare(p)
		}
	}
	for _, part := range parts {
		if part.start != nil {
			p.logf("starting %s", part.name)
			part.start(p)
		}
	}
	p.source.startLoad()
	p.awaitFlow()
}

// inject applies the fault with the given index in the schedule. Half of the faults hit the recovery from the previous
// one.
func (p *platform) inject(index int, f fault) {
	p.random = newRandom(p.seed, 1+index)
	runHooks(p.beforeFault)
	p.logf("fault %d: %s", 1+index, f.name)
	f.inject(p)
	if p.random.IntN(2) == 0 {
		p.awaitFlow()
	}
}

// logf writes a line to the test's log, with the time of day as in the logs of the nodes.
func (p *platform) logf(format string, args ...any) {
	p.t.Helper()
	p.t.Logf("%s (%3.0f s) %s", time.Now().Format("15:04:05.000"), time.Since(p.began).Seconds(),
		fmt.Sprintf(format, args...))
}

// openLog opens a file in p.logs for appending.
func (p *platform) openLog(name string) *os.File {
	file := must.Get(os.OpenFile(filepath.Join(p.logs, name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))(p.t)
	p.t.Cleanup(func() { file.Close() })
	return file
}

// hold lets a fault last for a random time. No result may depend on that time.
func (p *platform) hold(shortest, longest time.Duration) {
	time.Sleep(shortest + time.Duration(p.random.Int64N(int64(longest-shortest)+1)))
}

// attempt calls try once, with a time limit.
func (p *platform) attempt(try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(p.ctx, p.attemptTimeout)
	defer cancel()
	return try(ctx)
}

// poll repeats an attempt until it succeeds, and returns its last error after -wait-timeout. The operator looks after
// the platform meanwhile.
func (p *platform) poll(try func(context.Context) error) error {
	p.t.Helper()
	for began, nextLog := time.Now(), 30*time.Second; ; {
		err := p.attempt(try)
		if p.ctx.Err() != nil {
			p.t.Fatal("the run was interrupted")
		}
		p.checkProcesses()
		waited := time.Since(began)
		if err == nil || waited > p.waitTimeout {
			return err
		}
		if waited > nextLog {
			nextLog = 2 * waited
			p.logf("still waiting: %v", err)
		}
		// The panic at the timeout of go test would leave all processes running.
		if deadline, ok := p.t.Deadline(); ok && time.Until(deadline) < 2*p.attemptTimeout {
			p.t.Fatalf("the timeout of the test is near, and the latest wait has not ended: %v", err)
		}
		p.operate()
		time.Sleep(min(100*time.Millisecond+waited/8, 3*time.Second))
	}
}

// await is like poll, but ends the test after -wait-timeout.
func (p *platform) await(what string, try func(context.Context) error) {
	p.t.Helper()
	if err := p.poll(try); err != nil {
		p.t.Errorf("timed out waiting for %s: %v", what, err)
		if p.source != nil {
			p.source.stopLoad()
		}
		if _, err := p.failing(p.statuses); err != nil {
			p.t.Errorf("These statuses were wrong at that time:\n%v", err)
		}
		p.t.FailNow()
	}
}
