package replica

import (
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

func TestLoadReportCountsTheTrafficOfClientsSinceTheLastReport(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		fx.append(r, 3, AcksLeader)
		size := r.Log().Size()
		fx.follow(2, 0)
		fx.follow(2, 3)
		results := fx.fetch(t.Context(), consumerParams(0, 0), []FetchPartition{consume(r.TopicPartition(), 0)})
		results[0].RecordStats(false)
		releaseAll(results)

		for _, traffic := range []int64{2 * size, 0} {
			report := fx.m.MeasureLoad()
			want := loadreport.Partition{SizeBytes: size, TrafficBytes: traffic}
			if len(report.Topics) != 1 || report.Topics[0].Partitions[0] != want ||
				len(report.Directories) != 1 || report.Directories[0].LogBytes != size {
				t.Errorf("the report is %+v, want %+v in one directory", report, want)
			}
		}
	})
}

func TestTrafficIsCountedAndOutlastsItsTopic(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createWithAborted()
		fx.apply(fx.partitionRecord(kafka.TopicPartition{Topic: events.Topic, Partition: 1}, self))
		wanted := consume(events, 0)
		wanted.MaxBytes = 1 << 20
		results := fx.fetch(t.Context(), consumerParams(0, 1), []FetchPartition{wanted})
		results[0].RecordStats(false)
		releaseAll(results)
		size, recordsSize := r.Log().Size(), int64(3*len(storedBatch(0, 1, 5)))
		expect(t, "traffic", fx.m.Traffic(), historytag.Traffic{RecordsIn: 3, BytesIn: recordsSize, BytesOut: size})

		fx.change(metadata.PartitionChangeRecord{Replicas: nodes{2}, Directories: []kafka.UUID{dirA}, Leader: 2})
		expect(t, "a topic with a replica left keeps its counters", fx.m.StatsFor(events.Topic) == r.Stats(), true)
		fx.apply(&metadata.RemoveTopicRecord{TopicID: r.TopicID()})
		byName, total := fx.m.TopicStats()
		expect(t, "topics", len(byName), 0)
		expect(t, "records", total.MessagesIn.Load(), 4)
		expect(t, "bytes out", total.BytesOut.Load(), size)
		expect(t, "warnings", fx.warnings.take(), 0)
	})
}
