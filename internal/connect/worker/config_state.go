package worker

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
)

// These are the prefixes of the keys in the config topic. The name of a connector or a logger follows each of them.
const (
	connectorPrefix = "connector-"
	taskPrefix      = "task-"
	commitPrefix    = "commit-"
	targetPrefix    = "target-state-"
	fencingPrefix   = "tasks-fencing-"
	restartPrefix   = "restart-connector-"
	loggerPrefix    = "logger-cluster-"
)

// These are the values in the config topic. A Java worker ignores the fields that start with "moldau.".
type (
	configValue struct {
		Properties api.Config `json:"properties"`
		Creator    string     `json:"moldau.creator,omitempty"`
		// CreatorKnownAtMs is the result of Users.KnownAtMs.
		CreatorKnownAtMs int64 `json:"moldau.creator.known.at.ms,omitempty"`
	}
	commitValue struct {
		Tasks int `json:"tasks"`
	}
	targetValue struct {
		// State is for workers that do not know STOPPED (KIP-875).
		State   target `json:"state"`
		StateV2 target `json:"state.v2"`
	}
	fencingValue struct {
		TaskCount int `json:"task-count"`
	}
	restartValue struct {
		IncludeTasks bool `json:"include-tasks"`
		OnlyFailed   bool `json:"only-failed"`
		// Task selects a single task. Java workers send such a request over HTTP.
		Task *int `json:"moldau.task,omitempty"`
	}
	loggerValue struct {
		Level string `json:"level"`
	}
)

// target is the state that a user has requested for a connector.
type target string

const (
	targetStarted target = "STARTED"
	targetPaused  target = "PAUSED"
	targetStopped target = "STOPPED"
)

// newRecord returns a record with a JSON value. A nil value makes a tombstone.
func newRecord(key string, value any) *kgo.Record {
	r := &kgo.Record{Key: []byte(key), Partition: client.AnyPartition}
	if value != nil {
		r.Value = encode(value)
	}
	return r
}

// encode returns the JSON of a value. It returns nil if the value contains a number that JSON cannot represent.
func encode(value any) []byte {
	data, _ := json.Marshal(value)
	return data
}

func targetRecord(name string, t target) *kgo.Record {
	if t == targetStopped {
		return newRecord(targetPrefix+name, targetValue{targetPaused, t})
	}
	return newRecord(targetPrefix+name, targetValue{t, t})
}

// parseTaskID is the inverse of api.TaskID.String.
func parseTaskID(text string) (api.TaskID, error) {
	dash := strings.LastIndexByte(text, '-')
	index, err := strconv.Atoi(text[dash+1:])
	if dash < 0 || err != nil {
		return api.TaskID{}, errors.New("the key has no task number")
	}
	return api.TaskID{Connector: text[:dash], Task: index}, nil
}

func compareIDs(a, b api.TaskID) int {
	return cmp.Or(strings.Compare(a.Connector, b.Connector), cmp.Compare(a.Task, b.Task))
}

// connector is what the config topic says about one connector. A value in configState is never modified, so it can be
// used after the herder's mutex has been released.
type connector struct {
	name    string
	config  api.Config
	creator string
	target  target
	// isCopied is true if a restore or a mirror has brought the configuration from another cluster. target is then
	// targetStopped, whatever the topic says, until a user has made this cluster store the configuration itself.
	isCopied bool
	// copiedTarget is the state in the other cluster, if the latest record of the target state is a copy.
	copiedTarget target
	// creatorKnownAtMs tells the creator from a later user with the same name.
	creatorKnownAtMs int64
	// plugin is nil if this worker lacks the class. classError then says what to do.
	plugin     *connect.Plugin
	classError error
	// parallelism is the number of tasks that config asks for.
	parallelism int
	// configOffset is the offset of the record that holds config.
	configOffset int64

	// tasks holds the committed task configurations. generation is the offset of their commit record.
	tasks      []api.Config
	generation int64
	// areTasksCurrent is true if this worker would derive the same tasks from config. Other tasks are not started.
	areTasksCurrent bool
	// isFenced is true if the producers of all earlier generations have been fenced (KIP-618).
	isFenced bool
}

func newConnector(plugins catalog.Catalog, name string, config api.Config) *connector {
	c := &connector{name: name, config: config, target: targetStarted}
	c.plugin, c.classError = plugins.Find(config["connector.class"], catalog.Source, catalog.Sink)
	if c.plugin != nil {
		// If the configuration is invalid, one task runs and reports the mistakes.
		common, _ := connect.NewConfig(catalog.CommonSettings(c.kind()), config)
		c.parallelism = max(1, (&catalog.Pipeline{Plugin: c.plugin, Config: common}).Tasks())
	}
	return c
}

func (c *connector) kind() catalog.Kind {
	if c.plugin == nil {
		return "unknown"
	}
	return catalog.KindOf(c.plugin)
}

// settings returns the configuration for the functions of c.plugin, which must not be nil. Invalid values are empty.
func (c *connector) settings() *connect.Config {
	settings, _ := connect.NewConfig(c.plugin.Settings, c.config)
	return settings
}

// claim returns the resource that no other connector may use, or "". The receiver may be nil.
func (c *connector) claim() string {
	if c == nil || c.plugin == nil || c.plugin.Claims == nil {
		return ""
	}
	return c.plugin.Claims(c.settings())
}

// taskConfig returns the configuration of each of the connector's tasks.
func (c *connector) taskConfig() api.Config {
	config := maps.Clone(c.config)
	config["task.class"] = cmp.Or(c.plugin.TaskClass, c.plugin.Class)
	return config
}

// wantedTasks returns the number of tasks that should be committed. As in Kafka, a paused connector that has no tasks
// gets them only when it is resumed.
func (c *connector) wantedTasks() int {
	if c.target == targetStopped || c.target == targetPaused && len(c.tasks) == 0 {
		return 0
	}
	return c.parallelism
}

// needsNewTasks reports whether the committed tasks must be replaced. The tasks of a class that this worker lacks stay
// as a Java worker has written them.
func (c *connector) needsNewTasks() bool {
	wanted := c.wantedTasks()
	return c.plugin != nil && (len(c.tasks) != wanted || wanted > 0 && !c.areTasksCurrent)
}

// configState is the contents of the config topic.
//
// In Apache Kafka: ClusterConfigState.
type configState struct {
	plugins    catalog.Catalog
	origin     client.Origin
	connectors map[string]*connector
	// targets also holds the states of connectors whose configuration comes later in the topic.
	targets map[string]target
	// copiedTargets holds the values of connector.copiedTarget, in the same way.
	copiedTargets map[string]target
	// uncommitted holds the task configurations that wait for a commit record.
	uncommitted map[string]map[int]api.Config
	// producers holds the number of tasks in the latest generation that was allowed to start. It outlives a connector,
	// because a zombie task can do so too.
	producers map[string]int
	// snapshots holds the latest snapshot requests of each connector. The slices are never modified.
	snapshots map[string][]connect.SnapshotRequest
	// taskSetOffset is the offset of the latest record that may have changed the result of runnableTasks, or -1.
	taskSetOffset int64
}

func newConfigState(plugins catalog.Catalog) *configState {
	return &configState{
		plugins: plugins, connectors: map[string]*connector{}, targets: map[string]target{},
		uncommitted: map[string]map[int]api.Config{}, producers: map[string]int{}, taskSetOffset: -1,
		snapshots: map[string][]connect.SnapshotRequest{}, copiedTargets: map[string]target{},
	}
}

// runnableTasks returns the committed tasks of all connectors whose class this worker has.
func (s *configState) runnableTasks() (ids []api.TaskID) {
	for name, c := range s.connectors {
		if c.plugin != nil {
			for index := range c.tasks {
				ids = append(ids, api.TaskID{Connector: name, Task: index})
			}
		}
	}
	return ids
}

// isReadOnly reports whether the topic belongs to a mirror. All connectors are then stopped, and have no tasks.
func (s *configState) isReadOnly() bool { return s.origin.Mirror != "" }

// apply changes the state according to a record. It ignores unknown keys, such as session-key.
func (s *configState) apply(r *kgo.Record) error {
	key := string(r.Key)
	if s.isReadOnly() && !strings.HasPrefix(key, connectorPrefix) && !strings.HasPrefix(key, targetPrefix) {
		return nil // The tasks belong to the mirror's source. The leader could neither remove nor fence them.
	}
	if name, ok := strings.CutPrefix(key, connectorPrefix); ok {
		return s.applyConnector(name, r)
	} else if id, ok := strings.CutPrefix(key, taskPrefix); ok {
		return s.applyTask(id, r.Value)
	} else if name, ok := strings.CutPrefix(key, commitPrefix); ok {
		return s.applyCommit(name, r)
	} else if name, ok := strings.CutPrefix(key, targetPrefix); ok {
		return s.applyTarget(name, r)
	} else if name, ok := strings.CutPrefix(key, fencingPrefix); ok {
		return s.applyFencing(name, r.Value)
	} else if name, ok := strings.CutPrefix(key, snapshotsPrefix); ok {
		return s.applySnapshots(name, r.Value)
	}
	return nil
}

// edit replaces a connector with a changed copy, if the connector exists.
func (s *configState) edit(name string, change func(*connector)) {
	if c := s.connectors[name]; c != nil {
		s.connectors[name] = new(*c)
		change(s.connectors[name])
	}
}

func decodeConfig(data []byte) (value configValue, err error) {
	if err = json.Unmarshal(data, &value); err == nil && value.Properties == nil {
		err = errors.New("the value has no properties")
	}
	return value, err
}

func (s *configState) applyConnector(name string, r *kgo.Record) error {
	s.taskSetOffset = r.Offset
	if r.Value == nil {
		delete(s.connectors, name)
		delete(s.uncommitted, name)
		return nil
	}
	value, err := decodeConfig(r.Value)
	if err != nil {
		return err
	}
	c := newConnector(s.plugins, name, value.Properties)
	c.creatorKnownAtMs = value.CreatorKnownAtMs
	c.creator, c.configOffset, c.target = value.Creator, r.Offset, cmp.Or(s.targets[name], targetStarted)
	c.copiedTarget = s.copiedTargets[name]
	if s.origin.IsCopied(r) {
		c.isCopied, c.target = true, targetStopped
	}
	if old := s.connectors[name]; old != nil {
		c.tasks, c.generation, c.isFenced = old.tasks, old.generation, old.isFenced
	}
	s.connectors[name] = c
	return nil
}

func (s *configState) applyTask(key string, data []byte) error {
	id, err := parseTaskID(key)
	if err != nil {
		return err
	}
	value, err := decodeConfig(data)
	if err != nil {
		return err
	}
	if s.uncommitted[id.Connector] == nil {
		s.uncommitted[id.Connector] = map[int]api.Config{}
	}
	tasks := s.uncommitted[id.Connector]
	if previous := tasks[id.Task-1]; previous != nil && maps.Equal(previous, value.Properties) {
		value.Properties = previous // Equal configurations share their memory.
	}
	tasks[id.Task] = value.Properties
	return nil
}

func (s *configState) applyCommit(name string, r *kgo.Record) error {
	var value commitValue
	if err := json.Unmarshal(r.Value, &value); err != nil {
		return err
	}
	uncommitted := s.uncommitted[name]
	delete(s.uncommitted, name)
	s.taskSetOffset = r.Offset
	s.edit(name, func(c *connector) {
		c.tasks, c.generation, c.isFenced = nil, r.Offset, false
		// Compaction can remove a task's record. The number of tasks is then wrong, and the leader writes new ones.
		for index := 0; index < value.Tasks && uncommitted[index] != nil; index++ {
			c.tasks = append(c.tasks, uncommitted[index])
		}
		c.areTasksCurrent = c.plugin != nil && len(c.tasks) == c.parallelism
		if c.areTasksCurrent {
			wanted := c.taskConfig()
			for _, config := range c.tasks {
				c.areTasksCurrent = c.areTasksCurrent && maps.Equal(config, wanted)
			}
		}
	})
	return nil
}

func (s *configState) applyTarget(name string, r *kgo.Record) error {
	t := targetStarted
	if r.Value == nil {
		delete(s.targets, name)
	} else {
		var value targetValue
		if err := json.Unmarshal(r.Value, &value); err != nil {
			return err
		}
		t = cmp.Or(value.StateV2, value.State)
		if t != targetStarted && t != targetPaused && t != targetStopped {
			return errors.New("the target state is unknown")
		}
		s.targets[name] = t
	}
	delete(s.copiedTargets, name)
	if s.origin.IsCopied(r) {
		// Ignoring the record would not be safe, because compaction removes this cluster's own state before it.
		s.copiedTargets[name], s.targets[name], t = t, targetStopped, targetStopped
	}
	s.edit(name, func(c *connector) {
		c.copiedTarget = s.copiedTargets[name]
		if !c.isCopied {
			c.target = t
		}
	})
	return nil
}

func (s *configState) applyFencing(name string, data []byte) error {
	var value fencingValue
	if err := json.Unmarshal(data, &value); err != nil {
		return err
	}
	s.producers[name] = value.TaskCount
	s.edit(name, func(c *connector) { c.isFenced = true })
	return nil
}

// zombies returns the number of earlier tasks whose producers must be fenced before a generation with the given number
// of tasks starts. A single task needs no help, because it fences its only predecessor itself.
func (s *configState) zombies(name string, tasks int) int {
	if s.producers[name] == 1 && tasks == 1 {
		return 0
	}
	return s.producers[name]
}
