//go:build synctests

package nodes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/test/harness/history"
)

const (
	keptTopic    = "kept"
	trimmedTopic = "trimmed"
	rebornTopic  = "reborn"
	// uncleanTopic is the one that may lose records.
	uncleanTopic = "unclean"
	partitions   = 2
)

// workload sets clients going while all is well. What it returns is called when they have stopped and the
// cluster is at rest.
type workload func(*load) (verify func() error)

// workloads may use the topics of those before them.
var workloads = []workload{keptRecords, trimmedRecords, compactedRecords, uncleanRecords, passingTopics, committedOffsets, groupMembers, transactions, consumerGroupMembers, sharedRecords}

// load is the clients of a cluster.
type load struct {
	*cluster
	sim.Dice
	// working ends when they are to stop.
	working context.Context
	clients sync.WaitGroup
}

// under calls trouble while workloads run, and then checks everything.
func (c *cluster) under(d sim.Dice, workloads []workload, trouble func()) {
	working, stop := context.WithCancel(c.ctx)
	l := &load{cluster: c, Dice: d.Fork(), working: working}
	defer l.clients.Wait()
	defer stop()
	var verifiers []func() error
	for _, w := range workloads {
		verifiers = append(verifiers, w(l))
	}
	c.awaitRecovery()
	trouble()
	c.awaitRecovery()
	stop()
	l.clients.Wait()
	c.await(atRest...)
	for _, verify := range verifiers {
		c.must(verify())
	}
	totals.records.Add(c.ledger.AckedRecords())
}

// repeat has a client take steps, with pauses of up to that long. It calls succeeded for those that do.
func (l *load) repeat(client string, longest time.Duration, step func(ctx context.Context, d sim.Dice)) {
	d := l.Fork()
	l.succeeded(client)
	l.clients.Go(func() {
		for pause(l.working, d.UpTo(longest)) {
			ctx, cancel := context.WithTimeout(l.ctx, 2*sessionTimeout)
			step(ctx, d)
			cancel()
		}
	})
}

func (c *cluster) createTopic(topic string, replicas int16, configs map[string]*string) {
	_, err := c.admin.CreateTopic(c.ctx, partitions, replicas, configs, topic)
	c.must(err)
	c.await(recovered...)
}

// produce starts an idempotent producer with acks=all, which never gives up.
func (l *load) produce(host int, topic string) {
	name := fmt.Sprint("producer-", topic, host)
	cl := l.client(host, kgo.ProducerBatchCompression(sim.Pick(l.Dice, kgo.NoCompression(), kgo.SnappyCompression())))
	_, _, err := cl.ProducerID(l.ctx) // It holds a mutex meanwhile.
	l.must(err)
	l.repeat(name, 400*time.Millisecond, func(_ context.Context, d sim.Dice) {
		for range 1 + d.IntN(4) {
			a := l.ledger.Attempt(name, history.Partition{Topic: topic, Partition: d.Int32N(partitions)}, d.IntN(600))
			a.Record.Timestamp = time.Now().Add(time.Duration(l.clockError.Load()))
			cl.Produce(l.ctx, a.Record, func(r *kgo.Record, err error) {
				if err != nil {
					l.check(fmt.Errorf("%s has to give up: %w", name, err))
					return
				}
				l.check(l.ledger.Acked(a, r.Offset))
				l.succeeded(name)
			})
		}
	})
	l.clients.Go(func() {
		<-l.working.Done()
		ctx, cancel := context.WithTimeout(l.ctx, recoveryBound)
		defer cancel()
		if cl.Flush(ctx) != nil {
			l.check(fmt.Errorf("no progress: %s is left with %d records", name, cl.BufferedProduceRecords()))
		}
	})
}

// consume has a client hand each record to read.
func (l *load) consume(name string, cl *kgo.Client, read func(*kgo.Record) error, then func(context.Context)) {
	l.repeat(name, 500*time.Millisecond, func(ctx context.Context, _ sim.Dice) {
		polling, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		fetches := cl.PollFetches(polling)
		for _, e := range fetches.Errors() {
			if _, lost := errors.AsType[*kgo.ErrDataLoss](e.Err); lost {
				l.check(fmt.Errorf("records are lost that %s has read: %w", name, e.Err))
			}
		}
		for r := range fetches.RecordsAll() {
			l.check(read(r))
		}
		if fetches.NumRecords() > 0 {
			then(ctx)
		}
	})
}

// readBack compares a partition with what its producers were told. Records below deletable may be gone.
func (c *cluster) readBack(p history.Partition, deletable int64) (records []*kgo.Record, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, recoveryBound)
	defer cancel()
	cl := c.client(0, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{p.Topic: {p.Partition: kgo.NewOffset().AtStart()}}))
	var starts, ends kadm.ListedOffsets
	c.await(func(*cluster) error { // Preferred leaders are elected at rest, too.
		var startErr, endErr error
		starts, startErr = kadm.NewClient(cl).ListStartOffsets(ctx, p.Topic)
		ends, endErr = kadm.NewClient(cl).ListEndOffsets(ctx, p.Topic)
		return errors.Join(startErr, endErr, starts.Error(), ends.Error())
	})
	reader := c.ledger.Reader()
	if err := reader.Jump(p, starts[p.Topic][p.Partition].Offset, deletable); err != nil {
		return nil, err
	}
	for reader.Next(p) < ends[p.Topic][p.Partition].Offset {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil && !kerr.IsRetriable(err) {
			return nil, fmt.Errorf("read %v at offset %d: %w", p, reader.Next(p), err)
		}
		for r := range fetches.RecordsAll() {
			if err := reader.Read(r); err != nil {
				return nil, err
			}
			records = append(records, r)
		}
	}
	return records, reader.AtEnd(p)
}

// keptRecords stay where they were acknowledged, and where a consumer has seen them, be it on a follower.
func keptRecords(l *load) func() error {
	l.createTopic(keptTopic, 3, nil)
	l.produce(0, keptTopic)
	l.produce(1, keptTopic)
	var seen [partitions][]*kgo.Record
	reader, rack := l.ledger.Reader(), sim.Pick(l.Dice, "", l.brokers[0].String())
	l.consume("consumer", l.client(1, kgo.ConsumeTopics(keptTopic), kgo.Rack(rack)), func(r *kgo.Record) error {
		seen[r.Partition] = append(seen[r.Partition], r)
		return reader.Read(r)
	}, func(context.Context) { l.succeeded("consumer") })
	return func() error {
		for p := range int32(partitions) {
			records, err := l.readBack(history.Partition{Topic: keptTopic, Partition: p}, 0)
			if err != nil {
				return err
			}
			for i, r := range seen[p] {
				if i >= len(records) || !bytes.Equal(r.Value, records[i].Value) {
					return fmt.Errorf("records are lost that the consumer has read: offset %d of %s-%d", i, keptTopic, p)
				}
			}
		}
		return nil
	}
}

// trimmedRecords are deleted soon after they are written, so that who was away finds nothing that follows its own.
func trimmedRecords(l *load) func() error {
	l.createTopic(trimmedTopic, 3, nil)
	l.produce(0, trimmedTopic)
	var asked [partitions]int64
	admin := kadm.NewClient(l.client(1))
	l.repeat("DeleteRecords", 2*time.Second, func(ctx context.Context, d sim.Dice) {
		p := d.Int32N(partitions)
		asked[p] = max(asked[p], l.ledger.Partitions()[history.Partition{Topic: trimmedTopic, Partition: p}]-d.Int64N(5))
		var below kadm.Offsets
		below.AddOffset(trimmedTopic, p, asked[p], -1)
		if resp, err := admin.DeleteRecords(ctx, below); err == nil && resp.Error() == nil {
			l.succeeded("DeleteRecords")
		}
	})
	return func() (err error) {
		for p := int32(0); p < partitions && err == nil; p++ {
			_, err = l.readBack(history.Partition{Topic: trimmedTopic, Partition: p}, asked[p])
		}
		return err
	}
}

// uncleanRecords are promised nothing but that replicas agree on them in the end.
func uncleanRecords(l *load) func() error {
	l.createTopic(uncleanTopic, 2, map[string]*string{"min.insync.replicas": new("1"), "unclean.leader.election.enable": new(strconv.FormatBool(l.OneIn(2)))})
	cl := l.client(1, kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()))
	l.repeat("acks=1", 600*time.Millisecond, func(_ context.Context, d sim.Dice) {
		cl.Produce(l.working, &kgo.Record{Topic: uncleanTopic, Value: fmt.Append(nil, d.Uint64())}, func(_ *kgo.Record, err error) {
			if err == nil {
				l.succeeded("acks=1")
			}
		})
	})
	return func() error { return nil }
}

// passingTopics come and go, and one of them again and again under the same name.
func passingTopics(l *load) func() error {
	topics, cl := history.NewTopics(), l.client(0, kgo.DisableIdempotentWrite())
	admin := kadm.NewClient(cl)
	var living []string
	deleted := map[string]kadm.TopicID{}
	l.repeat("CreateTopics", 3*time.Second, func(ctx context.Context, d sim.Dice) {
		topic := fmt.Sprint("passing", d.Uint32())
		living = append(living, topic)
		if created, err := admin.CreateTopic(ctx, 1, 3, nil, topic); err == nil {
			topics.Created(topic, created.ID)
			l.succeeded("CreateTopics")
		}
		for ; len(living) > 2 && ctx.Err() == nil; living = living[1:] {
			topics.Deleting(living[0])
			if resp, err := admin.DeleteTopic(ctx, living[0]); err == nil {
				topics.Deleted(living[0])
				deleted[living[0]] = resp.ID
			}
		}
	})
	l.repeat(rebornTopic, 2*time.Second, func(ctx context.Context, d sim.Dice) {
		if d.OneIn(4) {
			_, _ = admin.DeleteTopic(ctx, rebornTopic)
		}
		if _, err := admin.CreateTopic(ctx, 1, 3, nil, rebornTopic); err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			cl.PurgeTopicsFromProducing(rebornTopic)
			if cl.ProduceSync(ctx, &kgo.Record{Topic: rebornTopic, Value: fmt.Append(nil, d.Uint64())}).FirstErr() == nil {
				l.succeeded(rebornTopic)
			}
		}
	})
	return func() error {
		listed, err := kadm.NewClient(l.client(0)).ListTopics(l.ctx)
		for topic, id := range deleted {
			if listed[topic].ID != id { // A CreateTopics that was given up has arrived late.
				delete(listed, topic)
			}
		}
		return errors.Join(err, topics.Check(listed))
	}
}
