package mirror

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestPartitionIsFetchedOnlyFromTheTopicThatItFollows(t *testing.T) {
	partitions := []route{{leader: 0}, {leader: kafka.NoNode}}
	source := &topology{topics: map[string]*sourceTopic{
		"a": {id: topicID, partitions: partitions}, "without ID": {partitions: partitions}, "failed": {err: errOmitted},
	}}
	for _, test := range []struct {
		topic     string
		partition int32
		followed  kafka.UUID
		want      mirrortag.Halt
	}{
		{"a", 0, topicID, ""},
		{"a", 0, kafka.UUID{}, ""},
		{"without ID", 0, topicID, ""},
		{"a", 0, kafka.UUID{2}, mirrortag.Recreated},
		{"a", 1, topicID, retried},
		{"a", 2, topicID, mirrortag.Deleted},
		{"missing", 0, topicID, mirrortag.Deleted},
		{"failed", 0, topicID, retried},
	} {
		tp := kafka.TopicPartition{Topic: test.topic, Partition: test.partition}
		_, err := source.route(tp, test.followed.String())
		if haltOf(err) != test.want {
			t.Errorf("%+v: got the error %v", test, err)
		}
	}
}

func TestLocalEpochsStayAMarginAboveTheSources(t *testing.T) {
	topic := statusWith(t, mirrortag.Mirroring, nil, PartitionStatus{}).image.Topic("a") // It has the epoch 0.
	const highest = -metadata.MirrorEpochMargin
	if isBehind(topic, []kafka.LeaderEpoch{highest}) || !isBehind(topic, []kafka.LeaderEpoch{highest + 1}) {
		t.Error("the margin is wrong")
	}
	if !isBehind(topic, []kafka.LeaderEpoch{highest, highest}) {
		t.Error("a missing partition is ignored")
	}
}

func configsFrom(from kmsg.ConfigSource, values map[string]string) (all []kmsg.DescribeConfigsResponseResourceConfig) {
	for name, value := range values {
		all = append(all, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value, Source: from})
	}
	return all
}

func TestRetentionAllowsOnlyWhatThePolicyDeletes(t *testing.T) {
	for _, test := range []struct {
		policy, ms, bytes string
		want              retention
	}{
		{"delete", "300", "0", retention{expiredBeforeMs: 700, hasMaxBytes: true}},
		{"delete", "0", "-1", retention{expiredBeforeMs: 1000, maxBytes: -1}},
		{"delete", "-1", "5", retention{maxBytes: 5, hasMaxBytes: true}},
		{"compact,delete", "2000", "-1", retention{maxBytes: -1, compacts: true}},
		{"compact", "300", "5", retention{maxBytes: -1, compacts: true}},
	} {
		configs := configsFrom(kmsg.ConfigSourceDefaultConfig, map[string]string{
			"cleanup.policy": test.policy, "retention.ms": test.ms, "retention.bytes": test.bytes,
		})
		if got := parseRetention(configs, time.UnixMilli(1000)); got != test.want {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}

func TestCopyKeepsRecordsAsLongAsTheSourceDoes(t *testing.T) {
	static, _, err := config.Load(config.Sources{Defaults: config.Defaults()})
	must.OK(t, err)
	s := &Service{opts: Options{Config: static}}
	defaults := s.topicDefaults(metadata.EmptyImage())
	source := &kmsg.DescribeConfigsResponseResource{Configs: append(
		configsFrom(kmsg.ConfigSourceDefaultConfig, map[string]string{
			"retention.ms": "-1", "retention.bytes": defaults["retention.bytes"], "segment.ms": "1000",
		}),
		configsFrom(kmsg.ConfigSourceDynamicTopicConfig, map[string]string{
			"cleanup.policy": defaults["cleanup.policy"], "compression.type": "lz4", "segment.bytes": "invalid",
			"of.another.product": "1", "remote.storage.enable": "true",
		})...)}
	want := map[string]string{
		"retention.ms": "-1", "cleanup.policy": defaults["cleanup.policy"], "compression.type": "lz4",
	}
	var problems []problem
	if got := s.translateConfigs(source, defaults, true, &problems); !maps.Equal(got, want) || len(problems) != 1 {
		t.Errorf("got %v and the problems %+v, want %v and one problem", got, problems, want)
	}
}

func TestMetadataOfTheSourceIsChecked(t *testing.T) {
	type partition = kmsg.MetadataResponseTopicPartition
	one, two := []int32{1}, []int32{1, 2}
	for name, test := range map[string]struct {
		partition         partition
		isValid, hasDoubt bool
	}{
		"one replica":          {partition{Replicas: one, ISR: one}, true, false},
		"two replicas":         {partition{Replicas: two, ISR: two}, true, false},
		"only the leader":      {partition{Replicas: two, ISR: one}, true, true},
		"no epoch":             {partition{Replicas: two, ISR: two, LeaderEpoch: -1}, true, true},
		"a negative partition": {partition{Partition: -1}, false, false},
		"a missing partition":  {partition{Partition: 1}, false, false},
	} {
		topic := newSourceTopic(&kmsg.MetadataResponseTopic{Partitions: []partition{test.partition}})
		p := (&topology{topics: map[string]*sourceTopic{"": topic}}).locate(new(probe), "")
		expect(t, name, []any{p.err == nil, p.hasDoubt}, []any{test.isValid, test.hasDoubt})
	}
}

func TestOnlyNewTopicsTakeTheSourcesTierSettings(t *testing.T) {
	static, _, err := config.Load(config.Sources{Defaults: config.Defaults()})
	must.OK(t, err)
	static.Broker.Store.Enabled = true
	s := &Service{opts: Options{Config: static}}
	const override = kmsg.ConfigSourceDynamicTopicConfig
	const tier, queue = "remote.storage.enable", "moldau.queue.enable"
	for _, test := range []struct {
		key, disklessDefault string
		from                 kmsg.ConfigSource
		isNew                bool
		want                 []string
	}{
		{tier, "true", override, true, []string{tier}},
		{tier, "false", override, false, nil},
		{tier, "false", kmsg.ConfigSourceDefaultConfig, true, nil},
		{queue, "true", override, true, []string{"diskless.enable", queue}},
		{queue, "true", override, false, []string{queue}},
		{queue, "false", override, true, []string{queue}},
	} {
		source := &kmsg.DescribeConfigsResponseResource{
			Configs: configsFrom(test.from, map[string]string{test.key: "true"}),
		}
		defaults := map[string]string{"diskless.enable": test.disklessDefault}
		got := s.translateConfigs(source, defaults, test.isNew, new([]problem))
		expect(t, fmt.Sprint(test), sorts.SortedKeys(got), test.want)
	}
}
