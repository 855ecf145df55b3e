package config

import (
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
)

func load(t *testing.T, overrides ...string) *Static {
	t.Helper()
	s, _, err := Load(Sources{Overrides: overrides, Hostname: host})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestTopicConfigPrecedence(t *testing.T) {
	static := load(t, "log.segment.bytes=2000000")
	dynDefault := map[string]string{"log.segment.bytes": "3000000"}
	dynBroker := map[string]string{"log.segment.bytes": "4000000"}
	topic := map[string]string{"segment.bytes": "5000000"}
	for i, got := range []*Topic{
		ResolveTopic(load(t), nil, nil, nil), ResolveTopic(static, nil, nil, nil),
		ResolveTopic(static, dynDefault, nil, nil),
		ResolveTopic(static, dynDefault, dynBroker, nil), ResolveTopic(static, dynDefault, dynBroker, topic),
	} {
		if want := []int{1 << 30, 2000000, 3000000, 4000000, 5000000}[i]; got.SegmentBytes != want {
			t.Errorf("level %d: %d, want %d", i, got.SegmentBytes, want)
		}
	}
}

func TestMostPreciseTimeUnitTakesPrecedenceAmongSynonyms(t *testing.T) {
	hour, minute := int64(3600000), int64(60000)
	for _, c := range []struct {
		static          []string
		dynamic         map[string]string
		roll, retention int64
	}{
		{nil, nil, 168 * hour, 168 * hour},
		{[]string{"log.roll.hours=1", "log.retention.hours=2"}, nil, hour, 2 * hour},
		{[]string{"log.retention.hours=2", "log.retention.minutes=3"}, nil, 168 * hour, 3 * minute},
		{[]string{"log.retention.minutes=3", "log.retention.ms=4", "log.roll.ms=5", "log.roll.hours=6"}, nil, 5, 4},
		{[]string{"log.retention.hours=-1"}, nil, 168 * hour, -1},
		{
			[]string{"log.retention.hours=2", "log.roll.hours=6"},
			map[string]string{"log.retention.ms": "7", "log.roll.ms": "8"},
			8,
			7,
		},
		// Dynamic values of log.retention.hours and log.roll.hours are ignored, because these keys are read-only.
		{nil, map[string]string{"log.retention.hours": "1", "log.roll.hours": "1"}, 168 * hour, 168 * hour},
	} {
		got := ResolveTopic(load(t, c.static...), c.dynamic, nil, nil)
		if got.SegmentMs != c.roll || got.RetentionMs != c.retention {
			t.Errorf("%v %v: roll %d, retention %d; want %d, %d",
				c.static, c.dynamic, got.SegmentMs, got.RetentionMs, c.roll, c.retention)
		}
	}
	if got := ResolveTopic(load(t, "log.flush.scheduler.interval.ms=9"), nil, nil, nil).FlushMs; got != 9 {
		t.Errorf("flush.ms %d, want log.flush.scheduler.interval.ms", got)
	}
	got := ResolveTopic(load(t, "log.flush.scheduler.interval.ms=9", "log.flush.interval.ms=8"), nil, nil, nil).FlushMs
	if got != 8 {
		t.Errorf("flush.ms %d, want log.flush.interval.ms", got)
	}
}

func TestResolveTopicAppliesOverridesToDefaults(t *testing.T) {
	b := load(t).Broker
	d := b.TopicDefaults
	if b.ResolveTopic(nil) != d {
		t.Error("topics without overrides do not share the default struct")
	}
	if d.Cleanup != (Cleanup{Delete: true}) || d.FlushMessages != math.MaxInt64 || d.TimestampType != CreateTime {
		t.Errorf("defaults: %+v", d)
	}
	for policy, want := range map[string]Cleanup{
		"":               {},
		"compact":        {Compact: true},
		"delete,compact": {Delete: true, Compact: true},
	} {
		if got := b.ResolveTopic(map[string]string{"cleanup.policy": policy}).Cleanup; got != want {
			t.Errorf("cleanup.policy %q: %+v", policy, got)
		}
	}
	// Invalid topic overrides are ignored, so the defaults apply.
	got := b.ResolveTopic(map[string]string{"retention.ms": "x", "segment.bytes": "1"})
	if got.RetentionMs != d.RetentionMs || got.SegmentBytes != d.SegmentBytes {
		t.Errorf("unusable values: %+v", got)
	}
	if got := b.ResolveTopic(map[string]string{"internal.segment.bytes": "100"}).SegmentBytes; got != 100 {
		t.Errorf("internal.segment.bytes: %d", got)
	}
	compacted := b.ResolveTopic(map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"})
	if got := compacted.MaxSegmentMs(); got != 1000 {
		t.Errorf("a compacted topic rolls after %d ms, want max.compaction.lag.ms", got)
	}
	if got := d.MaxSegmentMs(); got != d.SegmentMs {
		t.Errorf("a topic rolls after %d ms", got)
	}
}

func TestResolveBrokerAppliesDynamicConfigs(t *testing.T) {
	s := load(t)
	if ResolveBroker(s, nil, nil) != s.Broker {
		t.Error("ResolveBroker without dynamic configurations did not return the static Broker")
	}
	b := ResolveBroker(s, map[string]string{
		"num.io.threads":                        "9",
		"max.connections":                       "5",
		"listeners":                             "x",
		"group.consumer.assignment.interval.ms": "99999",
	},
		map[string]string{
			"num.io.threads":         "10",
			"node.id":                "7",
			"max.connections.per.ip": "no",
			"listener.name.plaintext.max.connections": "3",
			"leader.replication.throttled.rate":       "42",
		})
	if b.MaxConnections != 5 || b.NodeID != 1 || b.MaxConnectionsPerIP != math.MaxInt32 {
		t.Errorf("connections %d, id %d, per ip %d", b.MaxConnections, b.NodeID, b.MaxConnectionsPerIP)
	}
	for key, want := range map[string]string{
		"num.io.threads":                        "10",
		"leader.replication.throttled.rate":     "42",
		"group.consumer.assignment.interval.ms": "15000",
	} {
		if v, _ := b.Value(key); v != want {
			t.Errorf("%s is %s, want %s", key, v, want)
		}
	}
	if v, _ := b.ListenerValue("PLAINTEXT", "max.connections"); v != "3" {
		t.Errorf("max.connections of the listener: %s", v)
	}
	if v, _ := b.ListenerValue("OTHER", "max.connections"); v != "5" {
		t.Errorf("max.connections of another listener: %s", v)
	}
	got := IgnoredDynamic(map[string]string{
		"node.id":         "7",
		"max.connections": "x",
		"num.io.threads":  "3",
		"listeners":       "PLAINTEXT://:1",
	}, false)
	if want := []string{"listeners", "max.connections", "node.id"}; !slices.Equal(got, want) {
		t.Errorf("ignored %v, want %v", got, want)
	}
}

// ResolveBroker must return a usable configuration even if the dynamic configurations contain random, invalid values.
func TestResolveBrokerToleratesArbitraryValues(t *testing.T) {
	s := load(t)
	names := slices.Sorted(maps.Keys(brokerDef.index))
	proptest.Check(t, func(t *rapid.T) {
		level := func(label string) map[string]string {
			return rapid.MapOf(rapid.SampledFrom(names), rapid.OneOf(
				rapid.SampledFrom([]string{"0", "1", "-1", "7", "true", "delete", "", "1.5", "9223372036854775807"}),
				rapid.String())).Draw(t, label)
		}
		dynDefault, dynBroker := level("default"), level("broker")
		b := ResolveBroker(s, dynDefault, dynBroker)
		if b.NodeID != 1 || len(b.LogDirs) != 1 || b.TopicDefaults == nil || len(b.AdvertisedListeners) != 1 {
			t.Errorf("%+v", b)
		}
		DescribeBroker(s, dynDefault, dynBroker)
		DescribeTopic(s, "t", dynDefault, dynBroker, dynDefault)
	})
}
