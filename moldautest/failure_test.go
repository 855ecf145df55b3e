package moldautest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
)

// recorder is a testing.TB that records failures and log output instead of reporting them.
type recorder struct {
	testing.TB
	mu     sync.Mutex // mu guards the fields below.
	log    bytes.Buffer
	failed string
}

func (r *recorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

func (r *recorder) Output() io.Writer { return r }

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed += fmt.Sprintf(format, args...)
}

func (r *recorder) failure() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

// fatal is the panic value that the fake testing.TB uses to stop a test in Fatal and Fatalf.
type fatal string

func (r *recorder) Fatalf(format string, args ...any) { panic(fatal(fmt.Sprintf(format, args...))) }
func (r *recorder) Fatal(args ...any)                 { panic(fatal(fmt.Sprint(args...))) }

func catchFatal(f func()) (message string) {
	defer func() {
		if m, ok := recover().(fatal); ok {
			message = string(m)
		}
	}()
	f()
	return ""
}

// TestUnexpectedBrokerExitFailsTheTest breaks the broker's disk without calling FailSync.
func TestUnexpectedBrokerExitFailsTheTest(t *testing.T) {
	t.Parallel()
	r := &recorder{TB: t}
	b := Start(r, WithTopic("t", 1, "flush.messages=1"))
	b.disk.faulty.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: syscall.EIO})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b.Client(kgo.DefaultProduceTopic("t")).Produce(ctx, kgo.StringRecord("x"), nil)
	must.Eventually(t, "the failure", func() bool { return r.failure() != "" })
	if !strings.Contains(r.failure(), "the broker stopped unexpectedly: ") ||
		!strings.Contains(r.failure(), "input/output error") {
		t.Errorf("the test has failed with %q", r.failure())
	}
	r.mu.Lock()
	if !strings.Contains(r.log.String(), "level=ERROR") {
		t.Errorf("the log has no error: %q", r.log.String())
	}
	r.mu.Unlock()
	cancel()
	b.disk.attach()
	_ = catchFatal(b.Stop)
}

func TestInvalidOptionsFailTestWithClearMessage(t *testing.T) {
	t.Parallel()
	for want, use := range map[string]func(r *recorder){
		"num.partitions": func(r *recorder) { Start(r, WithConfig("num.partitions=many")) },
		"retention.ms": func(r *recorder) {
			Start(r, WithTopic("t", 1, "retention.ms=never"))
		},
		"key=value":          func(r *recorder) { Start(r, WithTopic("t", 1, "retention.ms")) },
		"INVALID_PARTITIONS": func(r *recorder) { Start(r, WithTopic("t", 0)) },
		"PowerFailure needs": func(r *recorder) { Start(r, WithTempDir()).PowerFailure() },
		"FillDisk needs":     func(r *recorder) { Start(r, WithTempDir()).FillDisk() },
		"did you mean log.retention.ms?": func(r *recorder) {
			Start(r, WithConfig("log.retention.msec=1"))
		},
		"num.io.threads (Moldau does not use": func(r *recorder) { Start(r, WithConfig("num.io.threads=1")) },
		"Unknown topic config name": func(r *recorder) {
			Start(r, WithTopic("t", 1, "retention.msec=1"))
		},
		"did you mean NOT_LEADER_OR_FOLLOWER?":       func(r *recorder) { Start(r).Inject(Fault{Error: "NOT_LEADER"}) },
		"mean AlterConfigs or IncrementalAlterConfi": func(r *recorder) { Start(r).Inject(Fault{}, "AlterConfig") },
		`"x" is not a Kafka API`:                     func(r *recorder) { Start(r).Inject(Fault{}, "x") },
		"TOPIC_ALREADY_EXISTS": func(r *recorder) {
			Start(r, WithTopic("t", 1)).CreateTopic("t", 1)
		},
	} {
		t.Run(want, func(t *testing.T) {
			if got := catchFatal(func() { use(&recorder{TB: t}) }); !strings.Contains(got, want) {
				t.Errorf("unexpected fatal message %q", got)
			}
		})
	}
}

func TestBrokerInSynctestBubbleRequiresVirtualNetwork(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		if got := catchFatal(func() { Start(&recorder{TB: t}) }); !strings.Contains(got, "WithVirtualNetwork") {
			t.Errorf("unexpected fatal message %q", got)
		}
	})
}

// TestWantRecordsReportsDifferences checks the failure messages of WantRecords, and how long it waits.
func TestWantRecordsReportsDifferences(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		b := Start(r, WithVirtualNetwork(), WithTopic("t", 1))
		b.Produce("t", "a", `{"id": 1, "name": "anna"}`, "c")
		for _, c := range []struct {
			want []string
			text string
			at   time.Duration
		}{
			{[]string{"a", `{"name":"anna","id":1}`, "c"}, "", 0},
			{
				[]string{"a", `{"name":"anna","id":2}`, "c"},
				"  a\n- {\"name\":\"anna\",\"id\":2}\n  c\n+ {\"id\": 1, \"name\": \"anna\"} (partition 0, offset 1)\n",
				0,
			},
			{[]string{"a", `{"name":"anna","id":1}`, "c", "d\n"}, "- \"d\\n\"\n", recordsTimeout},
			{nil, "+ a (partition 0, offset 0)\n", 0},
			{
				[]string{"c", `{"name":"anna","id":1}`, "a"},
				"partition 0 has its records in another order:\n  a (partition 0, offset 0)\n",
				0,
			},
		} {
			r.failed = ""
			began := time.Now()
			b.WantRecords("t", c.want...)
			took := time.Since(began)
			if !strings.Contains(r.failed, c.text) || (c.text == "") != (r.failed == "") || took < c.at ||
				took > c.at+time.Second {
				t.Errorf("%q: after %v %s", c.want, took, r.failed)
			}
		}
		if got := catchFatal(func() { b.Records("t", 4) }); !strings.Contains(got, "topic t has 3 records, want 4") {
			t.Errorf("unexpected fatal message %q", got)
		}
		r.failed = ""
		b.WantRecords("nowhere")
		go func() {
			time.Sleep(5 * time.Second)
			b.Produce("later", "x")
		}()
		b.WantRecords("later", "x")
		if r.failed != "" {
			t.Error(r.failed)
		}
		b.WantRecords("nowhere", "x")
		if !strings.Contains(r.failed, "the topic does not exist") {
			t.Errorf("unexpected failure message %q", r.failed)
		}
	})
}

func TestRecordOrderMattersOnlyWithinPartitions(t *testing.T) {
	t.Parallel()
	record := func(partition int32, offset int64, value string) *kgo.Record {
		return &kgo.Record{Partition: partition, Offset: offset, Value: []byte(value)}
	}
	records := []*kgo.Record{record(0, 0, "a"), record(0, 1, "c"), record(1, 0, "b"), record(1, 1, "d")}
	for want, text := range map[string]string{
		"a b c d": "",
		"b d a c": "",
		"b a d c": "",
		"c b a d": "partition 0 has its",
		"a d b c": "partition 1 has its",
	} {
		got, final := describeDifference(strings.Fields(want), records)
		if !final || !strings.HasPrefix(got, text) || text == "" && got != "" {
			t.Errorf("%s: %q", want, got)
		}
	}
}

func TestWantRecordsFailsWhenBrokerIsDown(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		b := Start(r, WithVirtualNetwork(), WithTopic("t", 1))
		b.Stop()
		b.WantRecords("t", "never written")
		if !strings.Contains(r.failure(), "cannot be read") {
			t.Errorf("unexpected failure message %q", r.failure())
		}
	})
}

func TestWantRecordsReportsOpenTransaction(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		b := Start(r, WithVirtualNetwork(), WithTopic("t", 1))
		cl := b.Client(kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
		err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(t.Context(), kgo.StringRecord("a")).FirstErr())
		if err != nil {
			t.Fatal(err)
		}
		b.WantRecords("t", "a")
		if !strings.Contains(r.failure(), "open transaction") {
			t.Errorf("unexpected failure message %q", r.failure())
		}
	})
}

// notifyingConn is a connection that calls onClose when it is closed.
type notifyingConn struct {
	net.Conn
	onClose func()
}

func (c *notifyingConn) Close() error {
	c.onClose()
	return nil
}

// File operations must block while the connections are being reset, and fail afterwards. See Broker.crash.
func TestCrashCutsOffDiskAndNetworkAtOnce(t *testing.T) {
	for name, crash := range map[string]func(*Broker){"kill": (*Broker).Kill, "power": (*Broker).PowerFailure} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := Start(t, WithVirtualNetwork())
				synctest.Wait() // A busy broker could wait for a mutex during the crash, which would block Wait below.
				fsys, result := b.disk.fileSystem(), make(chan error, 1)
				b.tracker.track(&notifyingConn{onClose: func() {
					go func() { result <- fsys.MkdirAll("/after-the-crash", 0o755) }()
					synctest.Wait()
					if len(result) > 0 {
						t.Error("a file operation returned while connections were being reset")
					}
				}})
				crash(b)
				if err := <-result; !errors.Is(err, errKilled) {
					t.Errorf("the file operation returned %v, want %v", err, errKilled)
				}
			})
		})
	}
}
