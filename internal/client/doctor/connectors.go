package doctor

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// Connector holds the parts of a worker's JSON for a connector that the check needs.
type Connector struct {
	Status struct {
		Connector instanceStatus
		Tasks     []instanceStatus
	}
	// Explain is empty for a Java worker.
	Explain struct {
		Name  string
		Tasks []struct {
			ID     int
			Report struct{ Alerts map[string]string }
		}
		Incidents []incident
	}
}

// incident is either a reason for which a task has skipped Count records, or an alert of an earlier run of the task.
type incident struct {
	Task          int
	Name, Message string
	Count         int64
	Time          time.Time
}

// instanceStatus is the status of a task, or of a connector if it has no ID.
type instanceStatus struct {
	ID           int
	State, Trace string
}

// awaitsResume reports whether a connector is stopped because it comes from another cluster, and can be resumed. While
// a mirror still copies the connector, the worker's trace says that it is read-only.
func (s instanceStatus) awaitsResume() bool {
	return s.State == "STOPPED" && s.Trace != "" && s.Trace != client.MirroredConnectorTrace
}

// Connectors returns the connectors of a Connect worker by name.
func (s Service) Connectors(ctx context.Context) (all map[string]Connector, _ error) {
	err := s.send(ctx, http.MethodGet, "/connectors?expand=status&expand=explain", nil, &all)
	return all, err
}

func checkConnectors(e *examination) {
	if err := e.Connectors.Err; err != nil {
		e.omitAll(explain(err, describeCluster))
	}
	var failed, alerted, copied groups[string]
	for _, name := range sorts.SortedKeys(e.Connectors.Value) {
		for _, failure := range e.Connectors.Value[name].failures(name) {
			failed.add(name, failure)
		}
		if s := e.Connectors.Value[name].Status.Connector; s.awaitsResume() {
			copied.add(name, name+": "+s.Trace)
		}
		for _, alert := range e.Connectors.Value[name].alerts(name) {
			alerted.add(name, alert)
		}
	}
	e.reportConnectors(failed, "failed", Finding{
		Risk: "No records flow. Records that expire in the source in the meantime are lost.",
		Hint: "Remove the cause that the error names. Moldau's workers restart a failed task by themselves.",
	})
	e.reportConnectors(copied, "not been started in this cluster", Finding{
		Risk: "No records flow. Records that expire in the source in the meantime are lost.",
		Hint: "Resume each connector that no longer runs in the other cluster. Stop or delete the others.",
	})
	e.reportConnectors(alerted, "raised an alert", Finding{
		Risk: "The connector or the system that it connects to may stop working.",
		Hint: "Remove the cause that each alert names.",
	})
}

// reportConnectors completes and reports a finding, if it affects any connector. participle follows "has".
func (e *examination) reportConnectors(affected groups[string], participle string, f Finding) {
	if len(affected.keys) == 0 {
		return
	}
	f.Severity, f.Summary = Warning, counted(len(affected.keys), "connector", "has", "have")+" "+participle
	for _, name := range affected.keys {
		f.Affected = append(f.Affected, affected.items[name]...)
	}
	f.Command = e.connectorCommand(affected.keys[0])
	e.report(f)
}

func (e *examination) connectorCommand(name string) string {
	if e.Connectors.Value[name].Explain.Name == "" { // A Java worker cannot explain a connector.
		return "moldau connectors list"
	}
	return commandFor(name, "moldau connectors explain", "moldau connectors list")
}

// failures describes the failures of the connector and its tasks, without stack traces.
func (c Connector) failures(name string) (failures []string) {
	add := func(subject string, s instanceStatus) {
		if reason, _, _ := strings.Cut(s.Trace, "\n"); s.State == "FAILED" {
			failures = append(failures, subject+": "+reason)
		}
	}
	add(name, c.Status.Connector)
	for _, t := range c.Status.Tasks {
		add(fmt.Sprintf("%s, task %d", name, t.ID), t)
	}
	return failures
}

// alerts describes the alerts of the connector's tasks.
func (c Connector) alerts(name string) (alerts []string) {
	for _, t := range c.Explain.Tasks {
		for _, key := range sorts.SortedKeys(t.Report.Alerts) {
			alerts = append(alerts, fmt.Sprintf("%s, task %d: %s", name, t.ID, t.Report.Alerts[key]))
		}
	}
	return alerts
}
