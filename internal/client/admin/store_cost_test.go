package admin

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// threeZones returns the model of three brokers in three racks, each of which uploads four objects per second.
func threeZones(t testing.TB) *costModel {
	return newCostModel(must.Get(ParsePrices(nil))(t),
		kadm.BrokerDetails{{NodeID: 1, Rack: new("a")}, {NodeID: 2, Rack: new("b")}, {NodeID: 3, Rack: new("c")}},
		map[string]string{"moldau.diskless.upload.interval.ms": "250", "moldau.diskless.journal.interval.ms": "2000"})
}

// steadyTopic returns a topic with three partitions, three replicas, one consumer group and a retention of one day.
func steadyTopic(bytes, batches float64) *topicLoad {
	t := &topicLoad{bytesIn: bytes, bytesOut: bytes, batches: batches}
	t.Settings = &TopicSettings{
		RetentionMs: 86_400_000, RetentionBytes: -1, LocalRetentionMs: -2, LocalRetentionBytes: -2,
		SegmentMs: 604_800_000, SegmentBytes: 1 << 30,
	}
	for _, replicas := range [][]int32{{1, 2, 3}, {2, 3, 1}, {3, 1, 2}} {
		t.Partitions = append(t.Partitions, PartitionInventory{Replicas: replicas})
	}
	return t
}

func wantAmount(t *testing.T, what string, got, want float64) {
	t.Helper()
	if math.IsNaN(got) || math.Abs(got-want) > 0.01 {
		t.Errorf("%s is %.3f, want %.3f", what, got, want)
	}
}

// One request per second costs putMonth or getMonth. 16 MiB/s add up to monthGiB and dayGiB.
const putMonth, getMonth, monthGiB, dayGiB = 13.14, 1.0512, 41062.5, 1350

func TestCostOfBusyTopic(t *testing.T) {
	c := threeZones(t).estimate([]*topicLoad{steadyTopic(16<<20, 100)})[0]
	wantAmount(t, "the ordinary total", c.Ordinary.Total, monthGiB*(2+2./3+2./3)*0.02+3*dayGiB*0.133)
	wantAmount(t, "the traffic of references", c.Diskless.Network, 1.21)
	wantAmount(t, "the store", c.Diskless.Store, dayGiB*0.023)
	wantAmount(t, "the cache", c.Diskless.Disk, 0.75*0.133)
	// Each second has 12 objects, 1.5 journal objects, and a sixteenth of a segment that needs 36 requests.
	wantAmount(t, "the requests", c.Diskless.Requests, (12+1.5+36./16)*putMonth+24*getMonth)
}

func TestCostOfUploadsDependsOnBatchesIntervalAndSize(t *testing.T) {
	for load, objects := range map[uploadLoad]float64{
		{bytes: 100, batches: 0.5}: 0.5, {bytes: 1 << 20, batches: 900}: 4, {bytes: 40 << 20, batches: 900}: 10,
	} {
		wantAmount(t, "the cost", threeZones(t).uploadCost(load), objects*(putMonth+2*getMonth))
	}
}

func TestCostOfSmallTopicsIsHigherIfDisklessAndIsShared(t *testing.T) {
	topics := []*topicLoad{steadyTopic(10_000, 50), steadyTopic(20_000, 50), steadyTopic(0, 0)}
	costs := threeZones(t).estimate(topics)
	c := costs[0]
	if c.DisklessAlone.Total < 10*c.Ordinary.Total {
		t.Errorf("the small topic costs %+v", c)
	}
	wantAmount(t, "the saving from sharing", c.DisklessAlone.Total-c.Diskless.Total, 13.5*putMonth+24*getMonth)
	wantAmount(t, "the busiest topic", costs[1].Diskless.Total, costs[1].DisklessAlone.Total)
	wantAmount(t, "the idle topic", costs[2].Ordinary.Total+costs[2].Diskless.Total, 0)
	topics[0].Settings.Diskless = true
	wantAmount(t, "the existing diskless topic", threeZones(t).estimate(topics)[0].Diskless.Total,
		c.DisklessAlone.Total)
}

func TestCostOfNetworkDependsOnRacks(t *testing.T) {
	m, topic := threeZones(t), steadyTopic(16<<20, 0)
	m.followerFetching = true
	wantAmount(t, "follower fetching", m.ordinaryCost(topic).Network, monthGiB*(2+2./3)*0.02)
	topic.Partitions = []PartitionInventory{{Replicas: []int32{1, 2}}}
	wantAmount(t, "a rack without a replica", m.disklessCost(topic, 0).Network, 2*monthGiB/3*0.02)
	m = newCostModel(m.prices, kadm.BrokerDetails{{NodeID: 1}, {NodeID: 2}}, nil)
	wantAmount(t, "no racks", m.ordinaryCost(topic).Network+m.disklessCost(topic, 0).Network, 0)
	if m.uploadInterval <= 0 || m.backupInterval != time.Hour || len(m.uploadLoads(topic)) != 1 {
		t.Errorf("the model %+v lacks the defaults, or followers upload without racks", m)
	}
}

func TestCostOfTieredTopicDependsOnLocalRetention(t *testing.T) {
	m, topic := threeZones(t), steadyTopic(16<<20, 100)
	topic.Settings.Tiered = true
	wantAmount(t, "the disks without a local retention", m.ordinaryCost(topic).Disk, 3*dayGiB*0.133)
	topic.Settings.LocalRetentionMs = 3_600_000
	c := m.ordinaryCost(topic)
	wantAmount(t, "the disks", c.Disk, 3*(dayGiB/24.+1.5)*0.133)
	wantAmount(t, "the store", c.Store, dayGiB*0.023)
	wantAmount(t, "the requests", c.Requests, 132./64*putMonth)
}

func TestCostUsesTheSizeThatRetentionAllows(t *testing.T) {
	for settings, gib := range map[TopicSettings]float64{
		{RetentionMs: -1, RetentionBytes: -1}:                  10 + monthGiB,
		{RetentionMs: math.MaxInt64, RetentionBytes: 5 << 30}:  15,
		{RetentionMs: 1, RetentionBytes: -1}:                   10,
		{RetentionMs: -1, RetentionBytes: -1, Compacted: true}: 10,
	} {
		topic := steadyTopic(16<<20, 100)
		topic.Settings, topic.sizeBytes = &settings, 10<<30
		wantAmount(t, "the size", topic.storedBytes()/(1<<30), gib)
		must.Get(json.Marshal(threeZones(t).estimate([]*topicLoad{topic})))(t) // JSON has no infinite numbers.
	}
}

func TestCostAddsTheRatesOfBrokersWithDifferentPeriods(t *testing.T) {
	topic := steadyTopic(0, 0)
	addTopicTraffic([]*topicLoad{topic}, []storetag.TopicTraffic{
		{PeriodMs: 100_000, BytesIn: 1000, BytesOut: 500},
		{PeriodMs: 10_000, BytesIn: 200, Batches: 20},
		{},
		{Topic: "other", PeriodMs: 1000, BytesIn: 7},
	})
	if topic.bytesIn != 30 || topic.bytesOut != 5 || topic.batches != 2 || topic.periodMs != 100_000 {
		t.Errorf("the load is %+v", topic)
	}
}

func TestCostRejectsInvalidPrices(t *testing.T) {
	for text := range strings.FieldsSeq("disk disk= disk=-1 disk=NaN disk=Inf disk=1e300 cpu=1") {
		if _, err := ParsePrices([]string{text}); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
