// Package api defines the JSON bodies of Kafka Connect's REST API, and of Moldau's extensions to it. Both the server
// and its clients use it. It does not import the worker or any connector.
//
// In Apache Kafka: the package org.apache.kafka.connect.runtime.rest.entities.
package api

import (
	"encoding/json"
	"fmt"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/security/masking"
)

// Mask replaces each secret in a response. A request that sends a masked value back keeps the stored value.
const Mask = masking.Mask

// WarningHeader is the response header that carries one warning about a configuration, such as an unknown key.
const WarningHeader = "Moldau-Warning"

// Error is the body of a response with a status of 400 or more.
type Error struct {
	// Code is the HTTP status.
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

// Errorf returns an *Error with an HTTP status.
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// State is the state of a connector or a task.
type State string

// These are the states. Only a connector can be Stopped.
const (
	Unassigned State = "UNASSIGNED"
	Running    State = "RUNNING"
	Paused     State = "PAUSED"
	Failed     State = "FAILED"
	Restarting State = "RESTARTING"
	Stopped    State = "STOPPED"
)

// Config is the configuration of a connector or a task.
type Config map[string]string

// UnmarshalJSON accepts numbers and booleans as values, as Kafka does. It leaves out the keys whose value is null.
func (c *Config) UnmarshalJSON(data []byte) error {
	var patch Patch
	if err := patch.UnmarshalJSON(data); err != nil || patch == nil {
		return err
	}
	*c = patch.Apply(nil)
	return nil
}

// Patch is the body of PATCH /connectors/C/config. A nil value removes the key.
type Patch map[string]*string

// UnmarshalJSON accepts numbers and booleans as values, as Kafka does.
func (p *Patch) UnmarshalJSON(data []byte) error {
	var values map[string]json.RawMessage
	if err := json.Unmarshal(data, &values); err != nil || values == nil {
		return err
	}
	*p = make(Patch, len(values))
	for key, raw := range values {
		value := new(string(raw))
		switch raw[0] {
		case '{', '[':
			return fmt.Errorf("the value of %s must be a string. Write a list as one string with commas", key)
		case '"', 'n':
			if err := json.Unmarshal(raw, &value); err != nil {
				return err
			}
		}
		(*p)[key] = value
	}
	return nil
}

// Apply returns a copy of config with the changes of the patch.
func (p Patch) Apply(config Config) Config {
	result := make(Config, len(config)+len(p))
	for key, value := range config {
		if _, isPatched := p[key]; !isPatched {
			result[key] = value
		}
	}
	for key, value := range p {
		if value != nil {
			result[key] = *value
		}
	}
	return result
}

// ServerInfo is the response of GET /.
type ServerInfo struct {
	Version   string `json:"version"`
	Commit    string `json:"commit"`
	ClusterID string `json:"kafka_cluster_id"`
}

// Health is the response of GET /health (KIP-1017).
type Health struct {
	// Status is Healthy, Starting or Unhealthy.
	Status  string `json:"status"`
	Message string `json:"message"`
}

// These are the values of Health.Status.
const (
	Healthy   = "healthy"
	Starting  = "starting"
	Unhealthy = "unhealthy"
)

// CreateRequest is the body of POST /connectors and POST /moldau/try.
type CreateRequest struct {
	Name   string `json:"name"`
	Config Config `json:"config"`
	// InitialState is Running, Paused or Stopped. The default is Running (KIP-980).
	InitialState State `json:"initial_state,omitempty"`
}

// Comparison is the response of POST /connectors/C/config/compare, whose body has some keys of a configuration.
type Comparison struct {
	// Different lists the keys whose stored values are not those of the request, in sorted order.
	Different []string `json:"different"`
}

// Connector is the response of GET /connectors/C.
type Connector struct {
	Name   string   `json:"name"`
	Config Config   `json:"config"`
	Tasks  []TaskID `json:"tasks"`
	// Type is source, sink or unknown.
	Type string `json:"type"`
	// Version changes whenever the configuration is stored. GET /connectors/C/config returns it as the ETag.
	Version string `json:"-"`
}

// TaskID identifies a task.
type TaskID struct {
	Connector string `json:"connector"`
	Task      int    `json:"task"`
}

// String returns the ID in Kafka's notation, such as orders-0.
func (id TaskID) String() string { return fmt.Sprintf("%s-%d", id.Connector, id.Task) }

// Task is an element of the response of GET /connectors/C/tasks.
type Task struct {
	ID     TaskID `json:"id"`
	Config Config `json:"config"`
}

// Status is the response of GET /connectors/C/status.
type Status struct {
	Name      string         `json:"name"`
	Connector InstanceStatus `json:"connector"`
	Tasks     []TaskStatus   `json:"tasks"`
	Type      string         `json:"type"`
}

// InstanceStatus is the status of a connector or of one task.
type InstanceStatus struct {
	State    State  `json:"state"`
	WorkerID string `json:"worker_id"`
	Version  string `json:"version"`
	// Trace is the reason of a failure, or the reason why a connector is stopped although no user has stopped it.
	Trace string `json:"trace,omitempty"`
}

// TaskStatus is the response of GET /connectors/C/tasks/T/status.
type TaskStatus struct {
	ID int `json:"id"`
	InstanceStatus
}

// Expanded is a value in the response of GET /connectors?expand=..., whose keys are the names of the connectors.
type Expanded struct {
	Status  *Status      `json:"status,omitempty"`
	Info    *Connector   `json:"info,omitempty"`
	Explain *Explanation `json:"explain,omitempty"`
}

// ActiveTopics is the only value in the response of GET /connectors/C/topics, whose key is C (KIP-558).
type ActiveTopics struct {
	Topics []string `json:"topics"`
}

// Offsets is the response of GET /connectors/C/offsets, and the body of PATCH (KIP-875).
type Offsets struct {
	Offsets []connect.Offset `json:"offsets"`
}

// SnapshotRequest is the body of POST /connectors/C/snapshot. The response is the stored connect.SnapshotRequest, which
// describes the fields.
type SnapshotRequest struct {
	// Action is connect.SnapshotStart by default.
	Action    connect.SnapshotAction `json:"action,omitempty"`
	Tables    []string               `json:"tables,omitempty"`
	Condition string                 `json:"condition,omitempty"`
}

// Message is the response to a change of offsets.
type Message struct {
	Message string `json:"message"`
}

// Plugin is an element of the response of GET /connector-plugins.
type Plugin struct {
	Class   string `json:"class"`
	Type    string `json:"type"`
	Version string `json:"version"`
	// Description is set only for the query expand=description, because Kafka's response has no such field.
	Description string `json:"description,omitempty"`
}

// Definition is an element of the response of GET /connector-plugins/P/config.
type Definition struct {
	Name          string   `json:"name"`
	Type          string   `json:"type"`
	Required      bool     `json:"required"`
	DefaultValue  *string  `json:"default_value"`
	Importance    string   `json:"importance"`
	Documentation string   `json:"documentation"`
	Group         *string  `json:"group"`
	Width         string   `json:"width"`
	DisplayName   string   `json:"display_name"`
	Dependents    []string `json:"dependents"`
	Order         int      `json:"order_in_group"`
}

// Validation is the response of PUT /connector-plugins/P/config/validate.
type Validation struct {
	// Name is the class of the connector.
	Name       string             `json:"name"`
	ErrorCount int                `json:"error_count"`
	Groups     []string           `json:"groups"`
	Configs    []ValidatedSetting `json:"configs"`
}

// ValidatedSetting is the result of the validation for one key.
type ValidatedSetting struct {
	Definition Definition `json:"definition"`
	Value      Value      `json:"value"`
}

// Value is the value of a key with its errors.
type Value struct {
	Name              string   `json:"name"`
	Value             *string  `json:"value"`
	RecommendedValues []string `json:"recommended_values"`
	Errors            []string `json:"errors"`
	Visible           bool     `json:"visible"`
}

// LoggerLevel is the response of GET /admin/loggers/L, and the body of PUT.
type LoggerLevel struct {
	Level string `json:"level"`
	// LastModified is in milliseconds since the Unix epoch. It is nil if the API has not changed the level.
	LastModified *int64 `json:"last_modified"`
}

// Samples is the response of POST /moldau/try.
type Samples struct {
	Records []task.Sample `json:"records"`
}

// Explanation is the response of GET /connectors/C/explain.
type Explanation struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	Class string `json:"class"`
	// Creator is the principal whose permissions the connector has. It is empty if a Java worker stored the connector.
	Creator   string         `json:"creator,omitempty"`
	Connector InstanceStatus `json:"connector"`
	Tasks     []TaskDetail   `json:"tasks"`
	// Incidents holds the incidents of the last week, sorted by task and time. It lacks the alerts in Tasks.
	Incidents []Incident `json:"incidents,omitempty"`
	// Findings says whether records flow, and why not. It is never empty. Problems come first.
	Findings []Finding `json:"findings"`
}

// Incident is a sign that a task may have lost data. Unlike a task.Report, it outlives the task. It is either an
// unexpected reason for which records were skipped, or an alert about lost or changed data that no task has cleared.
type Incident struct {
	Task int `json:"task"`
	// Name is the reason or the name of the alert.
	Name string `json:"name"`
	// Count is the number of skipped records, and Message the text of an alert. Only one of them is set.
	Count   int64  `json:"count,omitempty"`
	Message string `json:"message,omitempty"`
	// Time is when the latest record was skipped, or when the alert got its message.
	Time time.Time `json:"time"`
}

// IsAlert reports whether the incident is an alert.
func (i Incident) IsAlert() bool { return i.Count == 0 }

// TaskDetail is the status of a task with its latest report.
type TaskDetail struct {
	TaskStatus
	Progress
}

// Progress holds what Moldau knows about a task beyond Kafka's status.
type Progress struct {
	// Report is nil if the task has not reported since it started, or if its worker does not respond.
	Report *task.Report `json:"report,omitempty"`
	// Restarts counts the restarts after failures, since this worker started the task with its current configuration.
	Restarts int `json:"restarts"`
	// LastFailure is the reason of the latest of these failures.
	LastFailure string `json:"lastFailure,omitempty"`
	// NextRestart is set while a failed task waits for its restart.
	NextRestart time.Time `json:"nextRestart,omitzero"`
}

// Finding is one statement about a connector.
type Finding struct {
	// IsProblem is true if an operator should act.
	IsProblem bool   `json:"isProblem"`
	Message   string `json:"message"`
	// Hint says what to do. It may be empty.
	Hint string `json:"hint,omitempty"`
}
