package worker

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/moldautest"
)

const exactlyOnce = "exactly.once.source.support=enabled"

func TestDormantWorkerConnectsOnlyForItsFirstConnector(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.startDormant("a")
		if all, err := a.Connectors(t.Context(), Expansions{Explain: true}); err != nil || len(all) > 0 {
			t.Errorf("Connectors() = %v, %v", all, err)
		}
		wantError(t, a.Delete(t.Context(), "c"), http.StatusNotFound, "Connector c not found")
		_, err := a.Put(t.Context(), "c", source("url=unreachable"), alice)
		wantError(t, err, http.StatusBadRequest, "1 error(s):\nurl: cannot connect")
		if !a.IsDormant() || len(a.connections) > 0 {
			t.Fatalf("the worker has opened %d connections", len(a.connections))
		}
		a.put("c", source())
		a.awaitLoad(1)
	})
}

func TestConfigTopicHasKafkasFormat(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source())
		a.put("c", source())
		_, err := a.Restart(t.Context(), "c", true, true)
		must.OK(t, err)
		must.OK(t, a.Stop(t.Context(), "c"))
		must.OK(t, a.EditOffsets(t.Context(), "c", nil))
		must.OK(t, a.Delete(t.Context(), "c"))
		want := []string{
			`connector-c={"properties":{"connector.class":"test.Source","name":"c"},"moldau.creator":"User:alice"}`,
			`task-c-0={"properties":{"connector.class":"test.Source","name":"c","task.class":"test.SourceTask"}}`,
			`commit-c={"tasks":1}`,
			`tasks-fencing-c={"task-count":1}`,
			`restart-connector-c={"include-tasks":true,"only-failed":true}`,
			`target-state-c={"state":"PAUSED","state.v2":"STOPPED"}`,
			`commit-c={"tasks":0}`,
			`tasks-fencing-c={"task-count":0}`,
			`connector-c=`,
			`target-state-c=`,
		}
		if got := c.configRecords(); !slices.Equal(got, want) {
			t.Errorf("the records are:\n%s", strings.Join(got, "\n"))
		}
	}, exactlyOnce)
}

func TestConcurrentWritesOnSeveralWorkersAreSerialized(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		nodes := []*node{c.start("a"), c.start("b"), c.start("c")}
		var created atomic.Int32
		var requests sync.WaitGroup
		for i := range 9 {
			requests.Go(func() {
				n := nodes[i%len(nodes)]
				if _, err := n.Create(t.Context(), api.CreateRequest{Name: "c", Config: source()}, alice); err == nil {
					created.Add(1)
				} else {
					wantError(t, err, http.StatusConflict, "already exists")
				}
				patch := api.Patch{fmt.Sprint("label.", i): new("v")}
				if _, err := n.Patch(t.Context(), "c", "", patch, alice); err != nil {
					t.Error(err)
				}
			})
		}
		requests.Wait()
		info, err := nodes[0].Connector(t.Context(), "c")
		must.OK(t, err)
		if created.Load() != 1 || len(info.Config) != 2+9 {
			t.Errorf("%d requests have created the connector, and its configuration is %v", created.Load(), info.Config)
		}
	})
}

// The decision blocks the first worker between its read and its write, as a pause of its process would.
func TestPausedWriterIsFenced(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.start("a"), c.start("b")
		h := a.herder.Load()
		var calls int
		must.OK(t, a.change(t.Context(), func(s *configState) ([]*kgo.Record, error) {
			if s.connectors["c"] != nil {
				return nil, nil
			}
			calls++
			if calls == 2 {
				h.mu.Unlock()
				b.put("c", source("port=2"))
				h.mu.Lock()
			}
			return []*kgo.Record{newRecord("connector-c", configValue{Properties: source("port=1")})}, nil
		}))
		if info, err := a.Connector(t.Context(), "c"); err != nil || info.Config["port"] != "2" {
			t.Errorf("Connector() = %v, %v", info, err)
		}
	})
}

func TestFailedTaskRestartsWithBackoff(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source("fail=login with s3cret failed", "pin=s3cret"))
		if status := a.awaitStates("c", "RUNNING FAILED"); status.Tasks[0].Trace != "login with [hidden] failed" {
			t.Errorf("the trace is %q", status.Tasks[0].Trace)
		}
		took := c.eventually("the fifth attempt", func() bool { return c.startsOf("c") == 5 })
		if want := (1 + 2 + 4 + 8) * time.Second; (took - want).Abs() > time.Second/2 {
			t.Errorf("four restarts took %v, want %v", took, want)
		}
		e, err := a.Explain(t.Context(), "c")
		must.OK(t, err)
		if f := e.Findings[0]; !strings.Contains(f.Message, "after 4 restarts") || !strings.Contains(f.Hint, "in 16") {
			t.Errorf("the finding is %+v", f)
		}
		_, err = a.Restart(t.Context(), "c", true, true)
		must.OK(t, err)
		if took := c.eventually("the restart", func() bool { return c.startsOf("c") == 6 }); took > time.Second/2 {
			t.Errorf("the requested restart took %v", took)
		}
	})
}

func TestRequestsReachTasksOnOtherWorkers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.start("a"), c.start("b")
		a.put("c", source("tasks.max=2"))
		a.awaitStates("c", "RUNNING RUNNING RUNNING")
		remote := b.LocalTasks()[0].ID
		c.eventually("the task has written", func() bool { return b.LocalTasks()[0].Report.Written == 5 })
		e, err := a.Explain(t.Context(), "c")
		must.OK(t, err)
		if r := e.Tasks[remote].Report; r == nil || r.Written < 5 || e.Creator != alice || e.Findings[0].IsProblem {
			t.Errorf("the explanation is %s", encode(e))
		}

		must.OK(t, a.RestartTask(t.Context(), api.TaskID{Connector: "c", Task: remote}))
		c.eventually("the task restarts", func() bool { return c.startsOf("c") == 3 })
		must.OK(t, a.SetLogLevel(t.Context(), "DEBUG", true))
		c.eventually("the level changes", func() bool { return b.opts.Level.Level() == slog.LevelDebug })
		b.awaitLoad(1)
		a.awaitStates("c", "RUNNING RUNNING RUNNING")
		if starts := c.startsOf("c"); starts != 3 {
			t.Errorf("tasks were started %d times", starts)
		}

		b.setCut(true)
		e, err = a.Explain(t.Context(), "c")
		must.OK(t, err)
		if !strings.Contains(e.Findings[0].Message, "the worker b, which has not sent a report") {
			t.Errorf("the explanation is %s", encode(e))
		}
	})
}

func TestSteadyClusterWritesNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.start("a"), c.start("b")
		a.put("c", source("tasks.max=2"))
		b.awaitLoad(1)
		activity := func() string {
			time.Sleep(20 * time.Second)
			h := a.herder.Load()
			h.mu.Lock()
			defer h.mu.Unlock()
			return fmt.Sprint(h.configLog.next, h.statusLog.next, h.member.generation)
		}
		if before, after := activity(), activity(); before != after {
			t.Errorf("the offsets and the generation have changed from %s to %s", before, after)
		}
	})
}

func TestActiveTopics(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		has := func(want ...string) bool {
			topics, err := a.ActiveTopics(t.Context(), "c")
			must.OK(t, err)
			return slices.Equal(topics, want)
		}
		a.put("c", source())
		c.eventually("the topic is active", func() bool { return has("events") })
		must.OK(t, a.ResetActiveTopics(t.Context(), "c"))
		c.eventually("the topic is active again", func() bool { return has("events") })
		must.OK(t, a.Delete(t.Context(), "c"))
		if !has() {
			t.Error("a deleted connector has active topics")
		}
	})
}

func TestActiveTopicStaysResetIfTheResetFollowsItsPublication(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source())
		h := a.herder.Load()
		h.locked(func() {
			h.trackTopics(api.TaskID{Connector: "c"}, []string{"once"})
			key := activeTopic{"c", "once"}.key()
			must.OK(t, h.applyStatus(newRecord(key, topicValue{})))
			must.OK(t, h.applyStatus(newRecord(key, nil)))
			if slices.ContainsFunc(h.topicStatuses(), func(r *kgo.Record) bool { return string(r.Key) == key }) {
				t.Error("the topic is published again")
			}
		})
	})
}

func TestOffsetsChangeOnlyAfterAllTasksHaveStopped(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.start("a"), c.start("b")
		a.put("c", source("tasks.max=2"))
		a.awaitStates("c", "RUNNING RUNNING RUNNING")
		wantError(t, b.EditOffsets(t.Context(), "c", nil), http.StatusBadRequest, "STOPPED state")
		must.OK(t, a.Stop(t.Context(), "c"))
		must.OK(t, b.EditOffsets(t.Context(), "c", nil))
	})
}

func TestPreviousGenerationIsFencedBeforeTasksStart(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.CreateTopic("events", 1)
		a := c.start("a")
		a.put("c", source("tasks.max=2"))
		a.awaitLoad(2)
		old := c.attempts("c")[0]
		zombie := c.Client(kgo.TransactionalID(task.TransactionalID("g", "c", 1)))
		must.OK(t, zombie.BeginTransaction())
		must.OK(t, zombie.ProduceSync(t.Context(), &kgo.Record{Topic: "events"}).FirstErr())

		a.put("c", source("tasks.max=1"))
		if err := old.Confirm(t.Context()); err == nil {
			t.Error("a task of the previous generation was confirmed")
		}
		c.eventually("the new task starts", func() bool { return c.startsOf("c") == 3 })
		if err := zombie.EndTransaction(t.Context(), kgo.TryCommit); !client.IsFencingError(err) {
			t.Errorf("the commit of the zombie returned %v", err)
		}
	}, exactlyOnce)
}

func TestTakeoverFromJavaWorkers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.CreateTopic("configs", 1, "cleanup.policy=compact")
		c.write(
			"configs",
			`session-key={"key":"AA==","algorithm":"HmacSHA256","creation-timestamp":1}`,
			`connector-known={"properties":{"name":"known","connector.class":"Source","tasks.max":"2","url":null}}`,
			`task-known-0={"properties":{"tables":"a,b"}}`,
			`commit-known={"tasks":1}`,
			`restart-connector-known={"include-tasks":true,"only-failed":false}`,
			`connector-oracle={"properties":{"name":"oracle","connector.class":"x.Oracle"}}`,
			`task-oracle-0={"properties":{"tables":"a"}}`,
			`commit-oracle={"tasks":1}`,
			`target-state-old={"state":"PAUSED"}`,
			`connector-old={"properties":{"name":"old","connector.class":"test.Source"}}`,
			`connector-wrong={"properties":{"name":"wrong","connector.class":"test.Source","port":"x"}}`,
			`connector-malformed=[`,
		)
		before := len(c.configRecords())
		a := c.start("a")
		a.awaitStates("known", "RUNNING RUNNING RUNNING")
		a.awaitStates("old", "PAUSED")
		if s := a.awaitStates("wrong", "RUNNING FAILED"); !strings.Contains(s.Tasks[0].Trace, `port: "x" is not`) {
			t.Errorf("the trace is %q", s.Tasks[0].Trace)
		}
		if s := a.awaitStates("oracle", "FAILED UNASSIGNED"); !strings.Contains(s.Connector.Trace, "Java worker") {
			t.Errorf("the trace is %q", s.Connector.Trace)
		}
		for _, record := range c.configRecords()[before:] {
			if strings.Contains(record, "oracle") || strings.HasPrefix(record, "connector-") {
				t.Errorf("the worker has written %s", record)
			}
		}
		if starts := c.startsOf("known"); starts != 2 {
			t.Errorf("the tasks were started %d times", starts)
		}
	}, exactlyOnce)
}

func TestSecretsReachOnlyTheTask(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secrets.properties")
	must.OK(t, os.WriteFile(file, []byte("user=provided-user\n"), 0o600))
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		provided := "${file:" + file + ":user}"
		a.put("c", source("pin=first-secret", "url=db://u:second-secret@host", "label.user="+provided))
		info, err := a.Connector(t.Context(), "c")
		must.OK(t, err)
		info.Config["port"] = "1"
		stored, err := a.Put(t.Context(), "c", info.Config, "User:bob")
		must.OK(t, err)
		var spec task.Spec
		c.eventually("the new configuration runs", func() bool {
			for _, attempt := range c.attempts("c") {
				spec = attempt.spec
			}
			return spec.Creator == "User:bob"
		})
		got := spec.Config["pin"] + " " + spec.Config["url"] + " " + spec.Config["label.user"]
		if got != "first-secret db://u:second-secret@host provided-user" ||
			spec.Redact(got) != "[hidden] db://u:[hidden]@host [hidden]" {
			t.Errorf("the task has %q, and the secrets %q", got, spec.Secrets)
		}

		tasks, err := a.Tasks(t.Context(), "c")
		must.OK(t, err)
		validation, _, err := a.Validate(t.Context(), "Source", pairs(info.Config, "port="+provided), alice, Online)
		must.OK(t, err)
		responses := string(encode([]any{stored, tasks, validation}))
		if validation.ErrorCount != 1 || strings.Contains(responses, "-secret") ||
			strings.Contains(responses, "provided-") {
			t.Errorf("the responses are %s", responses)
		}
		_, err = a.Put(t.Context(), "c", source("url=db://u:[hidden]@other"), alice)
		wantError(t, err, http.StatusBadRequest, "Send the secret itself")
		_, err = a.Put(t.Context(), "c", source("transforms="+provided), alice)
		wantError(t, err, http.StatusBadRequest, "cannot come from a config provider")
	}, "config.providers=file", "config.providers.file.class="+fileProvider,
		"moldau.connect.allowed.paths="+filepath.Dir(file))
}

func TestCompareFindsChangedSecrets(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source("pin=first-secret", "port=1"))
		all, err := a.Connectors(t.Context(), Expansions{Info: true})
		must.OK(t, err)
		masked := all["c"].Info.Config["pin"]
		if strings.Contains(masked, "secret") {
			t.Errorf("the list of connectors shows the secret %s", masked)
		}
		for change, want := range map[string]string{
			"pin=first-secret": "", "pin=" + masked: "", "pin=second-secret": "pin", "port=2": "port", "url=": "url",
		} {
			comparison, err := a.Compare(t.Context(), "c", source(change))
			must.OK(t, err)
			if got := strings.Join(comparison.Different, " "); got != want {
				t.Errorf("%s: the different keys are %q, want %q", change, got, want)
			}
		}
	})
}

func TestRestartAffectsOnlyTheSelectedTasks(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source("tasks.max=2"))
		a.awaitStates("c", "RUNNING RUNNING RUNNING")
		for _, test := range []struct {
			includeTasks, onlyFailed bool
			connector, tasks         api.State
			starts                   int
		}{
			{false, false, api.Restarting, api.Running, 2},
			{true, true, api.Running, api.Running, 2},
			{true, false, api.Restarting, api.Restarting, 4},
		} {
			status, err := a.Restart(t.Context(), "c", test.includeTasks, test.onlyFailed)
			must.OK(t, err)
			time.Sleep(10 * time.Second)
			if starts := c.startsOf("c"); status.Connector.State != test.connector ||
				status.Tasks[1].State != test.tasks || starts != test.starts {
				t.Errorf("%+v: the status is %s, and tasks were started %d times", test, encode(status), starts)
			}
		}
		status, err := a.TaskStatus(t.Context(), api.TaskID{Connector: "c", Task: 1})
		if err != nil || status.ID != 1 || status.State != api.Running {
			t.Errorf("TaskStatus() = %+v, %v", status, err)
		}
		missing := api.TaskID{Connector: "c", Task: 2}
		wantError(t, a.RestartTask(t.Context(), missing), http.StatusNotFound, "Unknown task: c-2")
	})
}

func TestLimits(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		reject := func(name string, code int, text string, changes ...string) {
			t.Helper()
			_, err := a.Put(t.Context(), name, source(changes...), alice)
			wantError(t, err, code, text)
		}
		a.put("c", source("tasks.max=2"))
		reject("d", http.StatusBadRequest, "moldau.connect.max.tasks", "tasks.max=2")
		a.put("d", source())
		reject("e", http.StatusBadRequest, "moldau.connect.max.connectors")
		reject("c", http.StatusRequestEntityTooLarge, "256 KiB", "url="+strings.Repeat("x", maxConfigBytes))
		reject("c", http.StatusBadRequest, "16 MiB", "tasks.max=1000", "url="+strings.Repeat("x", 20<<10))
		reject("a\nb", http.StatusBadRequest, "control characters")
		reject("c", http.StatusBadRequest, "does not allow this override", "producer.override.acks=0")
	}, "moldau.connect.max.connectors=2", "moldau.connect.max.tasks=3", overridePolicyKey+"=Principal")
}

// If a key were in two partitions, a worker could read the status that a Java worker has left after the current one.
func TestStatusesArePartitionedByKeyAsInJava(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source("tasks.max=4"))
		a.awaitStates("c", "RUNNING RUNNING RUNNING RUNNING RUNNING")
		byKey := kgo.StickyKeyPartitioner(nil).ForTopic("")
		for _, r := range c.Records(properties()["status.storage.topic"], 5) {
			if want := byKey.Partition(r, 2); int(r.Partition) != want {
				t.Errorf("%s is in the partition %d, want %d", r.Key, r.Partition, want)
			}
		}
	})
}

// Reading offsets needs only the permission to describe the cluster, but it uses the runner.
func TestRequestsOfOneUserDoNotDelayAnother(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		settings, err := ParseSettings(properties())
		must.OK(t, err)
		w := New(Options{Settings: settings, Logger: slog.New(slog.DiscardHandler), IsDormant: true})
		request := func(principal string) {
			ctx := fair.NewContext(t.Context(), fair.Client{Principal: principal})
			_, _ = callRunner(ctx, w, func(task.Runner) (any, error) {
				time.Sleep(time.Second)
				return nil, nil
			})
		}
		var flood sync.WaitGroup
		defer flood.Wait()
		for range 100 {
			flood.Go(func() { request("User:reader") })
		}
		synctest.Wait()
		start := time.Now()
		request(alice)
		if time.Since(start) > 2*time.Second {
			t.Errorf("a request of one second took %v", time.Since(start))
		}
	})
}

// copyConfigsTo copies the committed records of the config topic to another cluster, as a mirror or a restore does.
func (c *cluster) copyConfigsTo(other *cluster) {
	producer := other.Client()
	for _, r := range c.Records("configs", 0) {
		copied := &kgo.Record{Topic: r.Topic, Key: r.Key, Value: r.Value, Headers: r.Headers}
		must.OK(c.t, producer.ProduceSync(c.t.Context(), copied).FirstErr())
	}
}

// lastingUsers rejects a creator whose stored time has been lost.
type lastingUsers struct{}

func (lastingUsers) KnownAtMs(context.Context) int64 { return 7 }
func (lastingUsers) MaskedTopics(string) []string    { return nil }

func (lastingUsers) CheckCreator(_ context.Context, _ string, knownAtMs int64) error {
	if knownAtMs != 7 {
		return connect.ErrDenied
	}
	return nil
}

// migratedUsers accepts every creator, like a node on which a PLAIN user has also received a SCRAM credential.
type migratedUsers struct{ lastingUsers }

func (migratedUsers) CheckCreator(context.Context, string, int64) error { return nil }

func TestTakeOverTiesConnectorToNewCredential(t *testing.T) {
	w := &Worker{opts: Options{Users: migratedUsers{}}}
	for stored, want := range map[int64]int64{-1: 7, 0: 7, 5: 5} {
		old := &connector{creator: "User:ana", creatorKnownAtMs: stored}
		if got := w.knownAtMs(t.Context(), old, "User:ana"); got != want {
			t.Errorf("%d has become %d, want %d", stored, got, want)
		}
	}
}

func TestCopiedConnectorsAreStoppedUntilTheyAreResumed(t *testing.T) {
	withCluster(t, func(t *testing.T, original *cluster) {
		original.users = lastingUsers{}
		a := original.start("a")
		for _, name := range []string{"edited", "resumed"} {
			a.put(name, source())
			must.OK(t, a.Pause(t.Context(), name))
			must.OK(t, a.Resume(t.Context(), name))
		}
		c := &cluster{
			Broker: moldautest.Start(t, moldautest.WithVirtualNetwork()), t: t, users: original.users,
			running: map[*attempt]bool{}, starts: map[api.TaskID]int{},
		}
		b := c.start("b")
		original.copyConfigsTo(c)
		for range 2 {
			b.awaitStates("edited", "STOPPED")
			b.awaitStates("resumed", "STOPPED")
			must.OK(t, b.stop())
			b = c.start("b")
		}
		explanation, err := b.Explain(t.Context(), "resumed")
		must.OK(t, err)
		if f := explanation.Findings[0]; !f.IsProblem || !strings.Contains(f.Message, "from another cluster") {
			t.Errorf("got the finding %+v", f)
		}
		if starts := c.startsOf("resumed"); starts > 0 {
			t.Errorf("the copy has been started %d times", starts)
		}

		b.put("edited", source("url=test"))
		must.OK(t, b.Resume(t.Context(), "resumed"))
		for range 2 {
			b.awaitStates("resumed", "RUNNING RUNNING")
			b.awaitStates("edited", "STOPPED")
			must.OK(t, b.stop())
			b = c.start("b")
		}
		if starts := c.startsOf("edited"); starts > 0 {
			t.Errorf("the edited copy has been started %d times", starts)
		}
	})
}

func TestCopiedStateIsShownAsTheReasonOfAStop(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("own", source())
		must.OK(t, c.Client().ProduceSync(t.Context(), &kgo.Record{
			Topic: "configs", Key: []byte("target-state-own"), Value: []byte(`{"state":"PAUSED"}`),
			Headers: []kgo.RecordHeader{{Key: "moldau.cluster.id", Value: []byte("other")}},
		}).FirstErr())
		a.awaitStates("own", "STOPPED")
		explanation, err := a.Explain(t.Context(), "own")
		must.OK(t, err)
		if f := explanation.Findings[0]; !f.IsProblem || !strings.Contains(f.Message, "in which it was PAUSED") {
			t.Errorf("got the finding %+v", f)
		}
		must.OK(t, a.Resume(t.Context(), "own"))
		a.awaitStates("own", "RUNNING RUNNING")
	})
}

func TestWorkerStartsAgainIfItsClusterHasAnotherID(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("own", source())
		a.awaitStates("own", "RUNNING RUNNING")
		h := a.herder.Load()
		h.update(func() { h.configs.origin, h.member.mustRejoin = client.Origin{}, true })
		c.eventually("a has a new herder", func() bool { return a.herder.Load() != h })
	})
}

func TestOnlyOneOfTheConcurrentPatchesOfAVersionSucceeds(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		nodes := []*node{c.start("a"), c.start("b")}
		nodes[0].put("c", source())
		read, err := nodes[0].Connector(t.Context(), "c")
		must.OK(t, err)
		var requests sync.WaitGroup
		for i := range 4 {
			requests.Go(func() {
				patch := api.Patch{fmt.Sprint("label.", i): new("v")}
				if _, err := nodes[i%2].Patch(t.Context(), "c", read.Version, patch, alice); err != nil {
					wantError(t, err, http.StatusPreconditionFailed, "has changed")
				}
			})
		}
		requests.Wait()
		stored, err := nodes[0].Connector(t.Context(), "c")
		must.OK(t, err)
		if len(stored.Config) != len(read.Config)+1 {
			t.Errorf("the configuration is %v, want exactly one label", stored.Config)
		}
	})
}
