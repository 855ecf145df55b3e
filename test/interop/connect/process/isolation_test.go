//go:build e2e

package process

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/connect/api"
)

const secret = "correct-horse-battery"

func TestMisbehavingTasksHarmNoOtherTask(t *testing.T) {
	t.Parallel()
	p := pipeline{dir: t.TempDir()}
	worker := startWorker(t, probeWorker(t), startNode(t, t.TempDir()).Addr(), "moldau.connect.allowed.paths="+p.dir,
		"moldau.connect.task.memory.bytes=100000000", "task.shutdown.graceful.timeout.ms=1000")
	p.create(t, worker.client)
	p.checkFlow(t)
	healthy := tasksOf(t, worker.PID())
	for action, want := range map[string]string{
		"panic": "panic: the password is [hidden]", "allocate": "moldau.connect.task.memory.bytes", "hang": "Hanging",
	} {
		worker.create(t, action, api.Config{"connector.class": "Probe", "action": action, "password": secret})
		worker.awaitText(t, "/connectors/"+action+"/explain", want)
		p.checkFlow(t)
		_, all := worker.do("GET", "/connectors?expand=info&expand=status&expand=explain", nil)
		if strings.Contains(fmt.Sprint(all, worker.Output(), tasksOf(t, worker.PID())), secret) {
			t.Errorf("%s: the secret is in a response, the log or a command line", action)
		}
		worker.expect(t, "DELETE", "/connectors/"+action, nil, http.StatusNoContent, "")
	}
	must.Eventually(t, "the healthy tasks", func() error {
		if now := tasksOf(t, worker.PID()); fmt.Sprint(now) != fmt.Sprint(healthy) {
			return fmt.Errorf("the tasks are %v, want %v", now, healthy)
		}
		return nil
	})
	if err := contains(worker.Output(), "db://user:[hidden]"); err != nil {
		t.Error(err)
	}
}

func TestNodeOutlivesItsTasksButNotTheReverse(t *testing.T) {
	t.Parallel()
	p, data := pipeline{dir: t.TempDir()}, t.TempDir()
	settings := []string{"moldau.connect.allowed.paths=" + p.dir, "moldau.connect.task.heartbeat.timeout.ms=5000"}
	node := startNode(t, data, settings...)
	node.expect(t, "GET", "/connectors", nil, http.StatusOK, "[]")
	if topics, _ := filepath.Glob(filepath.Join(data, "_connect*")); topics != nil {
		t.Errorf("the idle worker has created %v", topics)
	}
	node.expect(
		t,
		"PUT",
		"/connectors/x/config",
		fileSource("/etc/passwd", "x"),
		http.StatusBadRequest,
		"allowed.paths",
	)
	p.create(t, client{url: node.metricsURL + "/connect"})
	p.checkFlow(t)

	for pid := range tasksOf(t, node.PID()) {
		_ = syscall.Kill(pid, syscall.SIGSTOP)
	}
	p.checkFlow(t)
	node.awaitText(t, "/connectors/in/explain", "did not respond")
	checkMetricsAreKnown(t, node.metrics())

	tasks := tasksOf(t, node.PID())
	node.Kill()
	for pid := range tasks {
		must.Eventually(t, "the end of the tasks", func() error {
			// An orphan remains as a zombie if the init process of a container does not wait for it.
			if state, err := exec.Command("ps", "-o", "stat=", "-p", fmt.Sprint(pid)).Output(); err == nil &&
				!strings.Contains(string(state), "Z") {
				return fmt.Errorf("%s has outlived its node", tasks[pid])
			}
			return nil
		})
	}
	node = startNode(t, data, settings...)
	p.checkFlow(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := node.Stop(ctx); err != nil {
		t.Error(err)
	}
}

// checkMetricsAreKnown checks that the alerts use only exported metrics, and that each of these is documented.
func checkMetricsAreKnown(t *testing.T, exported string) {
	t.Helper()
	const root = "../../../../"
	names := regexp.MustCompile(`\b(kafka|moldau)_connect_\w+`)
	alerts := string(must.Get(os.ReadFile(root + "deploy/prometheus/alerts.yml"))(t))
	for _, name := range names.FindAllString(alerts, -1) {
		if !strings.Contains(exported, "# TYPE "+name+" ") {
			t.Errorf("an alert uses %s, which is not exported", name)
		}
	}
	page := string(must.Get(os.ReadFile(root + "docs/operations/connect.md"))(t))
	states := regexp.MustCompile(`connector_[a-z]+_task_count`)
	for _, name := range names.FindAllString(exported, -1) {
		name = states.ReplaceAllString(name, "connector_STATE_task_count")
		if !strings.Contains(page, "`"+name+"`") {
			t.Errorf("%s is not documented", name)
		}
	}
}

func TestTasksOfKilledWorkerMove(t *testing.T) {
	t.Parallel()
	p, brokers := pipeline{dir: t.TempDir()}, startNode(t, t.TempDir()).Addr()
	settings := []string{"moldau.connect.allowed.paths=" + p.dir, "exactly.once.source.support=enabled"}
	victim := startWorker(t, builtinWorker(), brokers, settings...)
	survivor := startWorker(t, builtinWorker(), brokers, settings...)
	p.create(t, victim.client)
	p.checkFlow(t)
	must.Eventually(t, "a task on the victim", func() error {
		return contains(victim.metrics(), "metrics_task_count 1\n")
	})
	victim.Kill()
	killed := time.Now()
	must.Eventually(t, "both tasks on the survivor", func() error {
		if n := strings.Count(survivor.metrics(), `status="running"`); n != 2 {
			return fmt.Errorf("the survivor runs %d tasks", n)
		}
		return nil
	})
	moved := time.Since(killed)
	p.checkFlow(t)
	t.Logf("after kill -9, the tasks ran elsewhere in %v, and records flowed in %v", moved, time.Since(killed))
}

func TestOtherNodesWakeAndTakeTasks(t *testing.T) {
	t.Parallel()
	p, ports := pipeline{dir: t.TempDir()}, testport.Addresses(t, 3)
	shared := []string{"moldau.connect.allowed.paths=" + p.dir, "controller.quorum.bootstrap.servers=" + ports[0]}
	first := startNode(t, t.TempDir(), append(shared, "listeners=PLAINTEXT://"+ports[1]+",CONTROLLER://"+ports[0])...)
	second := startNode(t, t.TempDir(),
		append(shared, "node.id=2", "process.roles=broker", "listeners=PLAINTEXT://"+ports[2])...)
	p.create(t, first.client)
	p.checkFlow(t)
	must.Eventually(t, "the task on the second node", func() error {
		return contains(second.metrics(), `status="running"`)
	})
}
