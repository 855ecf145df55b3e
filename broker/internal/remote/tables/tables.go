// Package tables is the broker's side of Iceberg tables.
//
// It tells the table writer, which is in internal/lake, which topics have a table and which of their partitions this
// broker leads. The writer reports its progress in return. The package passes that progress to the logs, which keep
// their records until these are in the table. Apache Kafka has no counterpart.
package tables

import (
	"errors"
	"iter"
	"log/slog"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/history"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/objstore"
)

// Options configures a Manager.
type Options struct {
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	// Store and CheckWritable are nil if the broker has no object store. No writer may use the Manager then.
	Store         objstore.Store
	CheckWritable func() error
	Config        func() *config.Broker
	TopicConfig   func(topic string) *config.Topic
	// AwaitsSecondPhase reports whether a transaction without a timeout holds back a partition that the broker leads.
	AwaitsSecondPhase func(kafka.TopicPartition) bool
	// HasWriter is true if the program includes the table writer.
	HasWriter bool
	Logger    *slog.Logger
}

// Manager tracks the topics that have a table. It implements source.Broker, and is safe for concurrent use.
type Manager struct {
	opts Options
	// warning logs that the broker has no writer.
	warning sync.Once

	mu     sync.Mutex // mu guards the fields below. It is never held during I/O.
	tables map[string]*table
	// names maps the ID of each topic in tables to its name.
	names map[kafka.UUID]string
	// changed is closed and replaced when a topic is added to tables or removed from it.
	changed chan struct{}
}

// table is the state of a topic that has iceberg.enable=true.
type table struct {
	topicID kafka.UUID
	config  tableconfig.Topic
	// progress is the writer's last report. Before the first one, it has only CompleteAt.
	progress source.Progress
}

// New returns a Manager that knows no topics yet.
func New(o Options) *Manager {
	return &Manager{
		opts: o, tables: map[string]*table{}, names: map[kafka.UUID]string{}, changed: make(chan struct{}),
	}
}

// Follow must be called with every change of the cluster metadata, after the settings and the replicas have applied it.
// Its cost depends on the size of the change, and not on the number of topics.
func (m *Manager) Follow(delta *metadata.Delta, image *metadata.Image) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed := false
	for _, resource := range delta.Configs() {
		if resource.Type == metadata.ResourceTopic {
			changed = m.updateLocked(resource.Name, image) || changed
		}
	}
	if len(m.tables) > 0 {
		// A topic that is deleted and created again within one delta may have an unchanged configuration.
		for _, change := range delta.Topics() {
			if change.New == nil {
				changed = m.updateLocked(change.Old.Name, image) || changed
			}
		}
	}
	if changed {
		close(m.changed)
		m.changed = make(chan struct{})
	}
}

// updateLocked brings the state of a topic up to date, and reports whether it has added or removed a table.
func (m *Manager) updateLocked(name string, image *metadata.Image) bool {
	var settings tableconfig.Topic
	topic, old := image.Topic(name), m.tables[name]
	// The key has no default on the broker, so the configuration of most topics does not have to be resolved.
	if topic != nil && image.TopicConfig(name)["iceberg.enable"] != "" {
		settings = m.opts.TopicConfig(name).Table
	}
	if old != nil && settings.Enabled && old.topicID == topic.ID {
		old.config = settings
		return false
	}
	if old != nil {
		delete(m.tables, name)
		delete(m.names, old.topicID)
	}
	if settings.Enabled {
		m.tables[name] = &table{topicID: topic.ID, config: settings, progress: source.Progress{CompleteAt: time.Now()}}
		m.names[topic.ID] = name
		if err := m.checkWriter(); err != nil {
			m.warning.Do(func() {
				m.opts.Logger.Warn("A topic has iceberg.enable=true, but this broker cannot write tables, so "+
					"retention and compaction keep all of the topic's records", "topic", name, "error", err,
					"hint", "run the broker with 'moldau start --store URL', or set iceberg.enable=false")
			})
		}
	}
	return old != nil || settings.Enabled
}

// checkWriter returns an error if no writer can run on this broker.
func (m *Manager) checkWriter() error {
	switch {
	case m.opts.Store == nil:
		return errors.New("the broker has no object store")
	case !m.opts.HasWriter:
		return errors.New("the broker is embedded in a program that does not include the table writer")
	}
	return nil
}

// Store implements source.Broker.
func (m *Manager) Store() objstore.Store { return m.opts.Store }

// CheckWritable implements source.Broker.
func (m *Manager) CheckWritable() error { return m.opts.CheckWritable() }

// Settings implements source.Broker.
func (m *Manager) Settings() tableconfig.Broker { return m.opts.Config().Iceberg }

// Topics implements source.Broker.
func (m *Manager) Topics() (names []string, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return sorts.SortedKeys(m.tables), m.changed
}

// lookUp returns a copy of the state of a table, and the metadata of its topic. The metadata is nil if there is no such
// table.
func (m *Manager) lookUp(name string) (table, *metadata.Topic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tables[name]; t != nil {
		return *t, m.opts.Replicas.Image().TopicByID(t.topicID)
	}
	return table{}, nil
}

// Topic implements source.Broker.
func (m *Manager) Topic(name string) (source.Topic, bool) {
	t, topic := m.lookUp(name)
	if topic == nil {
		return source.Topic{}, false
	}
	result := source.Topic{Name: name, ID: topic.ID, Config: t.config, HasReplica: m.hasReplica(topic)}
	for _, r := range m.replicas(topic) {
		if led, ok := leadership(r); ok {
			result.Led = append(result.Led, led)
		}
	}
	return result, true
}

// replicas yields this broker's online replicas of a topic, in the order of their partitions.
func (m *Manager) replicas(topic *metadata.Topic) iter.Seq2[int32, *replica.Replica] {
	return func(yield func(int32, *replica.Replica) bool) {
		for index := range topic.Partitions() {
			r, err := m.opts.Replicas.Replica(kafka.TopicPartition{Topic: topic.Name, Partition: index})
			if err == nil && r.TopicID() == topic.ID && !yield(index, r) {
				return
			}
		}
	}
}

// leadership describes a replica. It returns false unless the replica is a leader that serves reads.
func leadership(r *replica.Replica) (source.Partition, bool) {
	_, epoch, isLeader := r.Leadership()
	if !isLeader || r.AwaitsRecovery() {
		return source.Partition{}, false
	}
	log := r.Log()
	return source.Partition{
		Index: log.TopicPartition().Partition, LeaderEpoch: epoch,
		Start: log.LogStartOffset(), Stable: log.LastStableOffset(),
	}, true
}

// Publish implements source.Broker.
func (m *Manager) Publish(topicID kafka.UUID, p source.Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, topic := m.tables[m.names[topicID]], m.opts.Replicas.Image().TopicByID(topicID)
	if t == nil || topic == nil {
		return
	}
	t.progress = p
	for index, r := range m.replicas(topic) {
		r.Log().Hold(storage.Table, tableEnd(&p, index, r))
	}
}

// tableEnd returns the first offset of a replica that is not in the table. After an unclean election or a restore, that
// is not the table's own offset, because the replica has other records from the end of the table's leader epoch on.
func tableEnd(p *source.Progress, index int32, r *replica.Replica) kafka.Offset {
	epoch, ok := p.LeaderEpochs[index]
	if !ok {
		return p.Offsets[index]
	}
	h, from := p.Histories[index], history.Position{Epoch: int32(epoch), Offset: int64(p.Offsets[index])}
	at, _, _ := h.Locate(from, func(epoch int32) (history.Position, error) {
		found, end := r.Log().EndOffsetForEpoch(kafka.LeaderEpoch(epoch))
		return history.Position{Epoch: int32(found), Offset: int64(end)}, nil
	})
	return kafka.Offset(at.Offset)
}
