//go:build e2e && linux

package kubernetes

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

const (
	chart = "../../../deploy/helm/moldau"
	// waitLimit limits every wait. It is generous, because three Kubernetes nodes share the CPUs of one machine.
	waitLimit = 6 * time.Minute
	// volumesPerNode is the number of local volumes that each release gets on each Kubernetes node.
	volumesPerNode = 4
)

var kubernetesNodes = []string{"node1", "node2", "node3"}

func TestMain(m *testing.M) {
	if os.Getenv("KUBERNETES_DIR") == "" {
		fmt.Fprintln(os.Stderr, "These tests must run inside cluster.sh. Run make kubernetes.")
		os.Exit(2)
	}
	os.Exit(m.Run())
}

// release is an installation of the chart under the name "moldau", in a namespace of its own.
type release struct {
	namespace string
}

// newRelease creates a namespace and the volumes for a release. It does not install the chart.
func newRelease(t *testing.T, namespace string) release {
	r := release{namespace}
	r.kubectl(t, "create", "namespace", namespace)
	// The namespace rejects pods that do not meet the strictest of Kubernetes' security standards.
	r.kubectl(t, "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	objects := []string{fmt.Sprintf(storageClass, namespace)}
	for _, node := range kubernetesNodes {
		for i := range volumesPerNode {
			name := fmt.Sprintf("%s-%s-%d", namespace, node, i)
			directory := filepath.Join(os.Getenv("KUBERNETES_DIR"), "state", node, "lib", name)
			if err := os.MkdirAll(filepath.Join(directory, "lost+found"), 0o700); err != nil {
				t.Fatal(err)
			}
			objects = append(objects, fmt.Sprintf(localVolume, name, namespace, node))
		}
	}
	r.apply(t, strings.Join(objects, "---"))
	t.Cleanup(func() {
		if t.Failed() {
			r.saveDiagnostics(t)
		}
		r.kubectl(t, "delete", "namespace", namespace, "--wait=false")
		r.kubectl(t, "delete", "storageclass", namespace)
	})
	return r
}

const storageClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: %s, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
`

const localVolume = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s}
spec:
  storageClassName: %[2]s
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/lib/%[1]s}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[3]s]}]}]
`

// saveDiagnostics logs the state of the pods, and copies the logs of all containers next to those of Kubernetes.
func (r release) saveDiagnostics(t *testing.T) {
	out, _ := r.try("kubectl", "get", "pods,jobs", "-o", "wide")
	t.Log(out)
	logs := filepath.Join(os.Getenv("KUBERNETES_DIR"), "logs", r.namespace)
	for _, node := range kubernetesNodes {
		// A pod may remove its logs during the copy, so an error is expected at times.
		_ = os.CopyFS(logs, os.DirFS(filepath.Join(os.Getenv("KUBERNETES_DIR"), "state", node, "log", "pods")))
	}
	t.Log("The logs of the pods are in", logs)
}

// execute runs a program and returns its standard output. An error includes both outputs.
func execute(stdin, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit+time.Minute)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s %s: %w\n%s%s", program, strings.Join(args, " "), err, &stdout, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

// try runs kubectl or helm in the release's namespace.
func (r release) try(program string, args ...string) (string, error) {
	return execute("", program, slices.Concat([]string{"-n", r.namespace}, args)...)
}

func (r release) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := r.try(program, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (r release) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return r.run(t, "kubectl", args...)
}

func (r release) apply(t *testing.T, objects string) {
	t.Helper()
	if _, err := execute(objects, "kubectl", "-n", r.namespace, "apply", "-f", "-"); err != nil {
		t.Fatal(err)
	}
}

// upgrade changes values of the release. It returns when the hooks have run, and does not wait for the pods.
func (r release) upgrade(t *testing.T, values string) {
	t.Helper()
	r.run(t, "helm", "upgrade", "moldau", chart, "--reuse-values", "--timeout", waitLimit.String(), "--set", values)
}

// awaitPods waits until the release has exactly n nodes, and all of them are up to date and ready.
func (r release) awaitPods(t *testing.T, n int) {
	t.Helper()
	for set := range strings.FieldsSeq(r.kubectl(t, "get", "statefulsets", "-o", "name")) {
		r.kubectl(t, "rollout", "status", set, "--timeout", waitLimit.String())
	}
	eventually(t, func() error {
		const format = `jsonpath={range ` +
			`.items[*]}{.metadata.deletionTimestamp}{.status.containerStatuses[0].ready} {end}`
		out, err := r.try("kubectl", "get", "pods", "-l", "app.kubernetes.io/component in (broker,controller)",
			"-o", format)
		if err == nil && !slices.Equal(strings.Fields(out), slices.Repeat([]string{"true"}, n)) {
			err = fmt.Errorf("the readiness of the pods is %q, want %d ready pods", out, n)
		}
		return err
	})
}

func (r release) uninstall(t *testing.T) {
	t.Helper()
	r.run(t, "helm", "uninstall", "moldau")
	r.awaitPods(t, 0)
}

// field returns a field of a pod, given as a JSONPath such as .spec.nodeName.
func (r release) field(t *testing.T, pod, path string) string {
	t.Helper()
	return r.kubectl(t, "get", "pod", pod, "-o", "jsonpath={"+path+"}")
}

// host returns the DNS name of a broker.
func (r release) host(id int) string {
	return fmt.Sprintf("moldau-%d.moldau-brokers.%s.svc.cluster.local", id, r.namespace)
}

// awaitLog waits until the log of a pod contains text.
func (r release) awaitLog(t *testing.T, pod, text string) {
	t.Helper()
	eventually(t, func() error {
		out, err := r.try("kubectl", "logs", pod)
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("the log of %s does not contain %q:\n%s", pod, text, out)
		}
		return err
	})
}

// get returns the status and the body of an HTTP response.
func get(client *http.Client, url string) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}

// eventually repeats check until it succeeds. It ends the test with the last error if that takes too long.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return
		}
		if pause.For(ctx, time.Second) != nil {
			t.Fatal(err)
		}
	}
}
