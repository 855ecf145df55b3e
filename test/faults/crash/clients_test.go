//go:build e2e

package crash

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/test/harness/history"
)

// event is a step in the activity of the clients or the broker that can trigger a crash.
type event int

const (
	acked      event = iota // acked is signaled when a produced record has been acknowledged.
	committing              // committing is signaled when offsets are about to be committed.
	committed               // committed is signaled when an offset commit has been acknowledged.
	joining                 // joining is signaled when a member is about to join a group or is assigned partitions.
	creating                // creating is signaled when a topic is about to be created.
	deleting                // deleting is signaled when a topic is about to be deleted.
	rolled                  // rolled is signaled when a log has rolled to a new segment.
	events
)

func withTimeout(t *testing.T) (context.Context, context.CancelFunc) {
	return context.WithTimeout(t.Context(), timeout)
}

func client(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.ConsiderMissingTopicDeletedAfter(0),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		// Retry if a crash closes the connection before its first response. franz-go would otherwise assume a
		// configuration error.
		kgo.AlwaysRetryEOF(),
	}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	return cl
}

// clients holds the Kafka clients that send requests to a node from its start until its next crash.
type clients struct {
	t        *testing.T
	expected *expectedState
	addr     string
	round    int
	// notify is called for each event, possibly from many goroutines at once.
	notify func(event)

	group sync.WaitGroup
	stop  context.CancelFunc
	own   []*kgo.Client // own holds the clients to close after the node has crashed or stopped.
}

// begin starts new clients for a freshly started node. It also runs the given producers, which keep running across
// crashes.
func (c *clients) begin(steady ...*producer) {
	ctx, cancel := context.WithCancel(context.Background())
	c.stop = cancel
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.Lz4Compression()} {
		cl := c.client(producerOptions(codec)...)
		p := &producer{name: fmt.Sprintf("round-%d.%d", c.round, i), cl: cl, inFlight: make(chan struct{}, 6)}
		c.group.Go(func() { p.run(ctx, c) })
	}
	for _, p := range steady {
		c.group.Go(func() { p.run(ctx, c) })
	}
	for i := range 2 {
		c.group.Go(func() { c.runMember(ctx, fmt.Sprintf("member-%d", i)) })
	}
	c.group.Go(func() { c.runTransientMembers(ctx) })
	c.group.Go(func() { c.churnTopics(ctx) })
}

// end stops the clients after their node has crashed or while it is shutting down.
func (c *clients) end() {
	c.stop()
	for _, cl := range c.own {
		cl.Close()
	}
	ended := make(chan struct{})
	go func() {
		c.group.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(timeout):
		c.t.Fatal("the clients did not stop after their node crashed")
	}
}

func (c *clients) client(opts ...kgo.Opt) *kgo.Client {
	cl := client(c.t, c.addr, opts...)
	c.own = append(c.own, cl)
	return cl
}

func producerOptions(codec kgo.CompressionCodec) []kgo.Opt {
	return []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(codec),
	}
}

// producer is an idempotent producer that retries each record until it gets a response or its Kafka client is closed.
type producer struct {
	name     string
	cl       *kgo.Client
	inFlight chan struct{} // inFlight is a semaphore that limits the number of unacknowledged records.
	// steady indicates that the producer keeps running and retrying across broker crashes. None of its records may
	// fail.
	steady bool
}

func (p *producer) run(ctx context.Context, c *clients) {
	for {
		select {
		case p.inFlight <- struct{}{}:
		case <-ctx.Done():
			return
		}
		if ctx.Err() != nil {
			<-p.inFlight
			return
		}
		p.send(c, history.Partition{Topic: loadTopic, Partition: rand.Int32N(loadPartitions)})
		// Limit the produce rate, because the check after each crash rereads all records written so far.
		time.Sleep(rand.N(2 * time.Millisecond))
	}
}

func (p *producer) send(c *clients, to history.Partition) {
	a := c.expected.ledger.Attempt(p.name, to, 50+rand.IntN(600))
	p.cl.Produce(context.Background(), a.Record, func(r *kgo.Record, err error) {
		defer func() { <-p.inFlight }()
		switch {
		case err == nil:
			if err := c.expected.ledger.Acked(a, r.Offset); err != nil {
				c.t.Error(err)
			}
			c.notify(acked)
		case p.steady:
			c.t.Errorf("producer %s: %v", p.name, err)
		default:
			c.expected.ledger.Failed(a) // A failed record may or may not be in the log.
		}
	})
}

// flush waits until every record is acknowledged.
func (p *producer) flush(t *testing.T) {
	t.Helper()
	ctx, cancel := withTimeout(t)
	defer cancel()
	if err := p.cl.Flush(ctx); err != nil {
		t.Fatalf("producer %s got no responses from a running node: %v", p.name, err)
	}
}

func (c *clients) groupClient(opts ...kgo.Opt) *kgo.Client {
	return client(c.t, c.addr, append([]kgo.Opt{
		kgo.ConsumerGroup(loadGroup), kgo.ConsumeTopics(loadTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(), kgo.FetchMaxWait(50 * time.Millisecond), kgo.SessionTimeout(600 * time.Millisecond),
		kgo.HeartbeatInterval(100 * time.Millisecond),
		kgo.RebalanceTimeout(time.Second),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { c.notify(joining) }),
	}, opts...)...)
}

// runMember consumes and commits as a static group member, which can rejoin after a crash without waiting for its
// session to expire.
func (c *clients) runMember(ctx context.Context, instance string) {
	cl := c.groupClient(kgo.InstanceID(instance))
	defer cl.CloseAllowingRebalance()
	c.readAndCommit(ctx, cl)
}

// runTransientMembers makes one short-lived member after another join and leave the group.
func (c *clients) runTransientMembers(ctx context.Context) {
	for ctx.Err() == nil {
		c.notify(joining)
		cl := c.groupClient()
		memberCtx, cancel := context.WithTimeout(ctx, time.Duration(rand.IntN(400))*time.Millisecond)
		c.readAndCommit(memberCtx, cl)
		cancel()
		if ctx.Err() == nil {
			// Limit the wait for LeaveGroup, which gets no response if the node has crashed in the meantime.
			leave, cancel := context.WithTimeout(ctx, time.Second)
			_ = cl.LeaveGroupContext(leave)
			cancel()
		}
		cl.CloseAllowingRebalance()
	}
}

func (c *clients) readAndCommit(ctx context.Context, cl *kgo.Client) {
	for ctx.Err() == nil {
		cl.PollFetches(ctx)
		c.commit(ctx, cl)
		cl.AllowRebalance()
	}
}

func (c *clients) commit(ctx context.Context, cl *kgo.Client) {
	offsets := cl.UncommittedOffsets()
	if len(offsets) == 0 || ctx.Err() != nil {
		return
	}
	at := func(topic string, partition int32) history.GroupPartition {
		return history.GroupPartition{
			Group:     loadGroup,
			Partition: history.Partition{Topic: topic, Partition: partition},
		}
	}
	for topic, partitions := range offsets {
		for partition, o := range partitions {
			c.expected.commits.Attempt(at(topic, partition), o.Offset)
		}
	}
	c.notify(committing)
	cl.CommitOffsetsSync(ctx, offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			if err != nil {
				return // Ignore a failed offset commit, which is expected during a rebalance or after a crash.
			}
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					if kerr.ErrorForCode(p.ErrorCode) == nil {
						c.expected.commits.Acked(at(t.Topic, p.Partition), offsets[t.Topic][p.Partition].Offset)
						c.notify(committed)
					}
				}
			}
		})
}

// topicNumbers is a counter that keeps topic names unique across all crash tests and their iterations.
var topicNumbers atomic.Int64

// churnTopics creates topics, writes a record to each, and deletes two out of three.
func (c *clients) churnTopics(ctx context.Context) {
	cl := client(c.t, c.addr, append(producerOptions(kgo.NoCompression()), kgo.AllowIdempotentProduceCancellation())...)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	for ctx.Err() == nil {
		number := topicNumbers.Add(1)
		if err := c.topicLifecycle(ctx, cl, adm, fmt.Sprintf("topic-%d", number), number%3 != 0); err != nil {
			return // Stop creating topics, because a failed request means that the node has crashed.
		}
	}
}

func (c *clients) topicLifecycle(
	ctx context.Context, cl *kgo.Client, adm *kadm.Client, topic string, deleted bool,
) error {
	c.notify(creating)
	created, err := adm.CreateTopic(ctx, 2, 1, nil, topic)
	if err != nil {
		return err
	}
	c.expected.topics.Created(topic, created.ID)
	a := c.expected.ledger.Attempt("churn", history.Partition{Topic: topic, Partition: rand.Int32N(2)}, 100)
	if err := cl.ProduceSync(ctx, a.Record).FirstErr(); err != nil {
		return err
	}
	if err := c.expected.ledger.Acked(a, a.Record.Offset); err != nil {
		c.t.Error(err)
	}
	if !deleted {
		return nil
	}
	c.expected.topics.Deleting(topic)
	c.expected.ledger.Forget(topic)
	c.notify(deleting)
	gone, err := adm.DeleteTopic(ctx, topic)
	if err != nil || gone.Err != nil {
		return errors.Join(err, gone.Err)
	}
	c.expected.topics.Deleted(topic)
	return nil
}
