package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/loadgen"
	process "moldau.dev/moldau/test/harness/moldau"
)

// What the group has: three nodes that are brokers and controllers, and a partition that each leads,
// with a producer of its own. Nodes and clients have their default settings.
const (
	clusterSize  = 3
	clusterTopic = "replicated"
	// clusterPause is between two records of a producer.
	clusterPause = 5 * time.Millisecond
	// steady is how long a producer runs before something happens. Clients ask for metadata when
	// they begin, and franz-go then not again for five seconds.
	steady = 6 * time.Second
	// clusterTimeout bounds every step.
	clusterTimeout = 2 * time.Minute
)

// cluster measures what clients feel of nodes that go.
func (s *suite) cluster(ctx context.Context) error {
	for round := range s.options.rounds {
		for _, kind := range order(round, s.kinds()) {
			s.tell("cluster, round %d of %d: %s", round+1, s.options.rounds, kind)
			if err := s.clusterOf(ctx, kind, round); err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
		}
	}
	return nil
}

func (s *suite) clusterOf(ctx context.Context, kind string, round int) (err error) {
	c, err := s.installation.newCluster(ctx, kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove(c.nodes)) }()
	note := func(metric string, value float64) {
		s.note(measurement{Metric: metric, Broker: kind, Round: round, Value: value})
	}
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.client.Close()
	if round < idleRounds {
		if err := c.idle(ctx, note); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context, func(string, float64)) error{c.killLeader, c.killController, c.stopLeader, c.pauseLeader} {
		if err := c.settle(ctx); err != nil {
			return fmt.Errorf("wait until all replicas are in sync: %w", err)
		}
		if err := step(ctx, note); err != nil {
			return err
		}
	}
	return nil
}

// nodes is a cluster of one kind. The node with id i+1 is nodes[i], and leads partition i.
type nodes struct {
	nodes  []*broker
	client *kgo.Client
	admin  *kadm.Client
	// producing is where producers differ from the defaults.
	producing []kgo.Opt
}

// newCluster makes the nodes with empty directories.
func (i *installation) newCluster(ctx context.Context, kind string) (*nodes, error) {
	addrs, err := process.FreeAddresses(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	var voters []string
	for n := range clusterSize {
		voters = append(voters, fmt.Sprintf("%d@%s", n+1, addrs[clusterSize+n]))
	}
	c := &nodes{}
	for n := range clusterSize {
		b, err := i.newNode(ctx, kind, addrs[n], map[string]string{
			"node.id": fmt.Sprint(n + 1), "listeners": "PLAINTEXT://" + addrs[n] + ",CONTROLLER://" + addrs[clusterSize+n],
			"controller.quorum.voters": strings.Join(voters, ","), "offsets.topic.replication.factor": "3",
		})
		if err != nil {
			return nil, errors.Join(err, remove(c.nodes))
		}
		c.nodes = append(c.nodes, b)
	}
	return c, nil
}

// start starts the nodes and creates the topic.
func (c *nodes) start(ctx context.Context) error {
	for _, b := range c.nodes {
		if err := b.start(anywhere); err != nil {
			return err
		}
	}
	for _, b := range c.nodes {
		if err := b.await(ctx); err != nil {
			return err
		}
	}
	client, err := c.connect(kgo.MetadataMinAge(awaitPause))
	if err != nil {
		return err
	}
	c.client, c.admin = client, kadm.NewClient(client)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(clusterTimeout.Milliseconds())
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = clusterTopic, -1, -1
	for p := range int32(clusterSize) {
		assignment := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		assignment.Partition = p
		for n := range int32(clusterSize) {
			assignment.Replicas = append(assignment.Replicas, (p+n)%clusterSize+1)
		}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, assignment)
	}
	minISR := kmsg.NewCreateTopicsRequestTopicConfig()
	minISR.Name, minISR.Value = "min.insync.replicas", kadm.StringPtr("2")
	topic.Configs = append(topic.Configs, minISR)
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, client)
	if err == nil && resp.Topics[0].ErrorCode != 0 {
		err = fmt.Errorf("create the topic: %v", resp.Topics[0].ErrorMessage)
	}
	return err
}

// connect returns a client of the nodes that run. Its records name their partitions.
func (c *nodes) connect(options ...kgo.Opt) (*kgo.Client, error) {
	var seeds []string
	for _, b := range c.nodes {
		if b.running() {
			seeds = append(seeds, b.addr)
		}
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// settle starts what is down, and waits until every replica is in sync and every node leads its
// partition.
func (c *nodes) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	for _, b := range c.nodes {
		if !b.running() {
			if err := b.start(anywhere); err != nil {
				return err
			}
		}
	}
	for {
		topics, err := c.admin.ListTopics(ctx, clusterTopic)
		settled := err == nil && len(topics[clusterTopic].Partitions) == clusterSize
		for _, p := range topics[clusterTopic].Partitions {
			settled = settled && len(p.ISR) == clusterSize && p.Leader == p.Partition+1
		}
		if settled {
			return wait(ctx, 2*calm) // Watches and sessions are in place, too.
		}
		_, _ = c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil) // Refused as long as the replicas are not in sync.
		if err := wait(ctx, awaitPause); err != nil {
			return err
		}
	}
}

// controller returns the place of the active controller.
func (c *nodes) controller(ctx context.Context) (int, error) {
	id, err := process.ActiveController(ctx, c.client)
	return int(id) - 1, err
}

// idle measures what a node uses when there is nothing to do: the mean of the three.
func (c *nodes) idle(ctx context.Context, note func(string, float64)) error {
	if err := wait(ctx, idleCalm); err != nil {
		return err
	}
	var used [2]loadgen.Process
	for i := range used {
		if i > 0 {
			if err := wait(ctx, idleSample); err != nil {
				return err
			}
		}
		for _, b := range c.nodes {
			p, err := loadgen.ReadProcess(b.pid())
			if err != nil {
				return err
			}
			used[i].CPUSeconds += p.CPUSeconds / clusterSize
			used[i].RSS += p.RSS / clusterSize
		}
	}
	note("cluster-idle-rss", float64(used[1].RSS)/(1<<20))
	note("cluster-idle-cpu", (used[1].CPUSeconds-used[0].CPUSeconds)/idleSample.Seconds()*100)
	return nil
}

// killLeader kills a leader that is not the active controller.
func (c *nodes) killLeader(ctx context.Context, note func(string, float64)) error {
	active, err := c.controller(ctx)
	if err != nil {
		return err
	}
	took, err := c.outage(ctx, (active+1)%clusterSize, (*broker).kill)
	if err == nil {
		note("cluster-leader-killed", ms(took))
	}
	return err
}

// pauseLeader pauses a leader that is not the active controller, for good.
func (c *nodes) pauseLeader(ctx context.Context, note func(string, float64)) error {
	active, err := c.controller(ctx)
	if err != nil {
		return err
	}
	// By default the producer waits 20 s for a broker that is silent, which is all that would be measured.
	impatient := *c
	impatient.producing = []kgo.Opt{
		kgo.ProduceRequestTimeout(awaitPause), kgo.RequestTimeoutOverhead(2 * awaitPause), kgo.MetadataMinAge(awaitPause),
		kgo.DialTimeout(2 * awaitPause), kgo.RetryBackoffFn(func(int) time.Duration { return clusterPause }),
	}
	took, err := impatient.outage(ctx, (active+1)%clusterSize, (*broker).pause)
	if err == nil {
		note("cluster-leader-paused", ms(took))
	}
	return err
}

// killController kills a leader that is the active controller, too.
func (c *nodes) killController(ctx context.Context, note func(string, float64)) error {
	active, err := c.controller(ctx)
	if err != nil {
		return err
	}
	changed := make(chan error, 1)
	var changeTook time.Duration
	took, err := c.outage(ctx, active, (*broker).kill, func(killed time.Time) {
		_, err := c.admin.CreateTopic(ctx, 1, 1, nil, fmt.Sprint("after-", killed.UnixNano()))
		changeTook = time.Since(killed)
		changed <- err
	})
	if err != nil {
		return err
	}
	if err = <-changed; err == nil {
		note("cluster-controller-killed", ms(took))
		note("cluster-metadata", ms(changeTook))
	}
	return err
}

func ms(d time.Duration) float64 { return d.Seconds() * 1e3 }

// outage lets a node fail, and gives how long it took until a record that was sent to its partition
// after that was acknowledged. Meanwhile others run.
func (c *nodes) outage(ctx context.Context, place int, fail func(*broker) error, meanwhile ...func(killed time.Time)) (time.Duration, error) {
	p, err := c.produce(ctx, place)
	if err != nil {
		return 0, err
	}
	defer p.end()
	killed := time.Now()
	if err := fail(c.nodes[place]); err != nil {
		return 0, err
	}
	gone := time.Now().Add(clusterPause) // A signal takes a moment, in which the node may still answer.
	for _, run := range meanwhile {
		go run(killed)
	}
	acked, err := p.next(ctx, gone)
	return acked.Sub(killed), err
}

// stopLeader stops a node in order, and measures the longest that a record of its partition waited
// for its acknowledgement, from then on until some time after the node has gone.
func (c *nodes) stopLeader(ctx context.Context, note func(string, float64)) error {
	active, err := c.controller(ctx)
	if err != nil {
		return err
	}
	place := (active + 1) % clusterSize
	p, err := c.produce(ctx, place)
	if err != nil {
		return err
	}
	defer p.end()
	stopped := time.Now()
	if err := c.nodes[place].cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-c.nodes[place].exited:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := wait(ctx, calm); err != nil {
		return err
	}
	if _, err := p.next(ctx, time.Now()); err != nil {
		return err
	}
	note("cluster-stop-gap", ms(p.longestWait(stopped)))
	return nil
}

// producer sends a record every few milliseconds, and notes when which one was acknowledged.
type producer struct {
	client *kgo.Client
	cancel context.CancelFunc
	done   chan struct{}

	mu    sync.Mutex // Guards the fields below.
	acks  []ack
	err   error
	acked chan struct{} // Closed with the next acknowledgement, and replaced.
}

type ack struct{ sent, acked time.Time }

// produce begins to write to the partition that a node leads, and returns when that runs.
func (c *nodes) produce(ctx context.Context, place int) (*producer, error) {
	client, err := c.connect(c.producing...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	p := &producer{client: client, cancel: cancel, done: make(chan struct{}), acked: make(chan struct{})}
	go func() {
		defer close(p.done)
		for wait(ctx, clusterPause) == nil {
			sent := time.Now()
			client.Produce(ctx, &kgo.Record{Topic: clusterTopic, Partition: int32(place), Value: make([]byte, 100)}, func(_ *kgo.Record, err error) { p.note(sent, err) })
		}
	}()
	for began := time.Now(); time.Since(began) < steady; { // Then it is one that has run for long.
		if _, err := p.next(ctx, time.Now()); err != nil {
			p.end()
			return nil, err
		}
	}
	return p, nil
}

func (p *producer) end() {
	p.cancel()
	<-p.done
	p.client.Close()
}

func (p *producer) note(sent time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.err = errors.Join(p.err, err)
	} else {
		p.acks = append(p.acks, ack{sent, time.Now()})
	}
	close(p.acked)
	p.acked = make(chan struct{})
}

// next gives when the first record that was sent after that was acknowledged.
func (p *producer) next(ctx context.Context, after time.Time) (time.Time, error) {
	for {
		p.mu.Lock()
		err, changed := p.err, p.acked
		last := ack{}
		for i := len(p.acks) - 1; i >= 0 && p.acks[i].sent.After(after); i-- {
			last = p.acks[i]
		}
		p.mu.Unlock()
		if err != nil || !last.acked.IsZero() {
			return last.acked, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return time.Time{}, ctx.Err()
		}
	}
}

// longestWait returns the longest time that a record sent since then waited.
func (p *producer) longestWait(since time.Time) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.acks {
		if a.sent.After(since) {
			longest = max(longest, a.acked.Sub(a.sent))
		}
	}
	return longest
}
