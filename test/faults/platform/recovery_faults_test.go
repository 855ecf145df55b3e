//go:build e2e

package platform

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
)

// runningFault is a fault that lasts while the test goes on. The functions that wait end it when its time has come.
type runningFault struct {
	until time.Time
	end   func()
}

// recoveryFault begins a fault in a cluster, and returns the function that ends it.
type recoveryFault struct {
	name  string
	begin func(*recovery, *site) (end func())
	// longest is the longest duration. The shortest is half of it.
	longest time.Duration
}

var (
	staleLeader = recoveryFault{"stale-leader", (*recovery).isolateNode, 24 * time.Second}
	linkOutage  = recoveryFault{"link-outage", (*recovery).interruptLink, 6 * time.Second}
	slowLink    = recoveryFault{"slow-link", (*recovery).delayLink, 6 * time.Second}

	recoveryFaults = []recoveryFault{
		staleLeader, linkOutage, slowLink,
		{"kill-node", (*recovery).killNode, 6 * time.Second},
		{"freeze-node", (*recovery).freezeNode, 7 * time.Second},
		{"store-outage", func(r *recovery, _ *site) func() { return r.store.Interrupt() }, 7 * time.Second},
		{"slow-store", (*recovery).degradeStore, 12 * time.Second},
	}
)

func (r *recovery) beginFault(f recoveryFault, s *site) {
	r.endFault()
	duration := f.longest/2 + time.Duration(r.random.Int64N(int64(f.longest/2)))
	r.logf("%s in %s for %.1f s", f.name, s.name, duration.Seconds())
	r.fault = &runningFault{time.Now().Add(duration), f.begin(r, s)}
}

func (r *recovery) beginRandomFault(sites ...*site) {
	r.beginFault(pick(r.platform, recoveryFaults...), pick(r.platform, sites...))
}

// endFault ends the current fault at once, if there is one.
func (r *recovery) endFault() {
	if f := r.fault; f != nil {
		r.fault = nil
		f.end()
	}
}

func (r *recovery) killNode(s *site) func() {
	n := pick(r.platform, s.nodes...)
	n.kill()
	return func() { s.launchNode(n, "start") }
}

func (r *recovery) freezeNode(s *site) func() {
	frozen := pick(r.platform, s.nodes...).process
	frozen.Signal(syscall.SIGSTOP)
	return func() { frozen.Signal(syscall.SIGCONT) }
}

// isolateNode cuts a node off from the controllers. It goes on acting as the leader of its partitions, and clients and
// mirrors still reach it.
func (r *recovery) isolateNode(s *site) func() {
	ctx, cancel := context.WithCancel(r.ctx)
	certificate := fmt.Sprint("kafka", pick(r.platform, s.nodes...).id)
	for _, n := range s.nodes {
		n.controllerProxy.HoldAt(ctx, certificate)
		n.controllerProxy.Cut()
	}
	return cancel
}

// interruptLink keeps mirrors from reaching some or all nodes of a cluster. The applications use another listener.
func (r *recovery) interruptLink(s *site) func() {
	var resumes []func()
	for _, n := range s.nodes[r.random.IntN(len(s.nodes)):] {
		resumes = append(resumes, n.clientsProxy.Interrupt())
	}
	return func() { runHooks(resumes) }
}

func (r *recovery) delayLink(s *site) func() {
	setDelays := func(longest time.Duration) {
		for _, n := range s.nodes {
			n.clientsProxy.SetDelay(time.Duration(r.random.Float64() * float64(longest)))
		}
	}
	setDelays(500 * time.Millisecond)
	return func() { setDelays(0) }
}

// degradeStore delays each request to MinIO by at least 200 ms, and loses some responses. A directory is not affected.
func (r *recovery) degradeStore(*site) func() {
	proxy, ok := r.store.bucket.(s3Bucket)
	if !ok {
		return func() {}
	}
	proxy.SetDelay(pick(r.platform, 100*time.Millisecond, 300*time.Millisecond))
	return r.runAll(func(ctx context.Context) {
		defer proxy.SetDelay(0)
		for pause.For(ctx, time.Second) == nil {
			proxy.LoseNextResponse()
		}
	})
}

// disturb checks the statements about the mirror during a fault or a change of settings.
func (r *recovery) disturb() {
	switch r.random.IntN(6) {
	case 0:
		r.eraseUnobserved()
	case 1:
		r.expireOldRecords()
	default:
		r.beginRandomFault(r.active, r.active, r.standby)
		r.watch(0)
	}
	r.awaitProtection()
}

// eraseUnobserved lets compaction remove tombstones while the standby is down, and then restores the setting.
func (r *recovery) eraseUnobserved() {
	topic := pick(r.platform, compactedTopic, tieredCompactedTopic)
	r.logf("%s is down while the source removes the tombstones of %s", r.standby.name, topic)
	r.mayDiffer = true
	r.standby.kill()
	r.active.command("topics alter %s -c delete.retention.ms=100", topic)
	r.hold(8*time.Second, 12*time.Second)
	r.active.command("topics alter %s -c delete.retention.ms=86400000", topic)
	r.standby.launch("start")
	r.standby.awaitReady()
}

// expireOldRecords shortens the retention of a topic for a while. The mirror copies that setting.
func (r *recovery) expireOldRecords() {
	const retention = 15 * time.Second
	topic := pick(r.platform, consumedTopics...)
	r.logf("%s gets a short retention", topic)
	setRetention := func(ms int64) {
		r.active.command("topics alter %s -c retention.ms=%d -y", topic, ms)
		r.await("the copy of retention.ms", func(ctx context.Context) error {
			configs, err := kadm.NewClient(r.standby.admin).DescribeTopicConfigs(ctx, topic)
			if err == nil && !slices.ContainsFunc(configs[0].Configs, func(c kadm.Config) bool {
				return c.Key == "retention.ms" && c.MaybeValue() == fmt.Sprint(ms)
			}) {
				err = fmt.Errorf("it is not %d", ms)
			}
			return err
		})
	}
	setRetention(retention.Milliseconds())
	setRetention(-1)
	r.ledger.locked(func() { r.ledger.expiredBefore[topic] = time.Now().Add(time.Second - retention) })
}

// result is what one run of a command has printed.
type result struct {
	began          time.Time
	stdout, stderr bytes.Buffer
	err            error
}

// decode reports whether the command has printed a JSON document.
func (res *result) decode(document any) bool {
	return json.Unmarshal(res.stdout.Bytes(), document) == nil
}

// runMirrors runs a subcommand of "moldau mirrors" in the standby, and kills it after a time limit. It ends the current
// fault when its time has come.
func (r *recovery) runMirrors(ctx context.Context, line string, limit time.Duration) *result {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	res, cmd := &result{began: time.Now()}, r.standby.newCommand(ctx, "mirrors "+line+" -o json")
	cmd.Stdout, cmd.Stderr = &res.stdout, &res.stderr
	must.OK(r.t, cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for {
		var faultEnd <-chan time.Time
		if r.fault != nil {
			faultEnd = time.After(time.Until(r.fault.until))
		}
		select {
		case <-faultEnd:
			r.endFault()
		case err := <-done:
			fmt.Fprintf(r.commandLog, "%s %s: %v after %v: moldau mirrors %s\n%s%s\n",
				res.began.Format("15:04:05.000"), r.standby.name, err, time.Since(res.began), line, &res.stderr,
				strings.Join(strings.Fields(res.stdout.String()), " "))
			if err != nil {
				res.err = fmt.Errorf("%w\n%s", err, &res.stderr)
			}
			return res
		}
	}
}

// repeatMirrors kills up to three runs of a command, and then repeats it until it succeeds. It passes every run to see.
func (r *recovery) repeatMirrors(line string, see func(*result)) {
	r.logf("%s: moldau mirrors %s", r.standby.name, strings.Fields(line)[0])
	var limits []time.Duration
	for limit := 50 * time.Millisecond; len(limits) < 3 && r.random.IntN(3) > 0; limit *= 3 {
		limits = append(limits, limit+time.Duration(r.random.Int64N(int64(6*limit))))
	}
	r.await("moldau mirrors "+line, func(ctx context.Context) error {
		limit := r.attemptTimeout
		if len(limits) > 0 {
			limit, limits = limits[0], limits[1:]
		}
		res := r.runMirrors(ctx, line, limit)
		see(res)
		if res.err != nil {
			r.counts["killed or failed commands"]++
		}
		return res.err
	})
}
