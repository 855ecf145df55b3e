package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/loadgen"
)

const (
	// With the default timers a join mostly waits for them, on any broker. With this interval
	// and no delays it shows the broker's own work.
	briskHeartbeat = 100 * time.Millisecond
	// classicHeartbeat is the default of heartbeat.interval.ms; the other protocols' is the broker's to tell.
	classicHeartbeat = 3 * time.Second
)

// consuming measures groups of each protocol. Both brokers have their defaults, but that a group may
// have briskHeartbeat.
func (s *suite) consuming(ctx context.Context) (err error) {
	pair, err := s.warmPair(ctx, func(ctx context.Context, kind string) (*broker, error) {
		ms := fmt.Sprint(briskHeartbeat.Milliseconds())
		return s.installation.newBrokerWith(ctx, kind, map[string]string{"group.consumer.min.heartbeat.interval.ms": ms, "group.share.min.heartbeat.interval.ms": ms})
	}, s.warmGroups)
	defer func() { err = errors.Join(err, remove(pair)) }()
	if err != nil {
		return err
	}
	return s.inTurns(ctx, pair, group{groupConsuming, func(ctx context.Context, b *broker, round int) error {
		for _, m := range s.groupMeasures() {
			value, err := m.measure(ctx, b)
			if err != nil {
				return fmt.Errorf("%s of %s: %w", m.metric, b.kind, err)
			}
			s.note(measurement{Metric: m.metric, Broker: b.kind, Round: round, Value: value})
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
		{"join-classic", join(s.large(client.ClassicGroup, 0), 0)},
		{"join-consumer", join(s.large(client.ConsumerGroup, 0), 0)},
		{"join-classic-brisk", join(s.large(client.ClassicGroup, briskHeartbeat), 0)},
		{"join-consumer-brisk", join(s.large(client.ConsumerGroup, briskHeartbeat), 0)},
		{"share-1024", s.drain(largeRecords)},
		{"share-100", s.drain(smallRecords)},
		{"groups-idle", s.idleGroups},
	}
}

func (s *suite) large(protocol string, heartbeat time.Duration) team {
	return team{protocol: protocol, topic: "wide", size: s.options.members, heartbeat: heartbeat}
}

// warmGroups makes the topics, and has the JVM see some ten thousand of each kind of heartbeat.
func (s *suite) warmGroups(ctx context.Context, b *broker) error {
	if err := errors.Join(createTopic(ctx, b, "wide", int32(s.options.members)), createTopic(ctx, b, "narrow", membersEach),
		s.fillQueue(ctx, b, largeRecords), s.fillQueue(ctx, b, smallRecords)); err != nil {
		return err
	}
	for _, warm := range []measure{
		join(s.large(client.ClassicGroup, briskHeartbeat), s.options.seconds/2), join(s.large(client.ConsumerGroup, briskHeartbeat), s.options.seconds/2),
		s.drain(smallRecords), s.drain(smallRecords),
	} {
		if _, err := warm(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// join measures the seconds from when connected members begin to join until each has its partition,
// and has them stay for a while.
func join(t team, stay time.Duration) measure {
	return func(ctx context.Context, b *broker) (seconds float64, err error) {
		err = gather(ctx, b, []team{t}, func(ctx context.Context, g *gathering) error {
			seconds = g.took.Seconds()
			return wait(ctx, stay)
		})
		return seconds, err
	}
}

// idleGroups measures the percent of a core that heartbeats take, each member's on its own connection.
func (s *suite) idleGroups(ctx context.Context, b *broker) (percent float64, err error) {
	var teams []team
	for range s.options.members {
		for _, protocol := range []string{client.ClassicGroup, client.ConsumerGroup} {
			teams = append(teams, team{protocol: protocol, topic: "narrow", size: membersEach})
		}
	}
	err = gather(ctx, b, teams, func(ctx context.Context, _ *gathering) error {
		began := time.Now()
		before, err := loadgen.ReadProcess(b.pid())
		if err = errors.Join(err, wait(ctx, 2*s.options.seconds)); err != nil {
			return err
		}
		after, err := loadgen.ReadProcess(b.pid())
		percent = 100 * (after.CPUSeconds - before.CPUSeconds) / time.Since(began).Seconds()
		return err
	})
	return percent, err
}

// configure returns a group the team's timers, and returns when the broker knows them.
func (t team) configure(ctx context.Context, b *broker, group string) error {
	if t.heartbeat == 0 || t.protocol == client.ClassicGroup {
		return nil
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	if err != nil {
		return err
	}
	defer cl.Close()
	const kind, reset = kmsg.ConfigResourceTypeGroupConfig, "share.auto.offset.reset"
	alter := kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kind, ResourceName: group, Configs: []kmsg.AlterConfigsRequestResourceConfig{
		{Name: t.protocol + ".heartbeat.interval.ms", Value: new(fmt.Sprint(t.heartbeat.Milliseconds()))},
		{Name: t.protocol + ".assignment.interval.ms", Value: new(fmt.Sprint(t.heartbeat.Milliseconds()))},
		{Name: reset, Value: new("earliest")},
	}}}}
	altered, err := alter.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	describe := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: group, ConfigNames: []string{reset}}}}
	for err = kerr.ErrorForCode(altered.Resources[0].ErrorCode); err == nil; err = wait(ctx, memberRetryPause) {
		if resp, err := describe.RequestWith(ctx, cl); err != nil || resp.Resources[0].Configs[0].Source == kmsg.ConfigSourceGroupConfig {
			return err
		}
	}
	return fmt.Errorf("configure group %s: %w", group, err)
}
