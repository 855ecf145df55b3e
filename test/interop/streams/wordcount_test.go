//go:build e2e

package streams

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
)

func testWordCountIsExactlyOnce(t *testing.T, b broker) {
	w := newWordCount(t, b)
	w.run(0, "word count")
	for range 3 {
		w.awaitCounts("one instance is counting")
		w.kill(w.processes[0])
		w.run(0, "word count")
	}

	w.run(1, "word count")
	w.awaitSharing()
	w.awaitCounts("two instances are counting")
	w.kill(w.processes[1])
	w.run(1, "word count")
	w.awaitSharing()
	w.awaitCounts("the second instance has recovered")

	w.processes[0].Signal(syscall.SIGSTOP)
	w.awaitMembers("the paused member has expired", 1, func(groupMember) bool { return true })
	w.awaitCounts("the standbys have taken over")
	w.processes[0].Signal(syscall.SIGCONT)
	w.awaitSharing()
	w.awaitCounts("the paused instance has joined again")

	w.upgrade()
	w.awaitSharing()
	w.stopLoad()
	w.checkResults()
}

// wordCount runs two instances of the word count, while its input keeps arriving.
type wordCount struct {
	*deployment
	programs  [2]program
	processes [2]*moldau.Process
	stopLoad  func()
}

func newWordCount(t *testing.T, b broker) *wordCount {
	d := newDeployment(t, b, "word-count", []string{"lines"}, []string{"word-counts", "initial-counts"})
	w := &wordCount{deployment: d}
	addresses := testport.Addresses(t, len(w.programs))
	for i := range w.programs {
		w.programs[i] = program{StateDir: t.TempDir(), StandbyReplicas: 1, HTTP: addresses[i]}
	}
	random := rand.New(rand.NewPCG(1, 1))
	word := func() string { return fmt.Sprintf("%c%d", 'a'+random.IntN(10), random.IntN(5)) }
	w.stopLoad = d.load(func() (lines []*kgo.Record) {
		for range 5 {
			line := word() + " " + word() + " " + word()
			lines = append(lines, &kgo.Record{Topic: topicName(d.id, "lines"), Key: []byte(line), Value: []byte(line)})
		}
		return lines
	})
	return w
}

func (w *wordCount) run(i int, topology string) {
	w.programs[i].Topology = topology
	w.processes[i] = w.startProgram(fmt.Sprint("instance ", i), w.programs[i])
}

func (w *wordCount) awaitCounts(what string) {
	w.t.Helper()
	w.awaitProgress(what, "lines", "word-counts")
}

// awaitSharing waits until each instance runs a task, and keeps a standby for the other one.
func (w *wordCount) awaitSharing() {
	w.t.Helper()
	w.awaitMembers("both instances have active and standby tasks", 2, func(m groupMember) bool {
		hasTasks := func(ids kmsg.TaskIDs) bool { return len(ids.Partitions) > 0 }
		return slices.ContainsFunc(m.Assignment.ActiveTasks, hasTasks) &&
			slices.ContainsFunc(m.Assignment.StandbyTasks, hasTasks)
	})
}

// upgrade replaces both instances with a version that has one more subtopology.
func (w *wordCount) upgrade() {
	w.t.Helper()
	w.stop(w.processes[0])
	if w.isApacheKafka { // It cannot change the topology of a group with members.
		w.stop(w.processes[1])
	}
	w.run(0, "word count with initials")
	w.awaitProgress("the new version is counting", "lines", "word-counts", "initial-counts")
	if !w.isApacheKafka {
		w.stop(w.processes[1])
	}
	w.run(1, "word count with initials")
}

func (w *wordCount) checkResults() {
	w.t.Helper()
	want := results{}
	for _, line := range w.topic("lines") {
		for word := range strings.FieldsSeq(string(line.Value)) {
			want[word]++
		}
	}
	w.await("all counts are exact", func() error { return want.compare(w.counts("word-counts")) })
	w.counts("initial-counts")
	// The state of each word is on one instance, so one of the two queries goes to the other instance.
	for i, p := range w.programs {
		w.await(fmt.Sprint("instance ", i, " returns all counts"), func() (err error) {
			got := results{}
			for word := range want {
				if got[word], err = queryCount(p.HTTP, word); err != nil {
					return err
				}
			}
			return want.compare(got)
		})
	}
}

// counts returns the latest count of each key in a topic. It fails unless each key's counts are 1, 2, 3 and so on.
func (w *wordCount) counts(topic string) results {
	w.t.Helper()
	latest := results{}
	for _, r := range w.topic(topic) {
		key := string(r.Key)
		latest[key]++
		if readInt64(r.Value) != latest[key] {
			w.t.Fatalf("%s has the count %d for %s at offset %d of partition %d, want %d",
				topic, readInt64(r.Value), key, r.Offset, r.Partition, latest[key])
		}
	}
	return latest
}

func queryCount(addr, word string) (int64, error) {
	resp, err := http.Get("http://" + addr + "/" + word)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(body), 10, 64)
}
