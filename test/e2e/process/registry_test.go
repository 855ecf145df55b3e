//go:build e2e

package process

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

var registryFaults = flag.Int("registry-faults", 2, "how often the leader of _schemas fails; each third time it is paused, else killed")

// registrars are eight clients that register schemas at any registry, and the judge of what they are told.
type registrars struct {
	*operator
	running sync.WaitGroup
	stop    context.CancelFunc

	mu sync.Mutex // Guards the fields below.
	// schemas and ids are each other's inverse, and versions has the id of each "subject/versions/n".
	schemas       map[int]string
	ids, versions map[string]int
	acknowledged  int
}

type registered struct {
	Subject, Schema string
	Version, ID     int
}

// ask returns the status, or 0 if no answer came.
func (r *registrars) ask(ctx context.Context, address, method, path, body string, answer any) int {
	req, _ := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(body))
	req.Header.Set("Confluent-Accept-Unknown-Properties", "true")
	resp, err := (&http.Client{Timeout: 5 * time.Second}).Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	if json.NewDecoder(resp.Body).Decode(answer) != nil {
		return 0
	}
	return resp.StatusCode
}

func startRegistrars(o *operator) *registrars {
	ctx, stop := context.WithCancel(o.ctx)
	r := &registrars{operator: o, stop: stop, schemas: map[int]string{}, ids: map[string]int{}, versions: map[string]int{}}
	o.t.Cleanup(func() {
		stop()
		r.running.Wait()
	})
	for client := range 8 {
		r.running.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				// Clients meet on subjects, and two of them on each schema.
				r.register(ctx, fmt.Sprint("no+topic", n/4, "-", client%3), fmt.Sprintf(`{"type":"int","n":%d}`, 4*n+client/2))
				time.Sleep(20 * time.Millisecond) // Bounds the load.
			}
		})
	}
	return r
}

func (r *registrars) register(ctx context.Context, subject, schema string) {
	var told registered
	if status := r.ask(ctx, r.addresses[rand.N(len(r.addresses))], "POST", "/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema":%q}`, schema), &told); status != http.StatusOK {
		if status/100 == 4 {
			r.t.Errorf("%s under %s is refused with %d", schema, subject, status)
		}
		return
	}
	for _, address := range r.addresses {
		var found registered
		if status := r.ask(ctx, address, "GET", fmt.Sprint("/schemas/ids/", told.ID), "", &found); status != 0 && status < 500 && found.Schema != schema {
			r.t.Errorf("id %d was acknowledged for %s, and then %s answers %d %s", told.ID, schema, address, status, found.Schema)
		}
	}
	r.note(registered{subject, schema, told.Version, told.ID})
}

func (v registered) path() string { return fmt.Sprint(v.Subject, "/versions/", v.Version) }

// note fails the test if a version contradicts any that was seen before.
func (r *registrars) note(v registered) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if schema, id, other := r.schemas[v.ID], r.ids[v.Schema], r.versions[v.path()]; schema != "" && schema != v.Schema || id != 0 && id != v.ID || other != 0 && other != v.ID {
		r.t.Errorf("%+v: before, the id had the schema %s, the schema the id %d, and the version the id %d", v, schema, id, other)
	}
	r.schemas[v.ID], r.ids[v.Schema], r.versions[v.path()] = v.Schema, v.ID, v.ID
	r.acknowledged++
}

func (o *operator) awaitThat(what string, holds func() bool) {
	o.t.Helper()
	for !holds() {
		if time.Sleep(20 * time.Millisecond); o.ctx.Err() != nil {
			o.t.Fatal("waited in vain for", what)
		}
	}
}

// awaitMore waits until that many further ids have been acknowledged.
func (r *registrars) awaitMore(n int) {
	r.t.Helper()
	count := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.ids)
	}
	n += count()
	r.awaitThat("new ids", func() bool { return count() >= n })
}

// judge ends the load. Each registry must have every version, and none in conflict: also of those
// that nobody was told of.
func (r *registrars) judge() {
	r.stop()
	r.running.Wait()
	r.t.Logf("%d registrations were acknowledged, with %d ids", r.acknowledged, len(r.ids))
	for _, address := range r.addresses {
		r.awaitThat("all versions at "+address, func() bool {
			listed := map[string]bool{}
			for offset := 0; ; offset += 1000 {
				var page []registered
				if r.ask(r.ctx, address, "GET", fmt.Sprint("/schemas?offset=", offset), "", &page); len(page) == 0 {
					return len(listed) == len(r.versions)
				}
				for _, v := range page {
					r.note(v)
					listed[v.path()] = true
				}
			}
		})
	}
}

func TestRegistryKeepsItsIDsWhileLeadersFail(t *testing.T) {
	o := newOperator(t, 3*clusterSize)
	c := &cluster{t: t, addresses: o.addresses[clusterSize:], nodes: make([]*moldau.Process, clusterSize)}
	o.addresses = o.addresses[:clusterSize]
	launch := func(i int) {
		c.overrides = []string{"moldau.registry.listener=" + o.addresses[i]}
		c.launch(i)
		t.Cleanup(c.nodes[i].Kill)
	}
	for i := range clusterSize {
		c.dirs = append(c.dirs, t.TempDir())
		launch(i)
	}
	client := c.client()
	// The topic gets as many replicas as its creator knows brokers.
	for _, seed := range client.SeedBrokers() {
		o.awaitThat("all brokers", func() bool {
			resp, err := new(kmsg.MetadataRequest).RequestWith(o.ctx, seed)
			return err == nil && len(resp.Brokers) == clusterSize
		})
	}
	r := startRegistrars(o)
	for fault := 1; fault <= *registryFaults; fault++ {
		r.awaitMore(20)
		var leader int
		r.awaitThat("three replicas in sync", func() bool {
			resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(kafka.SchemasTopic)}}}).RequestWith(o.ctx, client)
			if err != nil || len(resp.Topics[0].Partitions) == 0 {
				return false
			}
			p := resp.Topics[0].Partitions[0]
			leader = int(p.Leader) - 1
			return leader >= 0 && len(p.ISR) == clusterSize
		})
		if fault%3 == 0 {
			c.nodes[leader].Signal(syscall.SIGSTOP)
			r.awaitMore(9) // More than were on their way.
			c.nodes[leader].Signal(syscall.SIGCONT)
			continue
		}
		c.nodes[leader].Kill()
		r.awaitMore(20)
		launch(leader)
	}
	r.awaitMore(20)
	r.judge()
}

func TestRegistriesShareATopicOfApacheKafka(t *testing.T) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Skip(err)
	}
	o := &operator{t: t}
	o.must(err)
	node, err := install.NewNode(apachekafka.Options{LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir()})
	o.must(err)
	o.must(node.Format(t.Context(), "4L6g3nShT-eMCtK--X86sw", ""))
	running, err := node.Start(t.Context())
	o.must(err)
	t.Cleanup(func() { running.Kill() })
	o = newOperator(t, 2) // Its time begins now.
	for _, address := range o.addresses {
		p, err := moldau.Run(exec.Command(binary, "registry", "-b", node.Addr(), "--listen", address), t.Output())
		o.must(err)
		t.Cleanup(p.Kill)
	}
	r := startRegistrars(o)
	r.awaitMore(100)
	r.judge()
}
