package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
)

// measureFailover measures how a three-node cluster with 10,000 partitions recovers when one node is killed and
// restarted. As in onNewNodes, the data directories are deleted only after the last round.
func (s *suite) measureFailover(ctx context.Context) (err error) {
	var brokers []*broker
	defer func() { err = errors.Join(err, remove(brokers)) }()
	for round, kind := range s.slowRounds(groupFailover) {
		c, err := s.installation.newCluster(ctx, kind)
		if err != nil {
			return err
		}
		brokers = append(brokers, c.nodes...)
		err = s.measureFailoverOf(ctx, c, round)
		for _, b := range c.nodes {
			err = errors.Join(err, b.kill())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (s *suite) measureFailoverOf(ctx context.Context, c *testCluster, round int) error {
	s.dropCachesFor(groupFailover)
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.client.Close()
	if err := c.fillMany(ctx); err != nil {
		return fmt.Errorf("create and fill the partitions: %w", err)
	}
	if err := prepareMachine(); err != nil {
		return err
	}
	active, err := c.activeController(ctx)
	if err != nil {
		return err
	}
	index := (active + 1) % clusterSize
	victim, observer := c.nodes[index], c.nodes[active]
	timed := s.stopwatch(ctx, victim.kind, round)
	led, err := timed("failover-led", func() error {
		if err := victim.kill(); err != nil {
			return err
		}
		err := awaitPartitions(ctx, observer, func(p *partitionState) bool {
			return p.Leader > 0 && int(p.Leader) != index+1
		})
		if err != nil {
			return err
		}
		return c.awaitEndOffsets(ctx)
	})
	if err != nil || !led {
		return err
	}
	_, err = timed("failover-in-sync", func() error {
		if err := victim.start(anyCPU); err != nil {
			return err
		}
		return awaitPartitions(ctx, observer, inSync)
	})
	return err
}

// fillMany creates the topics of the 10,000-partition benchmark, writes one record to each partition, and waits until
// all replicas are in sync.
func (c *testCluster) fillMany(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*manyTimeout)
	defer cancel()
	conn, err := loadgen.Dial(ctx, c.nodes[0].addr)
	if err != nil {
		return err
	}
	client, err := c.connect(kgo.MetadataMinAge(settleDelay), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer client.Close()
	for first := 0; first < manyTopics; first += topicsPerRequest {
		topics, err := createMany(conn, first, clusterSize)
		if err != nil {
			return withContextError(ctx, err)
		}
		var records []*kgo.Record
		for _, t := range topics {
			for _, p := range t.Partitions {
				records = append(records, &kgo.Record{Topic: t.Topic, Partition: p.Partition, Value: make([]byte, 100)})
			}
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
	}
	return awaitPartitions(ctx, c.nodes[0], inSync)
}

type partitionState = kmsg.MetadataResponseTopicPartition

func inSync(p *partitionState) bool { return len(p.ISR) == clusterSize }

// awaitPartitions waits until every partition in the broker's metadata satisfies the predicate. It requests a few
// topics at a time, so that polling does not take CPU time from the brokers.
func awaitPartitions(ctx context.Context, b *broker, ready func(*partitionState) bool) error {
	ctx, cancel := context.WithTimeout(ctx, manyTimeout)
	defer cancel()
	conn, err := loadgen.Dial(ctx, b.addr)
	if err != nil {
		return err
	}
	for first := 0; first < manyTopics; {
		req, resp := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
		req.SetVersion(conn.Version(req))
		for i := range topicsPerRequest {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(manyName(first + i))})
		}
		if err := conn.Do(req, resp); err != nil {
			return withContextError(ctx, err)
		}
		n := 0
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				if ready(&t.Partitions[i]) {
					n++
				}
			}
		}
		if n == topicsPerRequest*partitionsPerTopic {
			first += topicsPerRequest
		} else if err := pause.For(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// awaitEndOffsets waits until ListOffsets returns the end offset 1 for every partition.
func (c *testCluster) awaitEndOffsets(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, manyTimeout)
	defer cancel()
	client, err := c.connect(kgo.MetadataMinAge(pollInterval), kgo.RequestRetries(0))
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		offsets, last := kadm.NewClient(client).ListEndOffsets(ctx)
		n := 0
		offsets.Each(func(o kadm.ListedOffset) {
			if o.Err == nil && o.Offset == 1 {
				n++
			}
		})
		if n == manyTopics*partitionsPerTopic {
			return nil
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return errors.Join(err, last)
		}
	}
}
