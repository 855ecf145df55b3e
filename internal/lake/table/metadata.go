package table

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/google/uuid"
)

const (
	formatVersion = 2
	mainBranch    = "main"
	// UnpartitionedSpecID identifies the spec without fields, with which every table is created.
	UnpartitionedSpecID = 0
	// maxMetadataSize is the maximum size in bytes of the table metadata, of a manifest and of a manifest list.
	maxMetadataSize = 256 << 20
	// maxHistorySize is about the number of bytes that the snapshots may have in the metadata, which every commit
	// rewrites. Beyond that size, the oldest snapshots expire regardless of their age.
	maxHistorySize = 8 << 20
	// maxClockSkew is the time by which a table may be ahead of this broker's clock without a warning.
	maxClockSkew = 10 * time.Minute
)

// Metadata is the content of a metadata file. It omits the fields that Moldau neither reads nor writes.
type Metadata struct {
	FormatVersion      int                     `json:"format-version"`
	UUID               string                  `json:"table-uuid"`
	Location           string                  `json:"location"`
	LastSequenceNumber int64                   `json:"last-sequence-number"`
	LastUpdatedMs      int64                   `json:"last-updated-ms"`
	LastColumnID       int                     `json:"last-column-id"`
	Schemas            []*iceberg.Schema       `json:"schemas"`
	CurrentSchemaID    int                     `json:"current-schema-id"`
	Specs              []iceberg.PartitionSpec `json:"partition-specs"`
	DefaultSpecID      int                     `json:"default-spec-id"`
	LastPartitionID    int                     `json:"last-partition-id"`
	SortOrders         json.RawMessage         `json:"sort-orders"`
	DefaultSortOrderID int                     `json:"default-sort-order-id"`
	Properties         map[string]string       `json:"properties"`
	// CurrentSnapshotID is 0 or -1 if the table has no snapshot.
	CurrentSnapshotID int64          `json:"current-snapshot-id,omitempty"`
	Snapshots         []*Snapshot    `json:"snapshots"`
	SnapshotLog       []logEntry     `json:"snapshot-log"`
	Refs              map[string]ref `json:"refs"`
}

// Snapshot is the state of a table's rows after one commit.
type Snapshot struct {
	ID int64 `json:"snapshot-id"`
	// ParentID is 0 for the first snapshot.
	ParentID       int64             `json:"parent-snapshot-id,omitempty"`
	SequenceNumber int64             `json:"sequence-number"`
	TimestampMs    int64             `json:"timestamp-ms"`
	ManifestList   string            `json:"manifest-list"`
	Summary        map[string]string `json:"summary"`
	SchemaID       int               `json:"schema-id"`
}

// Count returns a number from the snapshot's summary, such as "total-records". It returns 0 if s is nil or lacks it.
func (s *Snapshot) Count(key string) int64 {
	if s == nil {
		return 0
	}
	return parseCount(s.Summary[key])
}

// isAfter reports whether s is newer than t. It reports false if s is nil.
func (s *Snapshot) isAfter(t time.Time) bool { return s != nil && s.TimestampMs > t.UnixMilli() }

// size returns about the number of bytes that the snapshot adds to the metadata.
func (s *Snapshot) size() int {
	const otherFields = 550
	return otherFields + len(s.ManifestList) + len(s.Summary[offsetsKey])
}

func parseCount(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // A missing number is 0.
	return n
}

type logEntry struct {
	SnapshotID  int64 `json:"snapshot-id"`
	TimestampMs int64 `json:"timestamp-ms"`
}

// ref is a branch or a tag.
type ref struct {
	SnapshotID int64  `json:"snapshot-id"`
	Type       string `json:"type"`
}

func newMetadata(location string, schema *iceberg.Schema, properties map[string]string) Metadata {
	return Metadata{
		FormatVersion:   formatVersion,
		UUID:            uuid.NewString(),
		Location:        location,
		LastUpdatedMs:   time.Now().UnixMilli(),
		LastColumnID:    schema.HighestFieldID(),
		Schemas:         []*iceberg.Schema{schema},
		CurrentSchemaID: schema.ID,
		Specs:           []iceberg.PartitionSpec{iceberg.NewPartitionSpecID(UnpartitionedSpecID)},
		LastPartitionID: iceberg.PartitionDataIDStart - 1,
		SortOrders:      json.RawMessage(`[{"order-id":0,"fields":[]}]`),
		Properties:      properties,
		Snapshots:       []*Snapshot{},
		SnapshotLog:     []logEntry{},
		Refs:            map[string]ref{},
	}
}

// check returns an error unless the other methods can rely on the metadata.
func (m *Metadata) check() error {
	if m.FormatVersion != formatVersion {
		return fmt.Errorf("it has format version %d, but Moldau writes only version %d", m.FormatVersion, formatVersion)
	}
	if slices.Contains(m.Schemas, nil) || slices.Contains(m.Snapshots, nil) ||
		m.Schema() == nil || m.Spec() == nil || m.CurrentSnapshotID > 0 && m.Current() == nil {
		return errors.New("its current schema, partition spec or snapshot is missing")
	}
	return nil
}

// Schema returns the current schema.
func (m *Metadata) Schema() *iceberg.Schema { return m.SchemaByID(m.CurrentSchemaID) }

// SchemaByID returns a schema, or nil if the table has none with that ID.
func (m *Metadata) SchemaByID(id int) *iceberg.Schema {
	if i := slices.IndexFunc(m.Schemas, func(s *iceberg.Schema) bool { return s.ID == id }); i >= 0 {
		return m.Schemas[i]
	}
	return nil
}

// Spec returns the partition spec for new data files.
func (m *Metadata) Spec() *iceberg.PartitionSpec { return m.SpecByID(m.DefaultSpecID) }

// SpecByID returns a partition spec, or nil if the table has none with that ID.
func (m *Metadata) SpecByID(id int) *iceberg.PartitionSpec {
	if i := slices.IndexFunc(m.Specs, func(s iceberg.PartitionSpec) bool { return s.ID() == id }); i >= 0 {
		return &m.Specs[i]
	}
	return nil
}

// Current returns the current snapshot, or nil if there is none.
func (m *Metadata) Current() *Snapshot { return m.SnapshotByID(m.CurrentSnapshotID) }

// SnapshotByID returns a snapshot, or nil if the table does not have it.
func (m *Metadata) SnapshotByID(id int64) *Snapshot {
	for _, s := range slices.Backward(m.Snapshots) {
		if s.ID == id {
			return s
		}
	}
	return nil
}

// history returns the current snapshot and its retained ancestors, newest first.
func (m *Metadata) history() (all []*Snapshot) {
	byID := make(map[int64]*Snapshot, len(m.Snapshots))
	for _, s := range m.Snapshots {
		byID[s.ID] = s
	}
	for s := byID[m.CurrentSnapshotID]; s != nil; s = byID[s.ParentID] {
		delete(byID, s.ID) // This ends the loop even if damaged metadata has a cycle.
		all = append(all, s)
	}
	return all
}

// expiry returns the oldest snapshot to keep, and the IDs of its ancestors that no branch or tag names. That snapshot
// is the one that was current at cutoff, or a newer one that fills maxHistorySize. It is nil if there is neither.
func (m *Metadata) expiry(cutoff time.Time) (oldestKept *Snapshot, expired []int64) {
	named := map[int64]bool{}
	for _, r := range m.Refs {
		named[r.SnapshotID] = true
	}
	var size int
	for _, s := range m.history() {
		size += s.size()
		switch {
		case oldestKept == nil && (!s.isAfter(cutoff) || size >= maxHistorySize):
			oldestKept = s
		case oldestKept != nil && !named[s.ID]:
			expired = append(expired, s.ID)
		}
	}
	return oldestKept, expired
}

// NeedsExpiry reports whether a commit without new files would be worthwhile, because it would expire snapshots.
func (m *Metadata) NeedsExpiry(retention time.Duration) bool {
	cutoff := time.Now().Add(-retention)
	kept, expired := m.expiry(cutoff)
	if kept.isAfter(cutoff) {
		return false // The size limit has chosen kept, so each new snapshot would only push out another one.
	}
	// The last condition keeps an idle table from replacing one empty snapshot by another forever.
	return len(expired) > 1 || len(expired) == 1 && kept.Count(addedSize)+kept.Count(removedSize) > 0
}

// ExpiryWarning explains why snapshots do not expire after retention. It returns "" if they do.
func (m *Metadata) ExpiryWarning(retention time.Duration) string {
	cutoff := time.Now().Add(-retention)
	if updated := time.UnixMilli(m.LastUpdatedMs); time.Until(updated) > maxClockSkew {
		return fmt.Sprintf("The time of the last commit, %s, is in the future, so snapshots expire late. Check the "+
			"clocks of the brokers.", updated.UTC().Format(time.DateTime+" UTC"))
	}
	if kept, _ := m.expiry(cutoff); kept.isAfter(cutoff) {
		return fmt.Sprintf("Snapshots expire early, because their metadata has reached %d MiB. Raise "+
			"iceberg.commit.interval.ms, or lower iceberg.snapshot.retention.ms.", maxHistorySize>>20)
	}
	return ""
}

// Change describes the difference between two versions of the metadata. A field with its zero value changes nothing.
type Change struct {
	// Schema becomes the current schema. Its ID must be unused.
	Schema *iceberg.Schema
	// Spec becomes the spec for new files. It is added unless the table has a spec with its ID.
	Spec *iceberg.PartitionSpec

	// snapshot becomes the current snapshot. The other fields are set only together with it.
	snapshot   *Snapshot
	expired    []int64
	properties map[string]string
}

// apply returns the metadata after a change. It does not modify m.
func (m *Metadata) apply(c Change) Metadata {
	next := *m
	next.LastUpdatedMs = max(time.Now().UnixMilli(), m.LastUpdatedMs)
	if c.Schema != nil {
		next.Schemas, next.CurrentSchemaID = append(slices.Clip(m.Schemas), c.Schema), c.Schema.ID
		next.LastColumnID = max(m.LastColumnID, c.Schema.HighestFieldID())
	}
	if c.Spec != nil {
		next.DefaultSpecID = c.Spec.ID()
		if m.SpecByID(c.Spec.ID()) == nil {
			next.Specs = append(slices.Clip(m.Specs), *c.Spec)
			next.LastPartitionID = max(m.LastPartitionID, c.Spec.LastAssignedFieldID())
		}
	}
	if s := c.snapshot; s != nil {
		next.CurrentSnapshotID, next.LastSequenceNumber = s.ID, s.SequenceNumber
		next.LastUpdatedMs = max(next.LastUpdatedMs, s.TimestampMs)
		next.Refs = map[string]ref{mainBranch: {s.ID, "branch"}}
		next.Snapshots, next.SnapshotLog = nil, nil
		for _, kept := range append(slices.Clip(m.Snapshots), s) {
			if !slices.Contains(c.expired, kept.ID) {
				next.Snapshots = append(next.Snapshots, kept)
				next.SnapshotLog = append(next.SnapshotLog, logEntry{kept.ID, kept.TimestampMs})
			}
		}
		next.Properties = map[string]string{}
		maps.Copy(next.Properties, m.Properties)
		maps.Copy(next.Properties, c.properties)
	}
	return next
}
