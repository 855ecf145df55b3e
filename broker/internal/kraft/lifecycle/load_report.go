package lifecycle

import (
	"context"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
)

// RunLoadReports sends the load reports that the controller requests, until ctx is done. It calls measure for each
// request, and sends the result in an extra heartbeat. measure may block on a disk without delaying any heartbeat.
func (l *Lifecycle) RunLoadReports(ctx context.Context, measure func() *loadreport.Report) error {
	last := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.loadRequested:
		}
		report := measure()
		report.Interval = time.Since(last)
		last = last.Add(report.Interval)
		l.loadReport.Store(report)
		l.TriggerHeartbeat()
	}
}

// requestLoadReport makes RunLoadReports send a report. It does not block.
func (l *Lifecycle) requestLoadReport() {
	select {
	case l.loadRequested <- struct{}{}:
	default:
	}
}
