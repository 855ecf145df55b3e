package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/pause"
)

const streamsAppSource = "./test/perf/streamsapp"

// streamsAppPath returns the path of the Go application's binary. The Java classes are in the same directory.
func (s *suite) streamsAppPath() string { return filepath.Join(s.installation.dir, "streamsapp") }

// buildStreamsApps compiles the applications from the working tree.
func (s *suite) buildStreamsApps(ctx context.Context) error {
	o := s.options.streams
	if !s.options.skipKafka {
		found, _ := filepath.Glob(filepath.Join(o.jars, "kafka-streams-[0-9]*.jar"))
		if len(found) != 1 {
			return fmt.Errorf("%s does not hold one version of Kafka Streams: run `make bin/streams/complete`, "+
				"or set -skip-kafka", o.jars)
		}
		s.results.Notes = append(s.results.Notes, groupStreams+": Java runs "+filepath.Base(found[0])+".")
		if err := compileApp(ctx, "javac", "-proc:none", "-cp", filepath.Join(o.jars, "*"), "-d", s.installation.dir,
			filepath.Join(streamsAppSource, "testdata", "StreamsApp.java")); err != nil {
			return err
		}
	}
	return s.buildGoApp(ctx)
}

func compileApp(ctx context.Context, compiler string, args ...string) error {
	if output, err := exec.CommandContext(ctx, compiler, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("compile the application with %s: %w\n%s", compiler, err, output)
	}
	return nil
}

func (s *suite) buildGoApp(ctx context.Context) error {
	o, built := s.options.streams, s.streamsAppPath()+".built"
	if err := compileApp(ctx, "go", "build", "-o", built, streamsAppSource); err != nil {
		return err
	}
	if o.profiles != "" {
		if err := os.MkdirAll(o.profiles, 0o750); err != nil {
			return err
		}
	}
	return copyProgram(s.streamsAppPath(), built)
}

// appConfig describes a stream processing application.
type appConfig struct {
	kind, workload string
	input          string
	partitions     int32
	// savesMemory tunes Java for a low memory use instead of throughput.
	savesMemory bool
}

// streamsApp is the process of a Go or Java application.
type streamsApp struct {
	*broker
	run *streamsRun
	// id is the application ID, and output is the topic that the application writes.
	id, input, output string
}

// withApp creates an application and its output topic, calls use, and removes the application. use must start it.
func (r *streamsRun) withApp(ctx context.Context, c appConfig, use func(*streamsApp) error) error {
	id := r.name + "-" + c.kind
	dir, err := os.MkdirTemp(r.installation.dir, id)
	if err != nil {
		return err
	}
	app := &streamsApp{broker: &broker{kind: c.kind, dir: dir}, run: r, id: id, input: c.input, output: id + "-output"}
	args := app.goCommand(c)
	if c.kind == kafka {
		args = app.javaCommand(c)
	}
	app.command = func() *exec.Cmd { return exec.CommandContext(context.WithoutCancel(ctx), args[0], args[1:]...) }
	if _, err = r.node.admin.CreateTopic(ctx, c.partitions, 1, nil, app.output); err == nil {
		err = use(app)
	}
	return errors.Join(err, app.remove())
}

func (a *streamsApp) goCommand(c appConfig) []string {
	args := []string{
		a.run.streamsAppPath(), "-workload", c.workload, "-id", a.id, "-input", c.input, "-broker", a.run.node.addr,
		"-state-dir", filepath.Join(a.dir, "state"),
	}
	if dir := a.run.options.streams.profiles; dir != "" {
		args = append(args, "-profile", filepath.Join(dir, a.id))
	}
	return args
}

func (a *streamsApp) javaCommand(c appConfig) []string {
	// The parallel collector needs less CPU time than the default, G1. The serial collector needs the least memory.
	jvm, batchSize := []string{"-XX:+UseParallelGC", "-Xms1G", "-Xmx1G"}, 256<<10
	if c.savesMemory {
		jvm, batchSize = []string{"-XX:+UseSerialGC", "-Xms32M", "-Xmx256M"}, 16<<10
	}
	o := a.run.options.streams
	return slices.Concat([]string{"java"}, jvm, []string{
		// RocksDB unpacks its library into the temporary directory, and leaves it there if the process is killed.
		"-Djava.io.tmpdir=" + a.dir, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", a.run.installation.dir + ":" + filepath.Join(o.jars, "*"), "StreamsApp", c.workload, c.input,
		"application.id=" + a.id, "bootstrap.servers=" + a.run.node.addr, "state.dir=" + filepath.Join(a.dir, "state"),
		"processing.guarantee=exactly_once_v2", "producer.batch.size=" + strconv.Itoa(batchSize),
	}, o.javaProperties)
}

// commitPollInterval is much shorter than the commit interval, so that the time of a commit is known precisely.
const commitPollInterval = 10 * time.Millisecond

// awaitCommits polls the committed offsets of the input topic until isDone returns true or an error. isDone receives
// the number of committed records, and the number of partitions that have any.
func (a *streamsApp) awaitCommits(ctx context.Context, isDone func(records, partitions int) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	for {
		records, partitions := 0, 0
		offsets, _ := a.run.node.admin.FetchOffsets(ctx, a.id) // The group may not exist yet.
		offsets.Each(func(o kadm.OffsetResponse) {
			if o.Topic == a.input && o.At > 0 {
				records += int(o.At)
				partitions++
			}
		})
		done, err := isDone(records, partitions)
		switch {
		case !a.isRunning():
			err = fmt.Errorf("the application exited (%v)", a.cmd.ProcessState)
		case err == nil && done:
			return nil
		case err == nil:
			err = pause.For(ctx, commitPollInterval)
		}
		if err != nil {
			return fmt.Errorf("wait for commits after %d records: %w\n%s", records, err, a.logTail())
		}
	}
}

// restartProfile makes the Go application discard the CPU samples of its warm-up, if it is being profiled.
func (a *streamsApp) restartProfile() error {
	if a.kind != moldau || a.run.options.streams.profiles == "" {
		return nil
	}
	return a.signal(syscall.SIGUSR1)
}

// stopAndVerify stops the application, and checks its committed output. It returns the number of output records.
func (a *streamsApp) stopAndVerify(ctx context.Context, want *outputDigest) (int, error) {
	if err := a.stop(ctx); err != nil {
		return 0, err
	}
	got, err := a.run.readOutput(ctx, a.output, want.empty())
	if err != nil {
		return 0, err
	}
	return got.records, got.check(want)
}
