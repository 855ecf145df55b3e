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

func measureBuild(ctx context.Context, dir string) (map[string]float64, error) {
	// The baseline has flaky tests. A failure can only make it cheaper, so the ratio is then an upper bound.
	old, err := runInClone(ctx, dir+"/old", dir+"/old-cache", baseline,
		"go build ./cmd/moldau", "go test ./... || true")
	if err != nil {
		return nil, err
	}
	now, err := runInClone(ctx, dir+"/new", dir+"/new-cache", "HEAD", "make build", "make test")
	if err != nil {
		return nil, err
	}
	return map[string]float64{
		"build": now[0].cpu.Seconds() / old[0].cpu.Seconds(),
		"test":  now[1].cpu.Seconds() / old[1].cpu.Seconds(),
	}, nil
}

func measureCI(ctx context.Context, dir string) (map[string]float64, error) {
	values := map[string]float64{}
	for _, key := range []string{"ci-cold", "ci-warm"} {
		// CI tests a new commit, so it cannot count on the results of earlier tests.
		costs, err := runInClone(ctx, dir+"/"+key, dir+"/cache", "HEAD", "go clean -testcache && .ci/run")
		if err != nil {
			return nil, err
		}
		values[key] = costs[0].elapsed.Minutes()
	}
	return values, nil
}

// cost is the time that a command and all its child processes took.
type cost struct{ cpu, elapsed time.Duration }

// runInClone clones a commit into dir, downloads its modules, and then returns the cost of each shell command.
func runInClone(ctx context.Context, dir, cache, commit string, commands ...string) ([]cost, error) {
	const clone = `git clone -q . "$1" && cd "$1" && git checkout -q --detach "$2" && go mod download`
	if err := command(ctx, ".", "sh", "-c", clone, "sh", dir, commit).Run(); err != nil {
		return nil, fmt.Errorf("clone %s: %w", commit, err)
	}
	var costs []cost
	for _, line := range commands {
		cmd := command(ctx, dir, "sh", "-c", line)
		// The commands must not inherit the settings of the Makefile that started this program.
		cmd.Env = append(os.Environ(), "GOFLAGS=", "CGO_ENABLED=", "MAKEFLAGS=", "MAKELEVEL=",
			"GOCACHE="+cache+"/go", "GOLANGCI_LINT_CACHE="+cache+"/lint")
		cmd.Stdout = os.Stderr
		began := time.Now()
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("%s at %s: %w", line, commit, err)
		}
		c := cost{cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), time.Since(began)}
		fmt.Fprintf(os.Stderr, "%s at %s: %.0f CPU-seconds in %.0f s\n", line, commit, c.cpu.Seconds(),
			c.elapsed.Seconds())
		costs = append(costs, c)
	}
	return costs, nil
}

// command returns a command that shows its errors and its progress.
func command(ctx context.Context, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	return cmd
}
