//go:build e2e

package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/moldau"
)

const (
	lostTopic = "orders"
	lostGroup = "billing"
)

// withNode starts a node, calls use with clients for it, and stops the node.
func withNode(
	t *testing.T, dirs string, overrides []string, use func(ctx context.Context, cl *kgo.Client, admin *kadm.Client),
) {
	t.Helper()
	p, err := moldau.Launch(moldau.Options{Binary: binary, Dir: dirs, Overrides: overrides})
	if err != nil {
		t.Fatal(err)
	}
	await(t, p)
	cl, err := kgo.NewClient(kgo.SeedBrokers(p.Addr()), kgo.ConsumeTopics(lostTopic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DefaultProduceTopic(lostTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	use(ctx, cl, kadm.NewClient(cl))
	stop(t, p)
}

// writeTestData creates a topic, produces records to it, and commits offsets.
func writeTestData(t *testing.T, dirs string, overrides ...string) {
	t.Helper()
	withNode(t, dirs, overrides, func(ctx context.Context, cl *kgo.Client, admin *kadm.Client) {
		_, err := admin.CreateTopic(ctx, 3, 1, nil, lostTopic)
		for i := range 30 {
			err = errors.Join(err, cl.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(i))).FirstErr())
		}
		offsets := kadm.Offsets{}
		for p := range int32(3) {
			offsets.AddOffset(lostTopic, p, 7, -1)
		}
		if err = errors.Join(err, admin.CommitAllOffsets(ctx, lostGroup, offsets)); err != nil {
			t.Fatal(err)
		}
	})
}

// checkDataIntact checks that the topic has all its records and accepts new ones, and that the group has its committed
// offsets.
func checkDataIntact(t *testing.T, dirs string, overrides ...string) {
	t.Helper()
	withNode(t, dirs, overrides, func(ctx context.Context, cl *kgo.Client, admin *kadm.Client) {
		if err := cl.ProduceSync(ctx, kgo.StringRecord("30")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		seen := map[string]bool{}
		for len(seen) < 31 {
			fetches := cl.PollFetches(ctx)
			if err := fetches.Err0(); err != nil {
				t.Fatalf("%d records: %v", len(seen), err)
			}
			fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true })
		}
		offsets, err := admin.FetchOffsets(ctx, lostGroup)
		for p := range int32(3) {
			if o, ok := offsets.Lookup(lostTopic, p); err != nil || !ok || o.At != 7 {
				t.Errorf("the offset of partition %d is %+v: %v", p, o, err)
			}
		}
	})
}

// startMustFail starts a node that is expected to exit with an error, and returns its output.
func startMustFail(t *testing.T, dirs string, overrides ...string) string {
	t.Helper()
	args := []string{
		"start", "-o", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "-o", "moldau.http.listener=",
		"-o", "log.dirs=" + dirs,
	}
	for _, o := range overrides {
		args = append(args, "-o", o)
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, args...).CombinedOutput()
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Fatalf("got %v, want exit code 1 from a failed start\n%s", err, out)
	}
	return string(out)
}

var adoptCommand = regexp.MustCompile(`moldau format --adopt.*`)

// A node that cannot find its metadata must not bootstrap a new cluster, whatever the cause. Following the hint in its
// error message must restore all data.
func TestStartupErrorHintRestoresDataAfterMetadataLoss(t *testing.T) {
	const metadata = "__cluster_metadata-0"
	for name, c := range map[string]struct {
		overrides []string
		damage    func(a, b string) error
		// dirs is the value of log.dirs after the function damage has run. A, B and NEW are placeholders for directory
		// paths.
		dirs string
		// hint is the config setting that the startup error must suggest. If it is empty, the error must suggest a
		// command.
		hint string
	}{
		"log.dirs is reordered":           {dirs: "B,A", hint: "metadata.log.dir=A"},
		"a new disk is first in log.dirs": {dirs: "NEW,A,B", hint: "metadata.log.dir=A"},
		"metadata.log.dir is lost": {
			dirs:      "A,B",
			overrides: []string{"metadata.log.dir=NEW"},
			damage: func(a, _ string) error {
				return os.RemoveAll(filepath.Join(filepath.Dir(a), "new"))
			},
		},
		metadata + " is lost": {
			dirs:   "A,B",
			damage: func(a, _ string) error { return os.RemoveAll(filepath.Join(a, metadata)) },
		},
		"directories from a ZooKeeper cluster": {dirs: "A,B", damage: func(a, b string) error {
			err := os.RemoveAll(filepath.Join(a, metadata))
			for _, dir := range []string{a, b} {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, "meta.properties"),
					[]byte("version=0\nbroker.id=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\n"), 0o600))
				ids, _ := filepath.Glob(dir + "/*/partition.metadata")
				for _, file := range ids {
					err = errors.Join(err, os.Remove(file))
				}
			}
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			a, b := filepath.Join(root, "a"), filepath.Join(root, "b")
			place := strings.NewReplacer("A", a, "B", b, "NEW", filepath.Join(root, "new")).Replace
			overrides := append([]string{"offsets.topic.num.partitions=5"}, c.overrides...)
			for i := range overrides {
				overrides[i] = place(overrides[i])
			}
			writeTestData(t, a+","+b, overrides...)
			if c.damage != nil {
				if err := c.damage(a, b); err != nil {
					t.Fatal(err)
				}
			}
			message := startMustFail(t, place(c.dirs), overrides...)
			if c.hint != "" {
				if !strings.Contains(message, place(c.hint)) {
					t.Fatalf("the error does not mention %s: %s", place(c.hint), message)
				}
				checkDataIntact(t, place(c.dirs), append(overrides, place(c.hint))...)
				return
			}
			adopt(t, message)
			checkDataIntact(t, place(c.dirs), overrides...)
		})
	}
}

// adopt extracts the suggested "moldau format --adopt" command from a startup error message and runs it. The command
// rebuilds lost metadata from the partition directories.
func adopt(t *testing.T, message string) {
	t.Helper()
	command := adoptCommand.FindString(message)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command+" --yes")
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); command == "" || err != nil {
		t.Fatalf("%q: %v\n%s\n%s", command, err, out, message)
	}
}

// The node has two log directories. The disk with the metadata log and all topics is not mounted, and the other disk
// has never held data. The node must fail to start instead of creating a new cluster. The error message suggests a
// command for the case that the first disk is permanently lost. After that command, the node must start.
func TestStartupFailsIfMetadataDiskIsMissing(t *testing.T) {
	root := t.TempDir()
	a, b := filepath.Join(root, "a"), filepath.Join(root, "b")
	writeTestData(t, a)
	stop(t, start(t, a+","+b))
	if err := os.Rename(a, a+".unmounted"); err != nil {
		t.Fatal(err)
	}
	message := startMustFail(t, a+","+b)
	if err := errors.Join(os.RemoveAll(a), os.Rename(a+".unmounted", a)); err != nil {
		t.Fatal(err)
	}
	checkDataIntact(t, a+","+b)
	if err := os.RemoveAll(a); err != nil {
		t.Fatal(err)
	}
	adopt(t, message)
	stop(t, start(t, a+","+b))
}

// The node starts with an old copy of the metadata log that does not contain the topic, so it renames the partition
// directories with the suffix -stray. It must restore them when it restarts with the newer metadata log.
func TestStrayPartitionsAreRestoredByNewerMetadataLog(t *testing.T) {
	dir := t.TempDir()
	metadata := filepath.Join(dir, "__cluster_metadata-0")
	old := t.TempDir() + "/old"
	newer := t.TempDir() + "/newer"
	stop(t, start(t, dir))
	if err := os.CopyFS(old, os.DirFS(metadata)); err != nil {
		t.Fatal(err)
	}
	writeTestData(t, dir)
	if err := errors.Join(os.Rename(metadata, newer), os.Rename(old, metadata)); err != nil {
		t.Fatal(err)
	}
	p := start(t, dir)
	stop(t, p)
	strays, _ := filepath.Glob(dir + "/orders-*-stray")
	if len(strays) != 3 || !strings.Contains(p.Output(), "logEndOffset=10") {
		t.Fatalf("got the stray directories %v, want 3 and a log line with their end offset\n%s", strays, p.Output())
	}
	if err := errors.Join(os.RemoveAll(metadata), os.Rename(newer, metadata)); err != nil {
		t.Fatal(err)
	}
	checkDataIntact(t, dir)
}
