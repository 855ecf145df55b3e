//go:build unix

package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/admission/admissiontest"
	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/schema/registryclient"
)

const secret = "hunter2"

func TestMain(m *testing.M) {
	if IsChild() {
		os.Exit(serve(func(host task.Host, logger *slog.Logger, pace func(context.Context)) task.Runner {
			return &scripted{task.Local{Host: host, Logger: logger, Pace: pace}}
		}))
	}
	os.Exit(m.Run())
}

// scripted runs in the child. The name of the connector selects its behavior.
type scripted struct{ task.Local }

func (s *scripted) Run(ctx context.Context, spec task.Spec, supervisor task.Supervisor) error {
	if spec.Connector != "hang" {
		defer supervisor.Report(task.Report{Activity: "last"})
	}
	switch spec.Connector {
	case "panic":
		s.Logger.Info("Last words")
		panic("the password is " + secret)
	case "freeze":
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	case "kill":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	case "allocate":
		defer runtime.KeepAlive(bytes.Repeat([]byte{1}, 96<<20))
	case "hang":
		supervisor.Report(task.Report{IsOpen: true})
		select {}
	case "debug":
		supervisor.Report(task.Report{IsOpen: true})
		<-ctx.Done()
		for ticks := time.Tick(time.Millisecond); !s.Logger.Enabled(ctx, slog.LevelDebug); {
			<-ticks
		}
		return nil
	case "busy":
		// The first payment may be covered by the time before it, so the task continues until one makes it pause.
		for took := time.Duration(0); took < admission.MaxWait/2 && ctx.Err() == nil; {
			began := time.Now()
			s.Pace(ctx)
			took = time.Since(began)
		}
		return ctx.Err()
	case "signal":
		_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
		return supervisor.Confirm(ctx)
	case "snapshots":
		requests, err := supervisor.SnapshotRequests(ctx)
		return errors.Join(err, fmt.Errorf("got %v", requests))
	case "log":
		fmt.Println("output", secret)
		for range 10 * subprocess.LogBurst {
			s.Logger.With("url", "db://"+secret).Info("Message", "error", errors.New(secret))
		}
		return fmt.Errorf("%s, %s%s", secret, os.Getenv("ALLOWED"), os.Getenv("HOME"))
	}
	supervisor.Report(task.Report{IsOpen: true})
	<-ctx.Done()
	return nil
}

func (s *scripted) Check(ctx context.Context, spec task.Spec) (task.Verdict, error) {
	user, err := s.Host.Login(ctx, "device", "\xff", netip.IPv6Loopback())
	if err != nil {
		return task.Verdict{}, err
	}
	status := registryclient.StatusOf(s.Host.Registry(spec.Creator)(ctx, "GET", "/subjects", nil, nil))
	mistakes := []task.Mistake{{Name: user.Principal(), Message: fmt.Sprint(status)}}
	return task.Verdict{Mistakes: mistakes}, user.Authorize(ctx, connect.Permission{})
}

func (s *scripted) EditOffsets(_ context.Context, _ task.Spec, offsets []connect.Offset) error {
	return fmt.Errorf("%w: %v %t", task.ErrInvalidOffsets, offsets, offsets == nil)
}

type denyingAuthority struct{}

func (denyingAuthority) Authorize(context.Context, access.Subject, connect.Permission) error {
	return connect.ErrDenied
}

func (denyingAuthority) Login(_ context.Context, user, password string, _ netip.Addr) (access.Subject, error) {
	return access.Subject{Principal: fmt.Sprintf("%s:%x", user, password)}, nil
}

func (denyingAuthority) Registry(string) registryclient.Transport {
	return func(context.Context, string, string, []byte, any) error { return &httperror.Error{Code: 40401} }
}

// recorder is a task.Supervisor that calls onOpen when the task has opened.
type recorder struct {
	onOpen func()
	last   task.Report
}

func (*recorder) Confirm(context.Context) error { return nil }

func (*recorder) SnapshotRequests(context.Context) ([]connect.SnapshotRequest, error) {
	return []connect.SnapshotRequest{{ID: "first", Tables: []string{"orders"}}}, nil
}

func (r *recorder) Report(report task.Report) {
	r.last = report
	if report.IsOpen && r.onOpen != nil {
		r.onOpen()
	}
}

func newTestRunner(change func(*Options)) *Runner {
	opts := Options{
		Clients: func() access.Clients { return access.Clients{} }, Authority: denyingAuthority{},
		Logger: slog.New(slog.DiscardHandler), ShutdownTimeout: time.Minute, HeartbeatTimeout: time.Minute,
	}
	if change != nil {
		change(&opts)
	}
	return NewRunner(opts)
}

func specOf(name string) task.Spec { return task.Spec{Connector: name, Secrets: []string{secret}} }

func TestMisbehavingTaskEndsWithItsReason(t *testing.T) {
	for _, test := range []struct {
		connector, want string
		change          func(*Options)
	}{
		{"panic", "crashed: panic: the password is [hidden]\n", nil},
		{"kill", "ended unexpectedly (signal: killed)", nil},
		{"freeze", "did not respond for 1s", func(o *Options) { o.HeartbeatTimeout = time.Second }},
		{"hang", "task.shutdown.graceful.timeout.ms", func(o *Options) { o.ShutdownTimeout = time.Millisecond }},
		{"allocate", "raise moldau.connect.task.memory.bytes", func(o *Options) { o.MemoryBytes = 64 << 20 }},
		{"allocate", "raise moldau.connect.memory.bytes", func(o *Options) { o.TotalMemoryBytes = 64 << 20 }},
	} {
		t.Run(test.connector, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			supervisor, runner := &recorder{}, newTestRunner(test.change)
			if test.connector == "hang" {
				supervisor.onOpen = cancel
			}
			err := runner.Run(ctx, specOf(test.connector), supervisor)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
			if n := runner.memoryBytes.Load(); n != 0 {
				t.Errorf("%d bytes still count toward the total", n)
			}
		})
	}
}

func TestLogEntryBeforeACrashIsDelivered(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	runner := newTestRunner(func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	err := runner.Run(t.Context(), specOf("panic"), &recorder{})
	if err == nil || !strings.Contains(log.String(), "Last words") {
		t.Errorf("got the error %v and the log %q", err, log.String())
	}
}

func TestTaskGetsItsSnapshotRequests(t *testing.T) {
	t.Parallel()
	err := newTestRunner(nil).Run(t.Context(), specOf("snapshots"), &recorder{})
	if err == nil || !strings.Contains(err.Error(), "[orders]") {
		t.Errorf("the task has ended with %v, want its requests", err)
	}
}

func TestStoppedTaskDeliversItsLastReport(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	supervisor := &recorder{onOpen: cancel}
	if err := newTestRunner(nil).Run(ctx, specOf("run"), supervisor); err != nil {
		t.Fatal(err)
	}
	if r := supervisor.last; r.Activity != "last" || r.MemoryBytes == 0 || r.Goroutines == 0 {
		t.Errorf("the last report is %+v", r)
	}
}

// The level travels with the pings, so this also shows that a task that is stopping does not count as silent.
func TestStoppingTaskFollowsTheLogLevel(t *testing.T) {
	t.Parallel()
	var level slog.LevelVar
	runner := newTestRunner(func(o *Options) {
		o.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: &level}))
	})
	ctx, cancel := context.WithCancel(t.Context())
	supervisor := &recorder{onOpen: func() {
		cancel()
		level.Set(slog.LevelDebug)
	}}
	if err := runner.Run(ctx, specOf("debug"), supervisor); err != nil {
		t.Error(err)
	}
}

func TestChildIgnoresSignals(t *testing.T) {
	t.Parallel()
	if err := newTestRunner(nil).Run(t.Context(), specOf("signal"), &recorder{}); err != nil {
		t.Error(err)
	}
}

func TestChildExitsWhenTheSocketCloses(t *testing.T) {
	t.Parallel()
	p := &parent{job: &job{Method: methodRun, Spec: specOf("hang")}}
	if err := p.start(); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(time.Minute, p.child.Kill).Stop()
	go p.child.Link.Run()
	_, err := subprocess.Call[result](t.Context(), p.child.Link, callJob, p.job, func(byte, []byte) error {
		_ = p.child.Link.Close()
		return io.EOF
	})
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	output := p.child.ReadOutput(func(line string) { t.Log(line) })
	if state := p.child.Wait(); state.ExitCode() != 1 {
		t.Errorf("%v: %s", state, output)
	}
}

func TestLogIsLimitedAndHasNoSecrets(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	runner := newTestRunner(func(o *Options) {
		o.Logger, o.Environment = slog.New(slog.NewTextHandler(&log, nil)), map[string]string{"ALLOWED": "yes"}
	})
	if err := runner.Run(t.Context(), specOf("log"), &recorder{}); fmt.Sprint(err) != "[hidden], yes" {
		t.Errorf("got the error %v", err)
	}
	text := log.String()
	if n := strings.Count(
		text,
		"connector=log task=0 url=db://[hidden] error=[hidden]",
	); n < subprocess.LogBurst ||
		n > 5*subprocess.LogBurst {
		t.Errorf("the log has %d of the lines", n)
	}
	if strings.Contains(text, secret) || !strings.Contains(text, `line="output [hidden]"`) {
		t.Errorf("the log has the secret, or lacks the output:\n%.500s", text)
	}
}

func TestValuesAndErrorsCrossTheSocket(t *testing.T) {
	t.Parallel()
	runner := newTestRunner(nil)
	verdict, err := runner.Check(t.Context(), specOf("check"))
	if !errors.Is(err, connect.ErrDenied) || fmt.Sprint(verdict.Mistakes) != "[{device:ff 404}]" {
		t.Errorf("Check returned %v and %v", verdict, err)
	}
	for want, offsets := range map[string][]connect.Offset{
		"[] true": nil, "[] false": {},
		"[{map[] map[lsn:9007199254740993]}] false": {{Offset: map[string]any{"lsn": int64(1<<53 + 1)}}},
	} {
		err := runner.EditOffsets(t.Context(), specOf("edit"), offsets)
		if !errors.Is(err, task.ErrInvalidOffsets) || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("EditOffsets returned %v, want %s", err, want)
		}
	}
}

func TestBusyTaskPausesForTheAdmissionControl(t *testing.T) {
	t.Parallel()
	runner := newTestRunner(func(o *Options) { o.Admission = admissiontest.NewBusy(0.001) })
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	// The task ends after its first pause, which on a busy machine may be one of the operating system.
	for runner.opts.Admission.Stats().Kinds[admission.Connect].Held == 0 {
		must.OK(t, cmp.Or(runner.Run(ctx, specOf("busy"), &recorder{}), ctx.Err()))
	}
}
