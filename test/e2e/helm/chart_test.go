//go:build e2e

package helm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/manifest"
)

const chart = "deploy/helm/moldau"

// helm runs helm in the root of the repository.
func helm(t *testing.T, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "helm", args...)
	cmd.Dir = "../../.."
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// objects maps KIND/NAME to a rendered object.
type objects map[string]any

// render renders the chart with the flags in args, which are separated by spaces.
func render(t *testing.T, args string) objects {
	t.Helper()
	return renderRelease(t, "moldau", args)
}

func renderRelease(t *testing.T, release, args string) objects {
	t.Helper()
	out, err := helm(t, strings.Fields("template "+release+" "+chart+" -n kafka "+args)...)
	if err != nil {
		t.Fatalf("helm template %s: %v\n%s", args, err, out)
	}
	all := objects{}
	for decoder := yaml.NewDecoder(strings.NewReader(out)); ; {
		var object map[string]any
		if err := decoder.Decode(&object); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		if object != nil {
			all[at(object, "kind")+"/"+at(object, "metadata name")] = object
		}
	}
}

// at returns the value at a path of keys and indexes, which are separated by spaces.
func at(value any, path string) string {
	for key := range strings.FieldsSeq(path) {
		switch v := value.(type) {
		case objects:
			value = v[key]
		case map[string]any:
			value = v[key]
		case []any:
			i, _ := strconv.Atoi(key)
			value = v[i]
		default:
			value = nil
		}
	}
	return fmt.Sprint(value)
}

const (
	secured   = "-f examples/kubernetes/values.yaml --set-file apply.file=examples/kubernetes/cluster.yaml"
	withStore = " --set store.url=s3://acme/prod,store.secretName=s3,store.cacheMiB=20480,store.restorePoint=latest"
	mirror    = `mirrors[0].name=east,mirrors[0].source.bootstrap\.servers=east:9092`
	pod       = "StatefulSet/moldau spec template "
	container = pod + "spec containers 0 "
)

func TestLint(t *testing.T) {
	for _, args := range []string{"", secured} {
		if out, err := helm(t, strings.Fields("lint --strict "+chart+" "+args)...); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	}
}

func TestRenderedObjects(t *testing.T) {
	for args, fields := range map[string][]struct{ path, want string }{
		"": {
			{"StatefulSet/moldau spec replicas", "3"},
			{"PodDisruptionBudget/moldau spec maxUnavailable", "1"},
			{"Service/moldau-brokers spec ports", "port:9092"},
			{"Service/moldau-brokers spec ports", "port:9093"},
			{"Service/moldau-brokers spec ports", "port:9094"},
			{"ConfigMap/moldau data server.properties", "\nmin.insync.replicas=2\n"},
			{pod + "spec securityContext runAsNonRoot", "true"},
			{container + "securityContext readOnlyRootFilesystem", "true"},
			{container + "image", "moldau:" + version.Number},
			{"StatefulSet/moldau metadata labels helm.sh/chart", "moldau-" + version.Number},
			{"StatefulSet/moldau spec volumeClaimTemplates 0 spec", "storage:20Gi"},
		},
		`--set-json settings={"log.retention.bytes":10000000000,"moldau.audit.file":"a\\b"}`: {
			{"ConfigMap/moldau data server.properties", "\nlog.retention.bytes=10000000000\n"},
			{"ConfigMap/moldau data server.properties", "\nmoldau.audit.file=a\\\\b\n"},
		},
		`--set tls.enabled=true,tls.issuerRef.name=ca,external.type=LoadBalancer --set-json ` +
			`external.host="k{id}.example.com",external.annotations={"dns":"k{id}.example.com"}`: {
			{"Service/moldau-2-external spec type", "LoadBalancer"},
			{"Service/moldau-2-external metadata annotations dns", "k2.example.com"},
			{container + "command 2", "external=k${KAFKA_NODE_ID}.example.com:9092\n"},
			{"Certificate/moldau spec secretName", "moldau-tls"},
			{"Certificate/moldau spec usages", "client auth"},
			{"Certificate/moldau spec dnsNames", "k2.example.com"},
			// Scaling down removes that name, and restarts no node.
			{"ConfigMap/moldau data server.properties", "\nssl.allow.san.changes=true\n"},
			{"Certificate/moldau spec dnsNames", "*.moldau-brokers.kafka.svc.cluster.local"},
		},
		"--set monitoring.enabled=true,monitoring.labels.release=prometheus --set-file " +
			"monitoring.rules=deploy/prometheus/alerts.yml,monitoring.dashboard=deploy/grafana/moldau.json": {
			{"PodMonitor/moldau metadata labels release", "prometheus"},
			{"PodMonitor/moldau spec podMetricsEndpoints 0 port", "http"},
			{"PrometheusRule/moldau spec groups 0 rules 0 alert", "MoldauNodeDown"},
			{"ConfigMap/moldau-dashboard data moldau.json", `"panels"`},
			{"PrometheusRule/moldau spec groups 0 rules 0 labels", "critical"},
		},
		secured + withStore: {
			{"ConfigMap/moldau data server.properties", "\nmoldau.store.cache.bytes=21474836480\n"},
			{"ConfigMap/moldau data server.properties", "\nmoldau.backup.interval.ms=3600000\n"},
			{"ConfigMap/moldau data server.properties", "\nmoldau.restore.point=latest\n"},
			{"ConfigMap/moldau-controller data server.properties", "\nmoldau.store.url=s3://acme/prod\n"},
			{container + "envFrom 0 secretRef name", "s3"},
			{"StatefulSet/moldau-controller spec template spec containers 0 envFrom", "<nil>"},
		},
		"--set serviceAccount.create=true,serviceAccount.annotations.role=kafka,serviceAccount.labels.team=data": {
			{"ServiceAccount/moldau metadata annotations role", "kafka"},
			{"ServiceAccount/moldau metadata labels team", "data"},
			{pod + "spec serviceAccountName", "moldau"},
		},
		// A Job that remains after a timeout must not start a canceled decommission again.
		"--is-upgrade": {
			{"Job/moldau-decommission spec backoffLimit", "0"},
		},
		// Helm removes a key that a values file leaves empty.
		secured + " --set tls.issuerRef.name=ca,settings=null,podLabels=null,podAnnotations=null," +
			"sasl.superUsers=null,console.hosts=null": {
			{"ConfigMap/moldau data server.properties", "\nsuper.users=User:CN=moldau\n"},
		},
		`--is-upgrade --set enabled=true --set-json podLabels={"app.kubernetes.io/component":"broker"}`: {
			{"Job/moldau-decommission spec template metadata labels app.kubernetes.io/component", "decommission"},
		},
		"--set tls.enabled=true,tls.issuerRef.name=ca,external.type=NodePort,external.host=192.0.2.1": {
			{"Certificate/moldau spec ipAddresses", "[192.0.2.1]"},
		},
		secured + " --set tls.subject=O=Müller": {
			{"ConfigMap/moldau data server.properties", "\nsuper.users=User:O=M\\u00fcller\n"},
		},
		"--set antiAffinity=required": {
			{pod + "spec affinity podAntiAffinity requiredDuringSchedulingIgnoredDuringExecution 0", "hostname"},
		},
	} {
		all := render(t, args)
		for _, f := range fields {
			if got := at(all, f.path); !strings.Contains(got, f.want) {
				t.Errorf("with %q, %s is %.300q, want it to contain %q", args, f.path, got, f.want)
			}
		}
	}
}

// A change of the pod template restarts all pods.
func TestOnlySettingsChangeThePodTemplate(t *testing.T) {
	const external = " --set external.type=NodePort"
	base := at(render(t, secured+external), pod)
	if at(render(t, secured+external+" --set replicaCount=5,controllers.replicaCount=5"), pod) != base {
		t.Error("scaling changes the pod template")
	}
	if at(render(t, secured+external+" --set "+mirror), pod) != base {
		t.Error("a new mirror changes the pod template")
	}
	if at(render(t, secured+external+" --set settings.a=b"), pod) == base {
		t.Error("a new setting does not change the pod template")
	}
}

func TestApplyJobGetsMirrorsAndTheirSecrets(t *testing.T) {
	const job = "Job/moldau-apply spec template spec "
	for _, args := range []string{"", secured} {
		all := render(t, args+" --is-upgrade -f test/e2e/helm/testdata/mirrors.yaml")
		text := at(all, "ConfigMap/"+at(all, job+"volumes 1 configMap name")+" data cluster.yaml")
		m, err := manifest.Parse([]manifest.File{{Text: []byte(text)}},
			manifest.Environment{Getenv: os.Getenv, ReadFile: os.ReadFile})
		if err != nil || len(m.Mirrors) != 3 || (m.Topics != nil) != (args == secured) {
			t.Fatalf("with %q, got %+v and the error %v for:\n%s", args, m, err, text)
		}
		if got := m.Mirrors[0].Throttle; got != 50_000_000 {
			t.Errorf("the throttle is %d", got)
		}
		for i, secret := range []string{"east-login", "west-login"} {
			want := fmt.Sprintf("name:%s valueFrom:map[secretKeyRef:map[key:jaas name:%s]]",
				m.Mirrors[i].SecretEnv["sasl.jaas.config"].Text, secret)
			if env := at(all, job+"containers 0 env"); !strings.Contains(env, want) {
				t.Errorf("the Job has the variables %s, want %s", env, want)
			}
		}
	}
}

func TestNodesAcceptTheirSettings(t *testing.T) {
	for _, args := range []string{
		"", "--set replicaCount=1", secured, secured + " --set external.type=NodePort", withStore, secured + withStore,
	} {
		all := render(t, args)
		for _, name := range []string{"ConfigMap/moldau", "ConfigMap/moldau-controller"} {
			if all[name] == nil {
				continue
			}
			_, warnings, err := config.Load(config.Sources{
				File:      "server.properties",
				ReadFile:  func(string) ([]byte, error) { return []byte(at(all, name+" data server.properties")), nil },
				Overrides: []string{"node.id=0"},
				Hostname:  func() string { return "moldau-0" },
			})
			// The start script sets advertised.listeners.
			warnings = slices.DeleteFunc(warnings, func(w config.Warning) bool {
				return strings.Contains(string(w), "advertised.listeners is not set")
			})
			if err != nil || len(warnings) > 0 {
				t.Errorf("with %q, %s causes the error %v and the warnings %q", args, name, err, warnings)
			}
		}
	}
}

func TestInvalidValuesAreRejected(t *testing.T) {
	for values, want := range map[string]string{
		"replicas=5":                 "replicas",
		"replicaCount=0":             "replicaCount",
		"controllers.replicaCount=2": "controllers",
		"storage.size=20":            "size",
		"external.type=Ingress":      "external",
		"external.type=LoadBalancer": "set external.host",
		"store.restorePoint=latest":  "need store.url",
		"serviceAccount.labels.a=b":  "need serviceAccount.create",
		"sasl.enabled=true":          "needs tls.enabled",
		`settings.node\.id=1`:        "the chart manages it",

		`tls.enabled=true,sasl.enabled=true,settings.super\.users=User:a`: "sasl.superUsers",
		"external.type=NodePort,external.sourceRanges={192.0.2.0/24}":     "only for a LoadBalancer",

		"mirrors[0].name=east,mirrors[0].source.a=b":       "bootstrap.servers",
		mirror + ",mirrors[0].topic=a":                     "topic",
		mirror + `,mirrors[0].source.sasl\.jaas\.config=a`: "to sourceSecret",
	} {
		out, err := helm(t, "template", "moldau", chart, "--set", values)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("--set %s: got %v and %.300q, want an error that contains %q", values, err, out, want)
		}
	}
}

func TestDecommissionJob(t *testing.T) {
	const (
		separate = "--set controllers.replicaCount=3"
		five     = "--set replicaCount=5"
		absent   = "absent"
	)
	for _, c := range []struct {
		name, installed, wanted string
		down                    bool
		// output is the end of the Job's output.
		output string
		fails  bool
	}{
		{"first sync of Argo CD", absent, "", true, "does not exist yet.", false},
		{"scale down", five, "", false, "--keep 0-2 --yes", false},
		{"cancel a scale-down", five, five, false, "--keep 0-4 --yes", false},
		{"separate controllers", separate, separate, false, "--keep 0-2,1000-1002 --yes", false},
		{"repair", "", "--set image.tag=good", true, "may repair the cluster.", false},
		{"scale down during an outage", five, "", true, "repair it first.", true},
		{"turn on TLS", "", "--set tls.enabled=true", true, "repair it first.", true},
		{"remove all controllers", separate, "", false, "restore its previous value", true},
		{"add the first controllers", "", separate, false, "restore its previous value", true},
	} {
		dir := t.TempDir()
		for command, script := range map[string]string{"moldau": fmt.Sprint(`echo "$*"; `, !c.down), "sleep": ""} {
			if err := os.WriteFile(filepath.Join(dir, command), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		job := render(t, "--is-upgrade "+c.wanted)["Job/moldau-decommission"]
		const first = "spec template spec containers 0 "
		cmd := exec.CommandContext(t.Context(), "bash", "-euc", at(job, first+"command 2"))
		cmd.Env = []string{"PATH=" + dir, "MOLDAU_CONFIG=" + os.DevNull, "CLIENT_PROPERTIES="}
		if c.installed != absent {
			const source = first + "env 2 valueFrom configMapKeyRef "
			path := "ConfigMap/" + at(job, source+"name") + " data " + at(job, source+"key")
			cmd.Env = append(cmd.Env, at(job, first+"env 2 name")+"="+at(render(t, c.installed), path))
		}
		out, err := cmd.CombinedOutput()
		if (err != nil) != c.fails || !strings.HasSuffix(string(out), c.output+"\n") {
			t.Errorf("%s: got %v and the output %q, want %q (failure: %t)", c.name, err, out, c.output, c.fails)
		}
	}
}

func TestNamesAreValidAndUnique(t *testing.T) {
	valid := regexp.MustCompile(`^[A-Za-z]+/[a-z]([a-z0-9-]{0,61}[a-z0-9])?$`)
	long := strings.Repeat("a", 52)
	owners := map[string]string{}
	for _, release := range []string{"shop", "1st", "shop.eu", long + "1", long + "2"} {
		for name := range renderRelease(t, release, secured+" --set external.type=NodePort") {
			if !valid.MatchString(name) {
				t.Errorf("the release %s has the invalid name %s", release, name)
			}
			if owner, ok := owners[name]; ok {
				t.Errorf("the releases %s and %s both have %s", owner, release, name)
			}
			owners[name] = release
		}
	}
}
