//go:build synctests

package nodes

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/history"
)

const (
	// growingTopic gets more partitions during the run.
	growingTopic  = "growing"
	mirroredGroup = "readers"
)

// applications are the clients of one term. They ignore errors, because a failback may make their topics read-only.
type applications struct {
	*load
	term *term
	// exit holds the functions that close the clients.
	exit        []func()
	stopWorking context.CancelFunc
}

// createMirroredTopics creates the topics of the applications.
func (c *cluster) createMirroredTopics(deleteRetention time.Duration) {
	for _, topic := range []string{keptTopic, trimmedTopic, growingTopic, paymentsTopic} {
		c.createTopic(topic, 3, nil)
	}
	configs := c.table.Configs()
	configs["delete.retention.ms"] = new(fmt.Sprint(deleteRetention.Milliseconds()))
	c.createTopic(compactedTopic, 3, configs)
	c.createTopic(balancesTopic, 3, configs)
}

func (c *cluster) startApplications(rng sim.RNG, t *term) *applications {
	working, stop := context.WithCancel(c.ctx)
	a := &applications{load: &load{cluster: c, RNG: rng.Fork(), working: working}, term: t, stopWorking: stop}
	for _, topic := range []string{keptTopic, trimmedTopic, growingTopic, compactedTopic} {
		a.write(topic)
	}
	a.transact(1)
	a.transact(2)
	a.readInGroup()
	a.deleteRecords()
	a.addPartition()
	c.running.Go(a.clients.Wait)
	return a
}

// stop waits for the operations in progress, and closes the clients. It may be called again.
func (a *applications) stop() {
	a.stopWorking()
	a.clients.Wait()
	for _, exit := range a.exit {
		exit()
	}
	a.exit = nil
	a.successes.Clear()
}

func (a *applications) write(topic string) {
	name := "producer-" + topic
	cl := a.client(a.IntN(2), kgo.WithHooks(ackHook(a.term.acked)), kgo.UnknownTopicRetries(20),
		kgo.ProducerBatchCompression(sim.Pick(a.RNG, kgo.NoCompression(), kgo.SnappyCompression())))
	a.exit = append(a.exit, cl.Close)
	// A slow producer leaves some partitions without a record in a whole term.
	interval := sim.Pick(a.RNG, 500*time.Millisecond, time.Second, 5*time.Second)
	a.repeat(name, interval, func(_ context.Context, rng sim.RNG) {
		records := make([]*kgo.Record, 1+rng.IntN(6))
		for i := range records {
			records[i] = a.newRecord(rng, topic)
		}
		if cl.ProduceSync(a.ctx, records...).FirstErr() == nil {
			a.recordSuccess(name)
		}
	})
}

// newRecord returns a tombstone, or a record whose value is unique.
func (a *applications) newRecord(rng sim.RNG, topic string) *kgo.Record {
	partition := rng.Int32N(partitions)
	if topic == compactedTopic {
		return a.term.table.Record(partition, rng.IntN)
	}
	if t := a.image().Topic(topic); t != nil {
		partition = rng.Int32N(int32(t.NumPartitions()))
	}
	return &kgo.Record{
		Topic: topic, Partition: partition, Value: fmt.Append(nil, a.name, rng.Uint64()),
		Timestamp: time.Now().Add(time.Duration(a.clockError.Load())),
	}
}

// ackHook is a franz-go hook that receives each acknowledged record.
type ackHook func(*kgo.Record)

func (h ackHook) OnProduceRecordUnbuffered(r *kgo.Record, err error) {
	if err == nil {
		h(r)
	}
}

// transact starts a transactional producer. It has the same transactional ID in each term.
func (a *applications) transact(version int) {
	host := a.IntN(2)
	transactor := &history.Transactor{
		History:    a.term.transactions,
		Name:       fmt.Sprint("transactor-v", version),
		Version:    version,
		Partitions: partitions,
		Timeout:    sim.Pick(a.RNG, sessionTimeout, 3*sessionTimeout),
		Random:     a.Fork().Rand,
		Connect: func(opts ...kgo.Opt) *kgo.Client {
			return a.client(host, append(opts, kgo.WithHooks(ackHook(a.term.acked)))...)
		},
	}
	a.exit = append(a.exit, transactor.Close)
	a.repeat(transactor.Name, time.Second, func(ctx context.Context, _ sim.RNG) {
		committed, err := transactor.Step(ctx)
		a.check(err)
		if committed {
			totals.transactions.Add(1)
			a.recordSuccess(transactor.Name)
		}
	})
}

// readInGroup starts a consumer that commits only the records that it has passed to the history.
func (a *applications) readInGroup() {
	cl := a.client(1, kgo.ConsumerGroup(mirroredGroup), kgo.ConsumeTopics(keptTopic, growingTopic),
		kgo.DisableAutoCommit(), kgo.SessionTimeout(2*sessionTimeout), kgo.RebalanceTimeout(2*sessionTimeout),
		kgo.HeartbeatInterval(time.Second))
	a.exit = append(a.exit, cl.Close)
	a.repeat(mirroredGroup, time.Second, func(ctx context.Context, _ sim.RNG) {
		polling, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		records := cl.PollFetches(polling).Records()
		for _, r := range records {
			a.term.consumed.Store(identify(r), true)
		}
		if len(records) > 0 && cl.CommitRecords(ctx, records...) == nil {
			a.recordSuccess(mirroredGroup)
		}
	})
}

// deleteRecords trims a topic close to its end, so that the mirror often finds its next records deleted.
func (a *applications) deleteRecords() {
	a.repeat("DeleteRecords", 4*time.Second, func(ctx context.Context, rng sim.RNG) {
		tp := kafka.TopicPartition{Topic: trimmedTopic, Partition: rng.Int32N(partitions)}
		var below kadm.Offsets
		below.AddOffset(tp.Topic, tp.Partition, a.term.allowDeletion(tp, rng.Int64N(8)), -1)
		if resp, err := a.admin.DeleteRecords(ctx, below); err == nil && resp.Error() == nil {
			a.recordSuccess("DeleteRecords")
		}
	})
}

// addPartition adds a partition at a random time, which may be after the other cluster has taken over.
func (a *applications) addPartition() {
	delay := a.UpTo(time.Minute)
	a.clients.Go(func() {
		if pause(a.working, delay) {
			resp, err := a.admin.CreatePartitions(a.ctx, 1, growingTopic)
			a.logEvent("add a partition: %v, %v", resp, err)
		}
	})
}
