package lifecycle

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
)

// heartbeatDelayPerReport paces the heartbeats that carry new log reports. New reports wait this long, times the number
// of reports that the broker had at the previous heartbeat. A heartbeat for each new report would make the controller
// commit its records in tiny batches, which every broker has to fetch.
const heartbeatDelayPerReport = 200 * time.Microsecond

// LogReporter returns the broker's log reports with numbers greater than after, and the number of all its reports.
type LogReporter func(after int64) (batch logreport.Batch, total int)

// SetLogReporter sets the function that describes this broker's partition logs in all later heartbeats, so that the
// controller can elect the most complete replica. The function must not block.
func (l *Lifecycle) SetLogReporter(reports LogReporter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.logReports = reports
}

// NotifyLogReport makes Run send the log reports soon: at once if the broker has few reports, and at the latest
// after one heartbeat interval. It does not block.
func (l *Lifecycle) NotifyLogReport() {
	select {
	case l.newLogReports <- struct{}{}:
	default:
	}
}

func (l *Lifecycle) untilLogReportsDue() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Until(l.logReportsDue)
}

// afterLogReportsLocked decides which log reports the next heartbeat carries, and how soon.
func (l *Lifecycle) afterLogReportsLocked(sent logreport.Batch, total int, resp *kmsg.BrokerHeartbeatResponse) {
	l.logReportsDue = time.Now().Add(min(time.Duration(total)*heartbeatDelayPerReport, l.o.HeartbeatInterval))
	if logreport.IsAcknowledged(resp) {
		l.acknowledgedReport = sent.Last
		return
	}
	l.acknowledgedReport = 0
	if sent.After > 0 && total > 0 {
		l.NotifyLogReport() // The controller lacks the reports that the heartbeat has omitted.
	}
}
