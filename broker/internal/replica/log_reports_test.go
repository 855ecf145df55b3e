package replica

import (
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
)

func TestLogReportsOmitThoseThatTheControllerHas(t *testing.T) {
	m := &Manager{}
	publish := func(partition int32, state logreport.State) {
		report := &logReport{Report: logreport.Report{Key: logreport.Key{Partition: partition}, State: state}}
		m.reports.put(report)
		m.publishLogReport(report)
	}
	publish(0, logreport.Readable)
	publish(1, logreport.Readable)
	first, _ := m.LogReports(0)
	publish(1, logreport.Offline)
	second, total := m.LogReports(first.Last)
	if len(first.Reports) != 2 || len(second.Reports) != 1 || second.Reports[0].State != logreport.Offline ||
		second.After != first.Last || total != 2 {
		t.Errorf("got %+v, and then %+v of %d reports", first, second, total)
	}
}
