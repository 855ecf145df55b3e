package worker

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/task"
)

// These are the parts of the keys in the status topic.
const (
	connectorStatusPrefix = "status-connector-"
	taskStatusPrefix      = "status-task-"
	topicStatusPrefix     = "status-topic-"
	topicStatusSeparator  = ":connector-"
	incidentsPrefix       = "moldau-incidents-"
	// reportRequestKey asks all workers to publish the reports of their tasks. A Java worker skips it with a warning.
	reportRequestKey = "moldau-report-request"
)

const (
	// publishInterval is the minimum time between two writes of statuses. It slows down two workers that disagree.
	publishInterval = 50 * time.Millisecond
	// maxReportBytes limits a report in the status topic, and maxReportTopics the topics that it lists.
	maxReportBytes, maxReportTopics = 64 << 10, 100
)

// statusValue is the status of a connector or a task. A Java worker ignores the fields that start with "moldau.".
type statusValue struct {
	api.InstanceStatus
	Generation int32        `json:"generation"`
	Progress   api.Progress `json:"moldau.progress,omitzero"`
	// Request is statusState.reportRequest at the time of the write.
	Request int64 `json:"moldau.request,omitempty"`
}

// topicValue says that a connector has used a topic (KIP-558).
type topicValue struct {
	Topic struct {
		Name              string `json:"name"`
		Connector         string `json:"connector"`
		Task              int    `json:"task"`
		DiscoverTimestamp int64  `json:"discoverTimestamp"`
	} `json:"topic"`
}

type activeTopic struct{ connector, topic string }

func (t activeTopic) key() string {
	return topicStatusPrefix + t.topic + topicStatusSeparator + t.connector
}

// statusState is the contents of the status topic.
type statusState struct {
	connectors map[string]statusValue
	// tasks holds the statuses by connector and number. It has no empty inner map.
	tasks  map[string]map[int]statusValue
	topics map[activeTopic]bool
	// newTopics holds the active topics of local tasks that the status topic lacks, with a task that uses each of them.
	newTopics map[activeTopic]int
	// incidents has no empty value.
	incidents map[api.TaskID]incidents
	// reportRequest is the offset after the latest request for reports.
	reportRequest int64
}

func newStatusState() *statusState {
	return &statusState{
		connectors: map[string]statusValue{}, tasks: map[string]map[int]statusValue{}, topics: map[activeTopic]bool{},
		newTopics: map[activeTopic]int{},
		incidents: map[api.TaskID]incidents{},
	}
}

func (s *statusState) apply(r *kgo.Record) error {
	key := string(r.Key)
	if name, ok := strings.CutPrefix(key, connectorStatusPrefix); ok {
		return applyStatus(s.connectors, name, r.Value)
	} else if id, ok := strings.CutPrefix(key, taskStatusPrefix); ok {
		return s.applyTask(id, r.Value)
	} else if names, ok := strings.CutPrefix(key, topicStatusPrefix); ok {
		return s.applyTopic(names, r.Value)
	} else if id, ok := strings.CutPrefix(key, incidentsPrefix); ok {
		return s.applyIncidents(id, r.Value)
	} else if key == reportRequestKey {
		s.reportRequest = r.Offset + 1
	}
	return nil
}

func applyStatus[K comparable](statuses map[K]statusValue, key K, data []byte) error {
	if data == nil {
		delete(statuses, key)
		return nil
	}
	var value statusValue
	if err := json.Unmarshal(data, &value); err != nil {
		return err
	}
	statuses[key] = value
	return nil
}

func (s *statusState) applyTask(key string, data []byte) error {
	id, err := parseTaskID(key)
	if err != nil {
		return err
	}
	if s.tasks[id.Connector] == nil {
		s.tasks[id.Connector] = map[int]statusValue{}
	}
	err = applyStatus(s.tasks[id.Connector], id.Task, data)
	if len(s.tasks[id.Connector]) == 0 {
		delete(s.tasks, id.Connector)
	}
	return err
}

func (s *statusState) applyTopic(names string, data []byte) error {
	topic, connector, ok := strings.Cut(names, topicStatusSeparator)
	switch {
	case !ok:
		return errors.New("the key has no connector")
	case data == nil:
		delete(s.topics, activeTopic{connector, topic})
	default:
		s.topics[activeTopic{connector, topic}] = true
		delete(s.newTopics, activeTopic{connector, topic}) // It must not be published again after a reset.
	}
	return nil
}

func (s *statusState) hasRunningTask(connector string) bool {
	for _, status := range s.tasks[connector] {
		if status.State == api.Running {
			return true
		}
	}
	return false
}

// topicsOf returns the sorted active topics of a connector.
func (s *statusState) topicsOf(connector string) []string {
	topics := []string{}
	for t := range s.topics {
		if t.connector == connector {
			topics = append(topics, t.topic)
		}
	}
	sorts.Sort(topics)
	return topics
}

// trackTopics notes the topics that a task uses, and reports whether any of them must be published.
func (h *herder) trackTopics(id api.TaskID, topics []string) (isAnyNew bool) {
	for _, name := range topics {
		if t := (activeTopic{id.Connector, name}); h.settings.tracksTopics && !h.statuses.topics[t] {
			h.statuses.newTopics[t], isAnyNew = id.Task, true
		}
	}
	return isAnyNew
}

// applyStatus applies a record of the status topic. A worker whose connectors are read-only has no tasks, so it neither
// uses nor publishes statuses. The mirror may copy that topic too, if it does not have the default name.
func (h *herder) applyStatus(r *kgo.Record) error {
	if h.configs.isReadOnly() {
		return nil
	}
	return h.statuses.apply(r)
}

// keepPublishing writes the statuses that differ from the status topic. It thereby also repairs a status that the
// previous owner of a task has written too late.
func (h *herder) keepPublishing(ctx context.Context) {
	for ctx.Err() == nil {
		_ = h.retry(ctx, "publish the states of its tasks", func() error { return h.publish(ctx) }) // Only ctx ends it.
		_ = pause.For(ctx, publishInterval)
	}
}

func (h *herder) publish(ctx context.Context) error {
	var records []*kgo.Record
	var released []api.TaskID
	var due map[api.TaskID]incidents
	err := h.await(ctx, func() bool {
		released, due = slices.Collect(maps.Keys(h.released)), h.dueIncidents()
		records = slices.Concat(h.taskStatuses(), h.topicStatuses())
		for id, all := range due {
			records = append(records, incidentsRecord(id, all))
		}
		if h.isLeader() && !h.configs.isReadOnly() {
			records = slices.Concat(records, h.leaderStatuses(), h.obsoleteIncidents())
		}
		return len(records)+len(released) > 0
	})
	if err != nil {
		return err
	}
	if err := h.statusLog.append(ctx, records...); err != nil {
		return err
	}
	h.update(func() {
		for _, id := range released {
			delete(h.released, id)
		}
		for id, all := range due {
			if slices.Equal(all, h.unsavedIncidents[id]) {
				delete(h.unsavedIncidents, id)
			}
		}
	})
	return nil
}

// taskStatuses returns the records for the local and the released tasks whose stored status is out of date.
func (h *herder) taskStatuses() (records []*kgo.Record) {
	add := func(id api.TaskID, value statusValue) {
		value.Generation, value.Request = h.member.generation, h.statuses.reportRequest
		records = append(records, newRecord(taskStatusPrefix+id.String(), value))
	}
	for id, t := range h.tasks {
		stored, wanted := h.statuses.tasks[id.Connector][id.Task], h.localStatus(t)
		isCurrent := stored.InstanceStatus == wanted && stored.Progress.NextRestart.Equal(t.NextRestart) &&
			stored.Request == h.statuses.reportRequest
		// A task that is leaving may have a new owner, if this worker has lost its group.
		if !isCurrent && h.member.assigned[id] {
			add(id, statusValue{InstanceStatus: wanted, Progress: storable(t.Progress)})
		}
	}
	for id := range h.released {
		if h.statuses.tasks[id.Connector][id.Task].WorkerID == h.worker.opts.ID {
			add(id, statusValue{InstanceStatus: h.localStatus(&localTask{state: api.Unassigned})})
		}
	}
	return records
}

// storable shortens or removes a report that cannot be stored in the status topic.
func storable(p api.Progress) api.Progress {
	if p.Report != nil {
		p.Report = new(*p.Report)
		p.Report.Topics = p.Report.Topics[:min(len(p.Report.Topics), maxReportTopics)]
		if size := len(encode(p.Report)); size == 0 || size > maxReportBytes {
			p.Report = nil
		}
	}
	return p
}

func (h *herder) topicStatuses() (records []*kgo.Record) {
	for t, index := range h.statuses.newTopics {
		if h.configs.connectors[t.connector] == nil {
			delete(h.statuses.newTopics, t)
			continue
		}
		var value topicValue
		value.Topic.Name, value.Topic.Connector = t.topic, t.connector
		value.Topic.Task, value.Topic.DiscoverTimestamp = index, time.Now().UnixMilli()
		records = append(records, newRecord(t.key(), value))
	}
	return records
}

func (h *herder) localStatus(t *localTask) api.InstanceStatus {
	status := api.InstanceStatus{State: t.state, WorkerID: h.worker.opts.ID, Version: version.Number}
	if t.state == api.Failed {
		status.Trace = t.LastFailure
	}
	return status
}

// connectorStatus derives the status of a connector from its configuration.
//
// Differs from Kafka: no Connector instance runs. The status shows the target state, and the leader as the worker.
func (h *herder) connectorStatus(c *connector) api.InstanceStatus {
	status := api.InstanceStatus{State: api.State(c.target), WorkerID: h.member.Leader, Version: version.Number}
	if h.configs.isReadOnly() {
		status.Trace = client.MirroredConnectorTrace
	} else if c.plugin == nil {
		status.State, status.Trace = api.Failed, c.classError.Error()
	} else if c.copiedTarget == targetPaused || c.copiedTarget == targetStopped {
		status.Trace = "a restore or a mirror has copied it from another cluster, in which it was " +
			string(c.copiedTarget)
	} else if c.isCopied || c.copiedTarget != "" {
		status.Trace = "a restore or a mirror has copied it from another cluster, in which it may still run"
	} else if c.target == targetStarted {
		status.State = api.Running
	}
	return status
}

// taskDetail returns the state of a task. The report of a task on another worker is included
// only if that worker has responded to the latest request for reports.
func (h *herder) taskDetail(c *connector, index int) api.TaskDetail {
	detail := api.TaskDetail{TaskStatus: api.TaskStatus{ID: index}}
	stored, isStored := h.statuses.tasks[c.name][index]
	switch t := h.tasks[api.TaskID{Connector: c.name, Task: index}]; {
	case t != nil:
		detail.InstanceStatus, detail.Progress = h.localStatus(t), t.Progress
	case !isStored || c.plugin == nil:
		detail.State = api.Unassigned
	default:
		detail.InstanceStatus, detail.Progress = stored.InstanceStatus, stored.Progress
		if stored.Request < h.statuses.reportRequest {
			detail.Report = nil
		}
		if detail.Trace != "" && detail.LastFailure == "" {
			// A Java worker has written the trace, so it can contain secrets.
			hidden, visible := splitSecrets(h.configs.plugins, c.config, findSecrets(h.configs.plugins, c.config))
			spec := task.Spec{Secrets: hidden, VisibleSecrets: visible}
			detail.Trace = spec.Redact(detail.Trace)
		}
	}
	return detail
}

// taskDetails returns the states of a connector's tasks, including the removed tasks that have not stopped yet.
func (h *herder) taskDetails(c *connector) []api.TaskDetail {
	indexes := slices.Collect(maps.Keys(h.statuses.tasks[c.name]))
	for index := range c.tasks {
		indexes = append(indexes, index)
	}
	sorts.Sort(indexes)
	details := []api.TaskDetail{}
	for _, index := range slices.Compact(indexes) {
		details = append(details, h.taskDetail(c, index))
	}
	return details
}

// status returns the states of a connector and its tasks. It takes the mutex.
func (h *herder) status(c *connector) *api.Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	status := &api.Status{
		Name:      c.name,
		Connector: h.connectorStatus(c),
		Tasks:     []api.TaskStatus{},
		Type:      string(c.kind()),
	}
	for _, detail := range h.taskDetails(c) {
		status.Tasks = append(status.Tasks, detail.TaskStatus)
	}
	return status
}

// collectReports asks the other workers for the reports of the connectors' tasks, and waits briefly for them. Reports
// are published only on request, because they change every second, and each starting worker reads the whole topic.
func (h *herder) collectReports(ctx context.Context, connectors []*connector) {
	areFresh := func(request int64) bool {
		for _, c := range connectors {
			for index, stored := range h.statuses.tasks[c.name] {
				isRemote := h.tasks[api.TaskID{Connector: c.name, Task: index}] == nil
				if isRemote && c.plugin != nil && stored.State == api.Running && stored.Request < request {
					return false
				}
			}
		}
		return true
	}
	var areAllLocal bool
	h.locked(func() { areAllLocal = areFresh(h.statuses.reportRequest + 1) })
	if areAllLocal || h.asking.Acquire(ctx, 1) != nil {
		return
	}
	defer h.asking.Release(1)
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	if request := newRecord(reportRequestKey, struct{}{}); h.statusLog.append(ctx, request) == nil {
		// A timeout is not an error here, because the explanation names the workers that have not responded.
		_ = h.await(ctx, func() bool { return areFresh(h.statuses.reportRequest) })
	}
}
