//go:build e2e && linux

package kubernetes

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestOperations takes a release with the default values through its whole life.
func TestOperations(t *testing.T) {
	r := newRelease(t, "default-values")
	w := newWorkload(t, kgo.SeedBrokers(r.host(0), r.host(1), r.host(2)))
	c := cluster{r, w}
	install := func(t *testing.T) {
		r.run(t, "helm", "install", "moldau", chart)
		r.awaitPods(t, 3)
	}

	step(t, "install", func(t *testing.T) {
		install(t)
		r.kubectl(t, "exec", "moldau-0", "--", "moldau", "topics", "create", topic, "-p", strconv.Itoa(partitions))
		c.awaitSteadyState(t, 3)
	})
	w.planned(t, "upgrade", c.upgradeImage)
	w.planned(t, "restart while one broker cannot catch up", c.restartWithLaggingBroker)
	w.planned(t, "scale from 3 to 5", func(t *testing.T) { c.scale(t, 5) })
	w.planned(t, "scale from 5 to 3", func(t *testing.T) { c.scale(t, 3) })
	w.planned(t, "node drain", c.drainNode)
	w.unplanned(t, "node failure", c.failNode)
	w.unplanned(t, "loss of a volume", c.loseVolume)
	w.planned(t, "scale up onto a decommissioned volume", func(t *testing.T) { c.scale(t, 4) })
	step(t, "uninstall", r.uninstall)
	step(t, "install again on the same volumes", func(t *testing.T) {
		r.run(t, "helm", "install", "moldau", chart, "--set", "replicaCount=4")
		c.awaitSteadyState(t, 4)
		w.verify(t)
		r.uninstall(t)
	})
}

// cluster is a release whose brokers are also its controllers, together with its workload.
type cluster struct {
	release
	*workload
}

// awaitSteadyState waits until the cluster consists of n ready and balanced nodes that are all voters.
func (c cluster) awaitSteadyState(t *testing.T, n int) {
	t.Helper()
	c.awaitPods(t, n)
	c.awaitBalance(t, n)
	var ids []string
	for id := range n {
		ids = append(ids, strconv.Itoa(id))
	}
	eventually(t, func() error {
		out, err := c.try("kubectl", "exec", "moldau-0", "--", "moldau", "cluster", "status")
		voters := "voters " + strings.Join(ids, ",") + "\n"
		if err == nil && (!strings.Contains(out, voters) || !strings.Contains(out, "Health      ok")) {
			err = fmt.Errorf("want a healthy cluster with %s%s", voters, out)
		}
		return err
	})
}

func (c cluster) upgradeImage(t *testing.T) {
	const resources = "resources.requests.memory=512Mi,resources.limits.memory=512Mi,resources.limits.cpu=1"
	c.upgrade(t, "image.tag=latest,"+resources)
	c.awaitSteadyState(t, 3)
	_, metrics, err := get(http.DefaultClient, "http://"+c.field(t, "moldau-0", ".status.podIP")+":9080/metrics")
	// The heap may use three quarters of the memory limit, plus the ballast.
	if want := fmt.Sprintf("go_gc_gomemlimit_bytes %g\n", float64(384<<20+32<<20)); !strings.Contains(metrics, want) {
		t.Errorf("the metrics do not contain %q (%v)", want, err)
	}
}

// restartWithLaggingBroker begins a rolling restart in which the first broker cannot replicate after its restart. The
// readiness probe must halt the rolling restart, and the controller must keep a second broker from stopping.
func (c cluster) restartWithLaggingBroker(t *testing.T) {
	onNode := []string{"netns", "exec", c.field(t, "moldau-2", ".spec.nodeName"), "nft", "-f", "-"}
	rules := fmt.Sprintf(`table ip lag { chain forward { type filter hook forward priority 0;
		iifname cni0 ip saddr != %s tcp dport 9094 drop; }; }`, c.field(t, "moldau-2", ".status.podIP"))
	if _, err := execute(rules, "ip", onNode...); err != nil {
		t.Fatal(err)
	}
	second := c.field(t, "moldau-1", ".metadata.uid")
	c.upgrade(t, "podAnnotations.restart=now")
	eventually(t, func() error {
		status, body, err := get(http.DefaultClient, "http://"+c.host(2)+":9080/readyz")
		if err == nil && (status != http.StatusServiceUnavailable || !strings.Contains(body, catchingUp)) {
			err = fmt.Errorf("/readyz of the restarted broker returned %d: %s", status, body)
		}
		return err
	})
	c.awaitOutOfSync(t, 2)
	if got := c.field(t, "moldau-1", ".metadata.uid}{.metadata.deletionTimestamp"); got != second {
		t.Fatal("Kubernetes stopped the second broker before the first had caught up")
	}

	c.kubectl(t, "delete", "pod", "moldau-1", "--wait=false")
	c.awaitLog(t, "moldau-1", waitingToStop)
	c.awaitWrites(t)
	c.awaitOutOfSync(t, 2)

	if _, err := execute("delete table ip lag", "ip", onNode...); err != nil {
		t.Fatal(err)
	}
	c.awaitSteadyState(t, 3)
}

const (
	catchingUp    = "not in sync yet"
	waitingToStop = "Waiting until it is safe to stop"
)

func (c cluster) scale(t *testing.T, n int) {
	before := c.field(t, "moldau-0", ".metadata.uid")
	c.upgrade(t, "replicaCount="+strconv.Itoa(n))
	c.awaitSteadyState(t, n)
	if c.field(t, "moldau-0", ".metadata.uid") != before {
		t.Error("scaling restarted a pod")
	}
}

// drainNode drains one Kubernetes node. The evicted pod cannot run elsewhere, because its volume is local, so the
// disruption budget must block the drain of a second node.
func (c cluster) drainNode(t *testing.T) {
	first, second := c.field(t, "moldau-0", ".spec.nodeName"), c.field(t, "moldau-1", ".spec.nodeName")
	c.kubectl(t, "drain", first, "--timeout", waitLimit.String())
	c.awaitOutOfSync(t, 0)
	_, err := c.try("kubectl", "drain", second, "--timeout", "3s")
	if err == nil || !strings.Contains(err.Error(), "disruption budget") {
		t.Errorf("the drain of a second node returned %v, want a refusal by the disruption budget", err)
	}
	c.awaitWrites(t)
	c.kubectl(t, "uncordon", first, second)
	c.awaitSteadyState(t, 3)
}

func (c cluster) failNode(t *testing.T) {
	number := strings.TrimPrefix(c.field(t, "moldau-1", ".spec.nodeName"), "node")
	// The link goes down first, so that the other nodes learn nothing from the kernel of the failed node.
	for _, command := range [][]string{
		{"ip", "link", "set", "veth" + number, "down"},
		{"./cluster.sh", "kill", number},
	} {
		if _, err := execute("", command[0], command[1:]...); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitOutOfSync(t, 1)
	c.awaitWrites(t)

	_, err := execute("", "ip", "link", "set", "veth"+number, "up")
	// The node runs until cluster.sh removes the cluster.
	node := exec.Command("./cluster.sh", "node", number)
	if err := errors.Join(err, node.Start()); err != nil {
		t.Fatal(err)
	}
	c.awaitSteadyState(t, 3)
}

// loseVolume restarts the first node with an empty volume. That node must join the existing cluster and not form a new
// one.
func (c cluster) loseVolume(t *testing.T) {
	volume := []string{"get", "pvc", "data-moldau-0", "-o", "jsonpath={.spec.volumeName}"}
	before := c.kubectl(t, volume...)
	c.kubectl(t, "delete", "pvc", "data-moldau-0", "--wait=false")
	c.kubectl(t, "delete", "pod", "moldau-0", "--grace-period", "1")
	c.awaitSteadyState(t, 3)
	if c.kubectl(t, volume...) == before {
		t.Error("the pod still has its old volume")
	}
}
