package common

import (
	"encoding/binary"
	"log/slog"
	"maps"
	"time"
	"unicode/utf16"

	"github.com/zeebo/xxh3"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Env holds the configuration and dependencies shared by all groups in one partition of __consumer_offsets. All
// exported fields are required.
type Env struct {
	Journal *coordinator.Journal
	Timers  *coordinator.Timers
	Logger  *slog.Logger
	// Broker returns the current broker configuration.
	Broker func() *config.Broker
	// Write applies a record to the in-memory state and adds it to the batch that the current operation will append to
	// the log.
	Write func(Record)
	// Downgrade replaces a consumer group with a classic group and returns the selected protocol. It must be the last
	// step of an operation.
	Downgrade func(now time.Time, id string, roster classic.Roster) (protocol string)
	// Image is the latest snapshot of the cluster metadata. Env.Follow updates it.
	Image *metadata.Image

	racks map[kafka.NodeID]string
	// hashes caches topic hashes by topic name. changes counts the invalidations of that cache.
	hashes  map[string]uint64
	changes int
	// lastNewTopic is an offset in the metadata log. No topic has been created or deleted after it.
	lastNewTopic kafka.Offset
}

// Follow applies a cluster metadata update. Groups react to it on their next heartbeat.
func (e *Env) Follow(topics []metadata.TopicChange, image *metadata.Image) {
	if image.Offset() >= e.Image.Offset() {
		// Never go back to an older metadata image. A shard starts with the latest image and may then receive older
		// updates that were still queued.
		e.Image = image
	}
	if e.racks == nil {
		e.lastNewTopic = e.Image.Offset()
	}
	racks := make(map[kafka.NodeID]string)
	for b := range e.Image.Brokers() {
		if b.Rack != nil {
			racks[b.ID] = *b.Rack
		}
	}
	if e.racks == nil || !maps.Equal(racks, e.racks) {
		e.racks = racks
		e.hashes = nil
		e.changes++
	}
	for _, change := range topics {
		if change.Old != nil {
			delete(e.hashes, change.Old.Name)
		}
		if change.Old == nil || change.New == nil {
			e.lastNewTopic = e.Image.Offset()
		}
		e.changes++
	}
}

// TopicsUnchangedSince reports whether no topic has been created or deleted since the given metadata offset.
func (e *Env) TopicsUnchangedSince(offset kafka.Offset) bool { return offset >= e.lastNewTopic }

// Racks returns the sorted racks of a partition's replicas.
func (e *Env) Racks(p *metadata.Partition) []string {
	var racks []string
	for _, id := range p.Replicas {
		if rack, ok := e.racks[id]; ok {
			racks = append(racks, rack)
		}
	}
	sorts.Sort(racks)
	return racks
}

// Hash returns the metadata hash (KIP-1101) of the named topics, ignoring those that do not exist. names must be
// sorted. The hash must equal Kafka's, or groups would rebalance when they move between Kafka and Moldau.
func (e *Env) Hash(names []string) int64 {
	var all []byte
	for _, name := range names {
		if topic := e.Image.Topic(name); topic != nil {
			all = binary.LittleEndian.AppendUint64(all, e.topicHash(topic))
		}
	}
	if all == nil {
		return 0
	}
	return int64(xxh3.Hash(all))
}

func (e *Env) topicHash(t *metadata.Topic) uint64 {
	if hash, ok := e.hashes[t.Name]; ok {
		return hash
	}
	le := binary.LittleEndian
	b := le.AppendUint64(le.AppendUint64([]byte{0}, binary.BigEndian.Uint64(t.ID[:8])),
		binary.BigEndian.Uint64(t.ID[8:]))
	b = le.AppendUint32(appendChars(b, utf16.Encode([]rune(t.Name))), uint32(t.NumPartitions()))
	for index, p := range t.Partitions() {
		b = le.AppendUint32(b, uint32(index))
		for _, rack := range e.Racks(p) {
			chars := utf16.Encode([]rune(rack))
			b = appendChars(le.AppendUint32(b, uint32(len(chars))), chars)
		}
	}
	if e.hashes == nil {
		e.hashes = make(map[string]uint64)
	}
	e.hashes[t.Name] = xxh3.Hash(b)
	return e.hashes[t.Name]
}

func appendChars(b []byte, chars []uint16) []byte {
	for _, c := range chars {
		b = binary.LittleEndian.AppendUint16(b, c)
	}
	return binary.LittleEndian.AppendUint32(b, uint32(len(chars)))
}
