//go:build e2e

package streams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/test/harness/moldau"
)

const (
	partitions   = 2
	pollInterval = 100 * time.Millisecond
)

// deployment is one application on a broker, with its processes, its input and its committed output. Only the test's
// goroutine calls its methods, except for topic.
type deployment struct {
	broker
	t      *testing.T
	id     string
	client *kgo.Client
	// running holds the processes that must not exit, with their names.
	running map[*moldau.Process]string
	began   time.Time

	mu sync.Mutex
	// records holds the input that has been sent and the output that has been read, by the short name of the topic.
	records map[string][]*kgo.Record
	failure error
}

// topicName returns the full name of an input or output topic. The ID comes last, because a topic that starts with it
// looks like an internal topic.
func topicName(id, short string) string { return short + "." + id }

// newDeployment creates the topics, and reads the outputs until the test ends.
func newDeployment(t *testing.T, b broker, id string, inputs, outputs []string) *deployment {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(pollInterval), kgo.FetchMaxWait(pollInterval), kgo.UnknownTopicRetries(-1))
	must.OK(t, err)
	t.Cleanup(client.Close)
	d := &deployment{
		broker: b, t: t, id: id, client: client, began: time.Now(),
		running: map[*moldau.Process]string{}, records: map[string][]*kgo.Record{},
	}
	for _, short := range slices.Concat(inputs, outputs) {
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), partitions, 1, nil, topicName(id, short))
		must.OK(t, err)
	}
	for _, short := range outputs {
		client.AddConsumeTopics(topicName(id, short))
	}
	d.repeat(func(ctx context.Context) ([]*kgo.Record, error) {
		fetches := client.PollFetches(ctx)
		return fetches.Records(), fetches.Err()
	})
	return d
}

// load writes the records that next returns, about 50 times a second, until the test ends or stop is called.
func (d *deployment) load(next func() []*kgo.Record) (stop func()) {
	return d.repeat(func(context.Context) ([]*kgo.Record, error) {
		// Stopping must not interrupt a write, because the test could not tell whether the broker has the records.
		ctx, records := d.t.Context(), next()
		return records, cmp.Or(d.client.ProduceSync(ctx, records...).FirstErr(), pause.For(ctx, 20*time.Millisecond))
	})
}

// repeat calls step in a goroutine and keeps its records, until the test ends or stop is called.
func (d *deployment) repeat(step func(context.Context) ([]*kgo.Record, error)) (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			records, err := step(ctx)
			d.mu.Lock()
			d.failure = cmp.Or(d.failure, err)
			for _, r := range records {
				short, _, _ := strings.Cut(r.Topic, ".")
				d.records[short] = append(d.records[short], r)
			}
			d.mu.Unlock()
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	d.t.Cleanup(stop)
	return stop
}

// topic returns the records of an input or output topic so far. Those of one key are in order.
func (d *deployment) topic(short string) []*kgo.Record {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.records[short]
}

func (d *deployment) start(name string, cmd *exec.Cmd) *moldau.Process {
	p, err := moldau.Run(cmd, nil)
	must.OK(d.t, err)
	d.running[p] = name
	d.t.Cleanup(func() {
		p.Kill()
		logIfFailed(d.t, name, p.Output())
	})
	return p
}

func (d *deployment) stop(p *moldau.Process) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), waitTimeout)
	defer cancel()
	must.OK(d.t, p.Stop(ctx))
	delete(d.running, p)
}

func (d *deployment) kill(p *moldau.Process) {
	p.Kill()
	delete(d.running, p)
}

// await polls until condition returns nil. It fails at once if a process exits by itself.
func (d *deployment) await(what string, condition func() error) {
	d.t.Helper()
	must.Within(d.t, waitTimeout, what, func() error {
		err := condition()
		if err == nil {
			return nil
		}
		d.mu.Lock()
		failure := d.failure
		d.mu.Unlock()
		must.OK(d.t, failure)
		for p, name := range d.running {
			select {
			case <-p.Exited():
				d.t.Fatalf("wait until %s: %s has exited with code %d", what, name, p.ExitCode())
			default:
			}
		}
		return err
	})
	d.t.Logf("%4.1f s: %s", time.Since(d.began).Seconds(), what)
}

// awaitProgress waits until every partition of the outputs has a result of an input record that is not yet written.
// It relies on results having the timestamp of their input.
func (d *deployment) awaitProgress(what, input string, outputs ...string) {
	d.t.Helper()
	var latest time.Time
	if sent := d.topic(input); len(sent) > 0 {
		latest = sent[len(sent)-1].Timestamp
	}
	d.await(what, func() error {
		for _, output := range outputs {
			for partition := range int32(partitions) {
				isNew := func(r *kgo.Record) bool { return r.Partition == partition && r.Timestamp.After(latest) }
				if !slices.ContainsFunc(d.topic(output), isNew) {
					return fmt.Errorf("partition %d of %s has no new result", partition, output)
				}
			}
		}
		return nil
	})
}

// awaitMembers waits until the streams group has count members, each of which satisfies isReady.
func (d *deployment) awaitMembers(what string, count int, isReady func(groupMember) bool) {
	d.t.Helper()
	d.await(what, func() error {
		req := kmsg.NewPtrStreamsGroupDescribeRequest()
		req.Groups = []string{d.id}
		resp, err := req.RequestWith(d.t.Context(), d.client.SeedBrokers()[0])
		if err != nil {
			return err
		}
		group := resp.Groups[0]
		isLate := func(m groupMember) bool { return m.MemberEpoch != group.Epoch || !isReady(m) }
		if group.ErrorCode != 0 || len(group.Members) != count || slices.ContainsFunc(group.Members, isLate) {
			return errors.Join(kerr.ErrorForCode(group.ErrorCode), fmt.Errorf("the members are %+v", group.Members))
		}
		return nil
	})
}

type groupMember = kmsg.StreamsGroupDescribeResponseGroupMember
