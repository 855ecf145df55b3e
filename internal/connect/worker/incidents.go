package worker

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/skips"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/task"
)

// A report ends with its task, so a failure or a rebalance could erase a sign of lost data before an operator has seen
// it. The worker therefore derives incidents from the reports, and stores them in the status topic. They have a key of
// their own, because a stopped connector has no task statuses. A Java worker skips that key with a warning.

const (
	// incidentInterval is the time between two writes for a running task whose incidents only recur.
	incidentInterval = time.Minute
	// maxIncidents limits the incidents of a task. The oldest ones are dropped.
	maxIncidents = 32
)

// lastingAlerts lists the alerts that become incidents. They mean that data has been lost or changed, which a restart
// does not repair. Any other alert describes a condition, and the next task raises it again if the condition remains.
var lastingAlerts = []string{
	"changes_lost", "changes_missed", "placeholder_stored", "records_missed", "source_truncated", "statement_in_binlog",
	"target_rewound", "topic_diverged", "truncate_skipped", "values_changed", "wrong_delete_keys",
}

// incidents holds the incidents of one task, oldest first. It is never modified in place.
type incidents []api.Incident

func (all incidents) index(wanted api.Incident) int {
	return slices.IndexFunc(all, func(i api.Incident) bool {
		return i.Name == wanted.Name && i.IsAlert() == wanted.IsAlert()
	})
}

func (all incidents) without(matches func(api.Incident) bool) incidents {
	return slices.DeleteFunc(slices.Clone(all), matches)
}

// with returns the incidents after another occurrence.
func (all incidents) with(next api.Incident) incidents {
	if i := all.index(next); i >= 0 {
		next.Count += all[i].Count
		all = slices.Concat(all[:i], all[i+1:])
	}
	return slices.Concat(all[max(0, len(all)+1-maxIncidents):], incidents{next})
}

func isExpired(i api.Incident) bool { return time.Since(i.Time) >= skips.Retention }

func (s *statusState) applyIncidents(key string, data []byte) error {
	id, err := parseTaskID(key)
	if err != nil {
		return err
	}
	delete(s.incidents, id)
	var all incidents
	if data != nil {
		err = json.Unmarshal(data, &all)
	}
	if err == nil && len(all) > 0 {
		s.incidents[id] = all
	}
	return err
}

func incidentsRecord(id api.TaskID, all incidents) *kgo.Record {
	if len(all) == 0 {
		return newRecord(incidentsPrefix+id.String(), nil)
	}
	return newRecord(incidentsPrefix+id.String(), all)
}

// incidentsOf returns the latest incidents of a task that this worker knows.
func (h *herder) incidentsOf(id api.TaskID) incidents {
	all, isUnsaved := h.unsavedIncidents[id]
	if !isUnsaved {
		all = h.statuses.incidents[id]
	}
	return all.without(isExpired)
}

// trackIncidents notes the difference between two reports of one attempt to run a task. It reports whether the
// incidents must be published now.
func (h *herder) trackIncidents(id api.TaskID, before, after *task.Report) bool {
	known, now := h.incidentsOf(id), time.Now()
	all := known.without(func(i api.Incident) bool { return i.IsAlert() && after.ClearedAlerts[i.Name] })
	for _, reason := range sorts.SortedKeys(after.Skips) {
		if count := after.Skips[reason] - before.Skips[reason]; count > 0 && !reason.IsExpected() {
			all = all.with(api.Incident{Task: id.Task, Name: string(reason), Count: count, Time: now})
		}
	}
	for _, name := range lastingAlerts {
		if message := after.Alerts[name]; message != "" && message != before.Alerts[name] {
			all = all.with(api.Incident{Task: id.Task, Name: name, Message: message, Time: now})
		}
	}
	if !slices.Equal(all, known) {
		h.unsavedIncidents[id] = all
	}
	return h.areIncidentsDue(id)
}

// areIncidentsDue reports whether a task has unsaved incidents that must be published now. A task that keeps skipping
// records must not fill the status topic, so only its new incidents are written at once.
func (h *herder) areIncidentsDue(id api.TaskID) bool {
	all, isUnsaved := h.unsavedIncidents[id]
	if t := h.tasks[id]; !isUnsaved || t == nil || t.stop == nil {
		return isUnsaved
	}
	stored := h.statuses.incidents[id]
	return len(stored) == 0 || len(all) != len(stored) || time.Since(stored[len(stored)-1].Time) >= incidentInterval ||
		slices.ContainsFunc(all, func(i api.Incident) bool { return stored.index(i) < 0 })
}

// dueIncidents returns the unsaved incidents that must be published now.
func (h *herder) dueIncidents() map[api.TaskID]incidents {
	due := maps.Clone(h.unsavedIncidents)
	maps.DeleteFunc(due, func(id api.TaskID, _ incidents) bool { return !h.areIncidentsDue(id) })
	return due
}

// obsoleteIncidents returns the tombstones for the incidents that have expired, or whose connector has been deleted.
func (h *herder) obsoleteIncidents() (records []*kgo.Record) {
	for id := range h.statuses.incidents {
		if _, isUnsaved := h.unsavedIncidents[id]; !isUnsaved &&
			(h.configs.connectors[id.Connector] == nil || len(h.incidentsOf(id)) == 0) {
			records = append(records, incidentsRecord(id, nil))
		}
	}
	return records
}

// shownIncidents returns the incidents of a task without the alerts in its report. The report may be nil.
func (h *herder) shownIncidents(id api.TaskID, report *task.Report) incidents {
	return h.incidentsOf(id).without(func(i api.Incident) bool {
		return i.IsAlert() && report != nil && report.Alerts[i.Name] != ""
	})
}

// connectorIncidents returns the value of e.Incidents, given e.Name and e.Tasks.
func (h *herder) connectorIncidents(e *api.Explanation) (all []api.Incident) {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(h.statuses.incidents)), maps.Keys(h.unsavedIncidents))
	ids = slices.DeleteFunc(ids, func(id api.TaskID) bool { return id.Connector != e.Name })
	sorts.SortFunc(ids, compareIDs)
	for _, id := range slices.Compact(ids) {
		all = append(all, h.shownIncidents(id, reportOf(e, id.Task))...)
	}
	return all
}

// reportOf returns the report of a task, or an empty one.
func reportOf(e *api.Explanation, index int) *task.Report {
	var report *task.Report
	if i := slices.IndexFunc(e.Tasks, func(t api.TaskDetail) bool { return t.ID == index }); i >= 0 {
		report = e.Tasks[i].Report
	}
	return cmp.Or(report, new(task.Report))
}

// withIncidents adds findings for the incidents that the reports of the tasks do not cover.
func withIncidents(findings []api.Finding, e *api.Explanation, now time.Time) []api.Finding {
	var problems, notes []api.Finding
	for _, i := range e.Incidents {
		reason, age := connect.SkipReason(i.Name), now.Sub(i.Time)
		ago := human.Duration(max(age.Round(time.Second), time.Second))
		f := api.Finding{IsProblem: age < skips.Urgency}
		switch {
		case i.IsAlert():
			f.Message = sentence(fmt.Sprintf("An earlier run of task %d raised the alert %s %s ago: %s",
				i.Task, i.Name, ago, i.Message))
		case i.Count > reportOf(e, i.Task).Skips[reason]:
			f.Message, f.Hint = fmt.Sprintf("Task %d has skipped %s for the reason %s, including its earlier runs. "+
				"The latest was %s ago.", i.Task, human.Count(i.Count, "record"), reason, ago), skips.Hint(i.Name)
		default:
			continue
		}
		if f.IsProblem {
			problems = append(problems, f)
		} else {
			notes = append(notes, f)
		}
	}
	n := len(findings)
	if i := slices.IndexFunc(findings, func(f api.Finding) bool { return !f.IsProblem }); i >= 0 {
		n = i
	}
	return slices.Concat(findings[:n], problems, findings[n:], notes)
}
