package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// batchSize is the greatest number of methods in a request. The methods of a request share the set-up of their class.
// Smaller requests spread a large class over the workers, and lose less if the run is interrupted.
const batchSize = 8

// run runs methods on several workers.
type run struct {
	options
	expected       expectations
	build, machine string

	mu      sync.Mutex // mu guards the fields below, and the output.
	journal *journal
	pending [][]method
	total   int
	done    int
}

// execute runs the methods, and returns an error unless all have the expected result.
func (r *run) execute(ctx context.Context, methods []method) error {
	start := time.Now()
	version, err := exec.CommandContext(ctx, r.binary, "version").Output()
	if err != nil {
		return fmt.Errorf("run %s: %w", r.binary, err)
	}
	probe := slices.Concat(isolated, []string{"true"})
	if out, err := exec.CommandContext(ctx, probe[0], probe[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("create a network namespace, which needs Linux, unshare and ip: %w: %s", err, out)
	}
	r.build, _, _ = strings.Cut(string(version), "\n")
	r.machine = fmt.Sprintf("%s/%s with %d CPUs, files %s",
		runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), tempStorage())
	todo := slices.DeleteFunc(slices.Clone(methods), func(m method) bool { return r.resume && r.isAsExpected(m) })
	if err := r.runOnWorkers(ctx, todo, r.parallel); err != nil {
		return err
	}
	// Some tests cannot pass on a busy machine. The quota tests, for example, must send enough to be throttled.
	todo = r.worthRepeating(todo)
	if r.parallel > 1 && len(todo) > 0 {
		fmt.Println("The methods with an unexpected result run again, one at a time.")
		if err := r.runOnWorkers(ctx, todo, 1); err != nil {
			return err
		}
	}
	return r.summarize(methods, time.Since(start))
}

// runOnWorkers runs methods in the given number of JVMs. It returns an error only if the run cannot continue.
func (r *run) runOnWorkers(ctx context.Context, methods []method, count int) error {
	r.pending, r.total, r.done = batches(methods), len(methods), 0
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var workers sync.WaitGroup
	for range count {
		workers.Go(func() {
			if err := r.work(ctx); err != nil {
				cancel(err)
			}
		})
	}
	workers.Wait()
	if ctx.Err() != nil {
		return fmt.Errorf("stopped after %d of %d methods, and -resume continues: %w",
			r.done, r.total, context.Cause(ctx))
	}
	return nil
}

// tempStorage describes where the temporary directory is, which holds the logs of the nodes.
func tempStorage() string {
	const tmpfs = 0x01021994
	var fs syscall.Statfs_t
	if err := syscall.Statfs(os.TempDir(), &fs); err == nil && fs.Type == tmpfs {
		return "in memory"
	}
	return "on disk"
}

func (r *run) isAsExpected(m method) bool {
	result, ok := r.journal.results[m]
	return ok && len(r.expected.surprises(result)) == 0
}

// worthRepeating returns the methods whose unexpected result another run can replace. The journal never replaces a
// panic.
func (r *run) worthRepeating(methods []method) []method {
	return slices.DeleteFunc(slices.Clone(methods), func(m method) bool {
		return r.isAsExpected(m) || slices.ContainsFunc(r.journal.results[m].Cases, testCase.hasPanicked)
	})
}

// batches divides methods, which are ordered by class, into requests.
func batches(methods []method) [][]method {
	var all [][]method
	for _, m := range methods {
		if last := len(all) - 1; last >= 0 && canJoin(all[last], m) {
			all[last] = append(all[last], m)
		} else {
			all = append(all, []method{m})
		}
	}
	return all
}

// canJoin reports whether a method can be added to a batch.
func canJoin(batch []method, m method) bool {
	return batch[0].Module == m.Module && batch[0].Class == m.Class && (len(batch) < batchSize || m.jar().wholeClasses)
}

// work runs batches until none is left.
func (r *run) work(ctx context.Context) error {
	s := &session{options: r.options}
	defer s.stop()
	for batch := r.take(); batch != nil; batch = r.take() {
		cases, err := s.run(ctx, batch, nil)
		if err != nil {
			return err
		}
		for _, m := range batch {
			result := result{method: m, Build: r.build, Machine: r.machine, Time: time.Now().UTC()}
			result.Cases, err = r.retry(m, cases[m.Name], func(ids []string) ([]testCase, error) {
				s.stop() // The failure may have left static state behind.
				again, err := s.run(ctx, []method{m}, ids)
				return again[m.Name], err
			})
			if err != nil {
				return err
			}
			if err := r.record(result); err != nil {
				return err
			}
		}
	}
	return nil
}

// retry runs the new failures among the cases of a method again, as Kafka's own build does. Many of the tests depend on
// timing. A case that passes later keeps the report of its failure. The function rerun runs the cases with the given
// IDs, or all cases if there are none.
func (r *run) retry(m method, cases []testCase, rerun func(ids []string) ([]testCase, error)) ([]testCase, error) {
	isNew := func(c testCase) bool { return c.Status != internal && r.expected.isNewFailure(m, c) }
	for retries := 1; retries < r.attempts; retries++ {
		if !slices.ContainsFunc(cases, isNew) || slices.ContainsFunc(cases, testCase.hasPanicked) {
			break
		}
		var kept, failures []testCase
		var ids []string
		for _, c := range cases {
			if isNew(c) {
				failures, ids = append(failures, c), append(ids, c.ID)
			} else {
				kept = append(kept, c)
			}
		}
		if slices.Contains(ids, "") { // The failure belongs to no single case.
			kept, ids = nil, nil
		}
		again, err := rerun(ids)
		if err != nil {
			return nil, err
		}
		cases = kept
		for _, c := range keepFailures(again, failures) {
			c.Retries, c.Report = retries, cmp.Or(c.Report, failures[0].Report)
			cases = append(cases, c)
		}
	}
	return cases, nil
}

// keepFailures returns the cases of a retry. An earlier failure stays if the retry has skipped or omitted its case.
func keepFailures(again, failures []testCase) []testCase {
	for _, failure := range failures {
		i := slices.IndexFunc(again, func(c testCase) bool { return c.ID == failure.ID })
		switch {
		case i < 0 && failure.ID != "":
			again = append(again, failure)
		case i >= 0 && again[i].Status != passed && !again[i].unsuccessful():
			again[i] = failure
		}
	}
	return again
}

func (r *run) take() []method {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pending) == 0 {
		return nil
	}
	batch := r.pending[0]
	r.pending = r.pending[1:]
	return batch
}

// record stores a result and prints the progress.
func (r *run) record(result result) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done++
	surprises := r.expected.surprises(result)
	verdict := "ok"
	if len(surprises) > 0 {
		verdict = "FAIL"
	}
	fmt.Printf("%d/%d %s %s (%s)\n", r.done, r.total, verdict, result.method, r.expected.count(result))
	for _, surprise := range surprises {
		fmt.Println("\t" + surprise)
	}
	return r.journal.add(result)
}

func (r *run) summarize(methods []method, elapsed time.Duration) error {
	var total counts
	unexpected := 0
	for _, m := range methods {
		total.add(r.expected.count(r.journal.results[m]))
		if !r.isAsExpected(m) {
			unexpected++
			fmt.Printf("--- FAIL: %s\n\t%s\n", m, r.journal.reportFile(m))
		}
	}
	if r.diskless {
		count := r.casesWithObjects(methods)
		if count == 0 {
			return errors.New("no case has written to a diskless topic: select tests that produce records")
		}
		fmt.Printf("%d cases have written objects of diskless topics.\n", count)
	}
	if unexpected > 0 {
		return fmt.Errorf("%d of %d methods had an unexpected result (%s)", unexpected, len(methods), total)
	}
	fmt.Printf("ok\tkafkatests\t%.0fs\t%d methods (%s)\n", elapsed.Seconds(), len(methods), total)
	return nil
}

// casesWithObjects returns the number of cases of the methods that have written to a diskless topic.
func (r *run) casesWithObjects(methods []method) (count int) {
	for _, m := range methods {
		for _, c := range r.journal.results[m].Cases {
			if c.Objects > 0 {
				count++
			}
		}
	}
	return count
}

// session runs requests on one worker after another. Starting a JVM takes longer than most tests, so a worker is
// replaced only if it has the wrong jars, or if an earlier test could disturb the next one.
type session struct {
	options
	worker *worker
}

// run runs methods of one class, or only their cases with the given IDs, and returns at least one case for each method
// name. It returns an error only if the run cannot continue.
func (s *session) run(ctx context.Context, methods []method, ids []string) (map[string][]testCase, error) {
	if s.worker == nil || s.worker.version != methods[0].jar().version {
		s.stop()
		var err error
		if s.worker, err = startWorker(ctx, s.options, methods[0].jar().version); err != nil {
			return nil, err
		}
	}
	req := request{Class: methods[0].Class, IDs: append([]string{}, ids...)}
	for _, m := range methods {
		req.Methods = append(req.Methods, m.Name)
	}
	cases, workerErr := s.worker.run(req)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if workerErr != nil || s.worker.spoiled {
		s.stop()
	}
	byMethod := map[string][]testCase{}
	for _, c := range cases {
		byMethod[c.Method] = append(byMethod[c.Method], c)
	}
	for _, name := range req.Methods {
		switch {
		case workerErr != nil:
			// Any of the methods may have cases that did not run.
			byMethod[name] = append(byMethod[name], testCase{Name: name, Status: lost, Detail: workerErr.Error()})
		case len(byMethod[name]) == 0:
			byMethod[name] = []testCase{{Name: name, Status: lost, Detail: "JUnit ran no case"}}
		}
	}
	return byMethod, nil
}

func (s *session) stop() {
	if s.worker != nil {
		s.worker.stop()
		s.worker = nil
	}
}
