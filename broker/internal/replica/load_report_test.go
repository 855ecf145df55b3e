package replica

import (
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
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
