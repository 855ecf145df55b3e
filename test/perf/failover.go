package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/loadgen"
)

// failover measures three nodes with ten thousand partitions, of which one goes and comes back.
// The directories stay until the end, as with onNewNodes.
func (s *suite) failover(ctx context.Context) (err error) {
	var brokers []*broker
	defer func() { err = errors.Join(err, remove(brokers)) }()
	for round, kind := range s.slowRounds(groupFailover) {
		c, err := s.installation.newCluster(ctx, kind)
		if err != nil {
			return err
		}
		brokers = append(brokers, c.nodes...)
		err = s.failoverOf(ctx, c, round)
		for _, b := range c.nodes {
			err = errors.Join(err, b.kill())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (s *suite) failoverOf(ctx context.Context, c *nodes, round int) error {
	s.forgetDeleted(groupFailover)
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.client.Close()
	if err := c.fillMany(ctx); err != nil {
		return fmt.Errorf("create and fill the partitions: %w", err)
	}
	if err := settle(); err != nil {
		return err
	}
	active, err := c.controller(ctx)
	if err != nil {
		return err
	}
	place := (active + 1) % clusterSize
	victim, witness := c.nodes[place], c.nodes[active]
	timed := s.stopwatch(ctx, victim.kind, round)
	led, err := timed("failover-led", func() error {
		if err := victim.kill(); err != nil {
			return err
		}
		if err := awaitPartitions(ctx, witness, func(p *partitionState) bool { return p.Leader > 0 && int(p.Leader) != place+1 }); err != nil {
			return err
		}
		return c.allAnswer(ctx)
	})
	if err != nil || !led {
		return err
	}
	_, err = timed("failover-in-sync", func() error {
		if err := victim.start(anywhere); err != nil {
			return err
		}
		return awaitPartitions(ctx, witness, inSync)
	})
	return err
}

// fillMany creates the topics and has one record on every replica of each of their partitions.
func (c *nodes) fillMany(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*manyTimeout)
	defer cancel()
	conn, err := loadgen.Dial(ctx, c.nodes[0].addr)
	if err != nil {
		return err
	}
	client, err := c.connect(kgo.MetadataMinAge(calm), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer client.Close()
	for first := 0; first < manyTopics; first += createEach {
		topics, err := createMany(conn, first, clusterSize)
		if err != nil {
			return late(ctx, err)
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

// awaitPartitions waits until a broker has told of each partition what is wanted. It asks for a
// part at a time, so that asking does not take the processors from those who are measured.
func awaitPartitions(ctx context.Context, b *broker, wanted func(*partitionState) bool) error {
	ctx, cancel := context.WithTimeout(ctx, manyTimeout)
	defer cancel()
	conn, err := loadgen.Dial(ctx, b.addr)
	if err != nil {
		return err
	}
	for first := 0; first < manyTopics; {
		req, resp := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
		req.SetVersion(conn.Version(req))
		for i := range createEach {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(manyName(first + i))})
		}
		if err := conn.Do(req, resp); err != nil {
			return late(ctx, err)
		}
		n := 0
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				if wanted(&t.Partitions[i]) {
					n++
				}
			}
		}
		if n == createEach*topicsEach {
			first += createEach
		} else if err := wait(ctx, awaitPause); err != nil {
			return err
		}
	}
	return nil
}

// allAnswer waits until the leader of every partition tells that it ends after its record.
func (c *nodes) allAnswer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, manyTimeout)
	defer cancel()
	client, err := c.connect(kgo.MetadataMinAge(awaitPause), kgo.RequestRetries(0))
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
		if n == manyTopics*topicsEach {
			return nil
		}
		if err := wait(ctx, awaitPause); err != nil {
			return errors.Join(err, last)
		}
	}
}
