package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"moldau.dev/moldau/test/arch"
)

// baseline is the commit of release 0.3.0, to which the budgets of CPU time refer.
const baseline = "3e2791de"

func measureSize(context.Context, string) (map[string]float64, error) {
	info, err := os.Stat("bin/moldau")
	if err != nil {
		return nil, err
	}
	return map[string]float64{"size": float64(info.Size()) / 1e6}, nil
}

func measureDependencies(ctx context.Context, _ string) (map[string]float64, error) {
	listing, err := command(ctx, ".", "go", "list", "-deps", "./broker", "./moldautest", "./streams").Output()
	if err != nil {
		return nil, fmt.Errorf("list the dependencies: %w", err)
	}
	heavy := slices.DeleteFunc(strings.Fields(string(listing)), func(name string) bool {
		return !arch.IsBelow(name, arch.HeavyLibraries)
	})
	return map[string]float64{"heavy": float64(len(heavy))}, nil
}

// measureNode runs the benchmarks of the performance page, and returns the median of each metric.
func measureNode(ctx context.Context, dir string) (map[string]float64, error) {
	bench := command(ctx, ".", "go", "run", "./test/perf", "-skip-kafka", "-results", dir, "start", "idle")
	if err := bench.Run(); err != nil {
		return nil, fmt.Errorf("measure a node: %w", err)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.json"))
	if len(files) != 1 {
		return nil, errors.New("the benchmarks wrote no result file")
	}
	var run struct {
		Measurements []struct {
			Metric string  `json:"metric"`
			Value  float64 `json:"value"`
		} `json:"measurements"`
	}
	text, err := os.ReadFile(files[0])
	if err == nil {
		err = json.Unmarshal(text, &run)
	}
	rounds := map[string][]float64{}
	for _, m := range run.Measurements {
		rounds[m.Metric] = append(rounds[m.Metric], m.Value)
	}
	medians := map[string]float64{}
	for metric, values := range rounds {
		slices.Sort(values)
		medians[metric] = values[len(values)/2]
	}
	return medians, err
}

// measureBuild returns the CPU times of the first build and of the first tests, relative to those of the baseline. It
// returns the ratio of the builds even if the tests fail or are interrupted.
func measureBuild(ctx context.Context, dir string) (map[string]float64, error) {
	old := clone{dir: dir + "/old", cache: dir + "/old-cache", commit: baseline}
	head := clone{dir: dir + "/new", cache: dir + "/new-cache", commit: "HEAD"}
	if err := errors.Join(old.create(ctx), head.create(ctx)); err != nil {
		return nil, err
	}
	ratios := map[string]float64{}
	for _, step := range []struct{ key, old, head string }{
		{"build", "go build ./cmd/moldau", "make build"},
		// Ignore the baseline's flaky tests. A failure only lowers its CPU time, so the ratio can only be too high.
		{"test", "go test ./... || true", "make test"},
	} {
		// If the ratio is near its budget, these turns let both commands end at about the same time.
		times, err := runInTurns(
			turn{old.command(ctx, step.old), 500 * time.Millisecond},
			turn{head.command(ctx, step.head), 300 * time.Millisecond})
		if err != nil {
			return ratios, err
		}
		fmt.Fprintf(os.Stderr, "%s: %.0f CPU-seconds; release 0.3.0: %.0f CPU-seconds\n",
			step.head, times[1].Seconds(), times[0].Seconds())
		ratios[step.key] = times[1].Seconds() / times[0].Seconds()
	}
	return ratios, nil
}

func measureCI(ctx context.Context, dir string) (map[string]float64, error) {
	minutes := map[string]float64{}
	for _, key := range []string{"ci-cold", "ci-warm"} {
		c := clone{dir: dir + "/" + key, cache: dir + "/cache", commit: "HEAD"}
		if err := c.create(ctx); err != nil {
			return minutes, err
		}
		began := time.Now()
		// CI tests a new commit, so it cannot count on the results of earlier tests.
		if err := c.command(ctx, "go clean -testcache && .ci/run").Run(); err != nil {
			return minutes, fmt.Errorf(".ci/run: %w", err)
		}
		minutes[key] = time.Since(began).Minutes()
	}
	return minutes, nil
}

// A clone is a copy of a commit in dir. The caches of the compiler and of the linters are in the directory cache.
type clone struct{ dir, cache, commit string }

// create clones the commit and downloads its modules.
func (c clone) create(ctx context.Context) error {
	const script = `git clone -q . "$1" && cd "$1" && git checkout -q --detach "$2" && go mod download`
	if err := command(ctx, ".", "sh", "-c", script, "sh", c.dir, c.commit).Run(); err != nil {
		return fmt.Errorf("clone %s: %w", c.commit, err)
	}
	return nil
}

// command returns a shell command that runs in the clone, in a process group of its own. If ctx ends, the whole group
// is killed.
func (c clone) command(ctx context.Context, line string) *exec.Cmd {
	cmd := command(ctx, c.dir, "sh", "-c", line)
	// The command must not inherit the settings of the Makefile that started this program.
	cmd.Env = append(os.Environ(), "GOFLAGS=", "CGO_ENABLED=", "MAKEFLAGS=", "MAKELEVEL=",
		"GOCACHE="+c.cache+"/go", "GOLANGCI_LINT_CACHE="+c.cache+"/lint")
	cmd.Stdout = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return signalGroup(cmd, syscall.SIGKILL) }
	return cmd
}

// command returns a command that shows its errors and its progress.
func command(ctx context.Context, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	return cmd
}
