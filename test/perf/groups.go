package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/loadgen"
)

const (
	// fastHeartbeat is a short heartbeat interval for the join benchmarks. With the default timers, a join on either
	// broker mostly waits for those timers. With this interval and no initial delay, the join time reflects the
	// broker's own work.
	fastHeartbeat = 100 * time.Millisecond
	// classicHeartbeat is the default heartbeat.interval.ms of the classic protocol. In the other protocols, the broker
	// sets the interval.
	classicHeartbeat = 3 * time.Second
)

// measureGroups measures classic, consumer and share groups. Both brokers use their defaults, except that they allow a
// heartbeat interval as short as fastHeartbeat.
func (s *suite) measureGroups(ctx context.Context) (err error) {
	pair, err := s.warmPair(ctx, func(ctx context.Context, kind string) (*broker, error) {
		ms := fmt.Sprint(fastHeartbeat.Milliseconds())
		return s.installation.newBroker(ctx, kind, map[string]string{
			"group.consumer.min.heartbeat.interval.ms": ms,
			"group.share.min.heartbeat.interval.ms":    ms,
		})
	}, s.warmGroups)
	defer func() { err = errors.Join(err, remove(pair)) }()
	if err != nil {
		return err
	}
	return s.alternate(ctx, pair, group{groupConsuming, func(ctx context.Context, b *broker, round int) error {
		for _, m := range s.groupMeasures() {
			value, err := m.measure(ctx, b)
			if err != nil {
				return fmt.Errorf("%s of %s: %w", m.metric, b.kind, err)
			}
			s.record(measurement{Metric: m.metric, Broker: b.kind, Round: round, Value: value})
		}
		return nil
	}})
}

type (
	measure      func(context.Context, *broker) (float64, error)
	groupMeasure struct {
		metric  string
		measure measure
	}
)

func (s *suite) groupMeasures() []groupMeasure {
	return []groupMeasure{
		{"join-classic", joinMeasure(s.largeGroup(client.ClassicGroup, 0), 0)},
		{"join-consumer", joinMeasure(s.largeGroup(client.ConsumerGroup, 0), 0)},
		{"join-classic-brisk", joinMeasure(s.largeGroup(client.ClassicGroup, fastHeartbeat), 0)},
		{"join-consumer-brisk", joinMeasure(s.largeGroup(client.ConsumerGroup, fastHeartbeat), 0)},
		{"share-1024", s.drainMeasure(largeRecords)},
		{"share-100", s.drainMeasure(smallRecords)},
		{"groups-idle", s.measureIdleGroups},
	}
}

func (s *suite) largeGroup(protocol string, heartbeat time.Duration) groupSpec {
	return groupSpec{protocol: protocol, topic: "wide", size: s.options.members, heartbeat: heartbeat}
}

// warmGroups creates the topics, and warms up the JVM with tens of thousands of heartbeats of each protocol.
func (s *suite) warmGroups(ctx context.Context, b *broker) error {
	if err := errors.Join(createTopic(ctx, b, "wide", int32(s.options.members)),
		createTopic(ctx, b, "narrow", membersEach),
		s.fillQueue(ctx, b, largeRecords), s.fillQueue(ctx, b, smallRecords)); err != nil {
		return err
	}
	for _, warm := range []measure{
		joinMeasure(s.largeGroup(client.ClassicGroup, fastHeartbeat), s.options.duration/2),
		joinMeasure(s.largeGroup(client.ConsumerGroup, fastHeartbeat), s.options.duration/2),
		s.drainMeasure(smallRecords), s.drainMeasure(smallRecords),
	} {
		if _, err := warm(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// joinMeasure returns a function that measures the seconds from the first join request until every member has its
// partition. The members then stay in the group for the given duration.
func joinMeasure(t groupSpec, stay time.Duration) measure {
	return func(ctx context.Context, b *broker) (seconds float64, err error) {
		err = withStableGroups(ctx, b, []groupSpec{t}, func(ctx context.Context, g *groupSet) error {
			seconds = g.timeToStable.Seconds()
			return pause.For(ctx, stay)
		})
		return seconds, err
	}
}

// measureIdleGroups measures the broker's CPU usage for heartbeats, in percent of a core. Each member has its own
// connection.
func (s *suite) measureIdleGroups(ctx context.Context, b *broker) (percent float64, err error) {
	var specs []groupSpec
	for range s.options.members {
		for _, protocol := range []string{client.ClassicGroup, client.ConsumerGroup} {
			specs = append(specs, groupSpec{protocol: protocol, topic: "narrow", size: membersEach})
		}
	}
	err = withStableGroups(ctx, b, specs, func(ctx context.Context, _ *groupSet) error {
		began := time.Now()
		before, err := loadgen.ReadProcess(b.pid())
		if err = errors.Join(err, pause.For(ctx, 2*s.options.duration)); err != nil {
			return err
		}
		after, err := loadgen.ReadProcess(b.pid())
		percent = 100 * (after.CPUSeconds - before.CPUSeconds) / time.Since(began).Seconds()
		return err
	})
	return percent, err
}

// configure sets the heartbeat and assignment intervals of a group, and waits until the broker has applied them.
func (t groupSpec) configure(ctx context.Context, b *broker, group string) error {
	if t.heartbeat == 0 || t.protocol == client.ClassicGroup {
		return nil
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	if err != nil {
		return err
	}
	defer cl.Close()
	const kind, reset = kmsg.ConfigResourceTypeGroupConfig, "share.auto.offset.reset"
	alter := kmsg.AlterConfigsRequest{
		Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kind,
			ResourceName: group,
			Configs: []kmsg.AlterConfigsRequestResourceConfig{
				{Name: t.protocol + ".heartbeat.interval.ms", Value: new(fmt.Sprint(t.heartbeat.Milliseconds()))},
				{Name: t.protocol + ".assignment.interval.ms", Value: new(fmt.Sprint(t.heartbeat.Milliseconds()))},
				{Name: reset, Value: new("earliest")},
			},
		}},
	}
	alter.Resources[0].Configs = append(alter.Resources[0].Configs, t.configs...)
	altered, err := alter.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	describe := kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kind,
			ResourceName: group,
			ConfigNames:  []string{reset},
		}},
	}
	for err = kerr.ErrorForCode(altered.Resources[0].ErrorCode); err == nil; err = pause.For(ctx, memberRetryDelay) {
		resp, err := describe.RequestWith(ctx, cl)
		if err != nil || resp.Resources[0].Configs[0].Source == kmsg.ConfigSourceGroupConfig {
			return err
		}
	}
	return fmt.Errorf("configure group %s: %w", group, err)
}
