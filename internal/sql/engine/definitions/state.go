// Package definitions is the pure core of the SQL engine. It has the streams, tables, types and persistent queries of a
// service, and the rules for changing them. A decision returns records, and a State changes only by applying records.
//
// Each record is the complete JSON of one object, or a tombstone. Its key is source/NAME, type/NAME, query/ID or
// cleanup/ID. No record depends on an earlier one, so compaction does not change the result.
//
// In ksqlDB: MetaStore, and the command topic.
package definitions

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/types"
)

// State holds the definitions at one offset of their topic. A published State and its objects are immutable.
type State struct {
	// Offset is the offset of the next record to apply.
	Offset int64
	// Mirror names the mirror that makes the definitions read-only, or is empty. All queries are then paused, and their
	// groups and topics must not be changed.
	Mirror   string
	Sources  map[string]*Source
	Types    map[string]*Type
	Queries  map[string]*Query
	Cleanups map[string]*Cleanup
	// sizes has the bytes of each record, by key.
	sizes map[string]int
}

// Source is the definition of a stream or a table.
type Source struct {
	*catalog.Source
	Owner     string `json:"owner"`
	Statement string `json:"statement"`
	// Settings holds the properties with which Statement ran. It is nil for a source from release 0.2.
	Settings map[string]string `json:"settings,omitempty"`
	// Inputs holds the topics of the sources that Statement names.
	Inputs []string `json:"inputs,omitempty"`
	// QueryID identifies the query that maintains the source. It is empty if there is none.
	QueryID string `json:"queryId,omitempty"`
}

// Type is the result of CREATE TYPE.
type Type struct {
	types.Field
	Owner string `json:"owner"`
}

// Cleanup lists what a removed definition has left in the cluster. It is written in the same transaction as the
// removal, and deleted when the work is done, so a crash cannot leave anything behind.
type Cleanup struct {
	ID string `json:"id"`
	// Groups holds the streams groups to delete with their internal topics.
	Groups []string `json:"groups,omitempty"`
	// Topics holds the IDs of the topics to delete afterwards, by name. The ID protects a later topic of the same name
	// from a node that is slow. It is zero for an internal topic, whose name is never used again.
	Topics map[string][16]byte `json:"topics,omitempty"`
	// User is the user who has asked for the deletion of a topic, if any.
	User usertag.User `json:"user,omitzero"`
}

// Record sets the object with a key, or deletes it if Value is nil.
type Record struct {
	Key   string
	Value any
}

const (
	sourcePrefix  = "source/"
	typePrefix    = "type/"
	queryPrefix   = "query/"
	cleanupPrefix = "cleanup/"
)

// Record returns the record that stores the source.
func (s *Source) Record() Record { return Record{sourcePrefix + s.Name, s} }

// Record returns the record that stores the type.
func (t *Type) Record() Record { return Record{typePrefix + t.Name, t} }

// Record returns the record that stores the query.
func (q *Query) Record() Record { return Record{queryPrefix + q.ID, q} }

// Record returns the record that stores the cleanup.
func (c *Cleanup) Record() Record { return Record{cleanupPrefix + c.ID, c} }

// Tombstone returns the record that deletes the object of r.
func (r Record) Tombstone() Record { return Record{Key: r.Key} }

// Encode returns the value of the record in the topic.
func (r Record) Encode() ([]byte, error) {
	if r.Value == nil {
		return nil, nil
	}
	return json.Marshal(r.Value)
}

// NewState returns a State without definitions.
func NewState() *State {
	return &State{
		Sources: map[string]*Source{}, Types: map[string]*Type{},
		Queries: map[string]*Query{}, Cleanups: map[string]*Cleanup{}, sizes: map[string]int{},
	}
}

// Clone returns a State to which the caller may apply records. It shares the objects, so an object that has the same
// address in two states has not changed.
func (s *State) Clone() *State {
	return &State{
		s.Offset, s.Mirror, maps.Clone(s.Sources), maps.Clone(s.Types), maps.Clone(s.Queries), maps.Clone(s.Cleanups),
		maps.Clone(s.sizes),
	}
}

// Apply applies an encoded record. It ignores an unknown kind of key, which a later version may have written. A
// malformed record counts as a tombstone, because compaction will remove the record before it.
func (s *State) Apply(offset int64, key string, value []byte) error {
	s.sizes[key] = len(key) + len(value)
	if value == nil {
		delete(s.sizes, key)
	}
	kind, name, _ := strings.Cut(key, "/")
	switch kind + "/" {
	case sourcePrefix:
		return apply(s.Sources, name, value, func(s *Source) bool { return s.Source != nil && s.Name == name })
	case typePrefix:
		return apply(s.Types, name, value, func(t *Type) bool { return t.Type != nil && t.Name == name })
	case queryPrefix:
		return apply(s.Queries, name, value, func(q *Query) bool {
			q.Revision = offset
			return q.isComplete() && q.ID == name
		})
	case cleanupPrefix:
		return apply(s.Cleanups, name, value, func(c *Cleanup) bool { return c.ID == name })
	}
	return nil
}

// PauseCopy pauses the query of the record that Apply has just applied, if there is one. The caller uses it for a
// record that a restore or a mirror has copied from another cluster, in which the query may still run.
func (s *State) PauseCopy(key string) {
	if id, isQuery := strings.CutPrefix(key, queryPrefix); isQuery && s.Queries[id] != nil && !s.Queries[id].IsPaused {
		s.Queries[id].IsPaused, s.Queries[id].IsCopied = true, true
	}
}

func apply[T any](objects map[string]*T, name string, value []byte, isValid func(*T) bool) error {
	delete(objects, name)
	if value == nil {
		return nil
	}
	object := new(T)
	if err := json.Unmarshal(value, object); err != nil {
		return err
	}
	if !isValid(object) {
		return errors.New("the definition is incomplete")
	}
	objects[name] = object
	return nil
}

// Sorted returns the objects of one of the maps of a State in the order of their names.
func Sorted[T any](objects map[string]*T) []*T {
	sorted := make([]*T, 0, len(objects))
	for _, name := range sorts.SortedKeys(objects) {
		sorted = append(sorted, objects[name])
	}
	return sorted
}

// Owned returns the number of sources and types, and the number of queries, that a principal owns.
func (s *State) Owned(principal string) (names, queries int) {
	for _, source := range s.Sources {
		if source.Owner == principal {
			names++
		}
	}
	for _, t := range s.Types {
		if t.Owner == principal {
			names++
		}
	}
	for _, q := range s.Queries {
		if q.Owner == principal {
			queries++
		}
	}
	return names, queries
}

// OwnedSize returns the stored bytes of a principal's types, and of its sources and queries.
func (s *State) OwnedSize(principal string) (ofTypes, ofOthers int64) {
	sizeOf := func(owner string, r Record) int64 {
		if owner != principal {
			return 0
		}
		return int64(s.sizes[r.Key])
	}
	for _, t := range s.Types {
		ofTypes += sizeOf(t.Owner, t.Record())
	}
	for _, source := range s.Sources {
		ofOthers += sizeOf(source.Owner, source.Record())
	}
	for _, q := range s.Queries {
		ofOthers += sizeOf(q.Owner, q.Record())
	}
	return ofTypes, ofOthers
}

// Dependents returns the queries that read or write a source, except for the query that maintains it.
func (s *State) Dependents(source *Source) []*Query {
	return slices.DeleteFunc(Sorted(s.Queries), func(q *Query) bool {
		return q.ID == source.QueryID || !q.Reads(source.Name) && q.Target != source.Name
	})
}

// IsTopicShared reports whether the topic of a source is also used by another source, or by a query other than the one
// that maintains the source.
func (s *State) IsTopicShared(source *Source) bool {
	for _, other := range s.Sources {
		if other != source && other.Topic == source.Topic {
			return true
		}
	}
	for _, q := range s.Queries {
		if q.ID != source.QueryID && slices.Contains(q.Topics(), source.Topic) {
			return true
		}
	}
	return false
}

// IsDeleting reports whether a cleanup is going to delete a topic.
func (s *State) IsDeleting(topic string) bool {
	for _, c := range s.Cleanups {
		if _, ok := c.Topics[topic]; ok {
			return true
		}
	}
	return false
}

// FormsCycle reports whether the output of a new query would reach its own input, directly or through other queries.
// One record could then fill the disks.
func (s *State) FormsCycle(v *Version) bool {
	downstream := map[string][]string{}
	for _, q := range s.Queries {
		for _, other := range q.Versions() {
			for _, input := range other.Inputs() {
				downstream[input] = append(downstream[input], other.Outputs()...)
			}
		}
	}
	for pending := v.Outputs(); len(pending) > 0; pending = pending[1:] {
		if slices.Contains(v.Inputs(), pending[0]) {
			return true
		}
		pending = append(pending, downstream[pending[0]]...)
		delete(downstream, pending[0])
	}
	return false
}

// Terminate returns the records that remove a query. Its stream or table stays.
func (s *State) Terminate(q *Query) []Record {
	records := []Record{q.Record().Tombstone(), q.cleanup().Record()}
	if source := s.Sources[q.Target]; source != nil && source.QueryID == q.ID {
		detached := *source
		detached.QueryID = ""
		records = append(records, detached.Record())
	}
	return records
}

// Transfer returns the records that make a user the owner of a query and of the source that it maintains, and the
// creator of all its versions. The query keeps its groups, and so its offsets and its state.
func (s *State) Transfer(q Query, principal string, knownAtMs int64) []Record {
	if q.Replacement != nil {
		q.Replacement = new(*q.Replacement)
		q.Replacement.Source.Owner = principal
	}
	q.Owner = principal
	for _, v := range q.Versions() {
		v.Creator, v.CreatorKnownAtMs = principal, knownAtMs
	}
	records := []Record{q.Record()}
	if source := s.Sources[q.Target]; source != nil && source.QueryID == q.ID {
		transferred := *source
		transferred.Owner = principal
		records = append(records, transferred.Record())
	}
	return records
}

// Drop returns the records that remove a source and the query that maintains it. If topicID is not nil, they also
// schedule the deletion of its topic for the user.
func (s *State) Drop(source *Source, topicID *[16]byte, user usertag.User) []Record {
	records := []Record{source.Record().Tombstone()}
	cleanup := &Cleanup{ID: source.Topic, Topics: map[string][16]byte{}}
	if q := s.Queries[source.QueryID]; q != nil {
		records, cleanup = append(records, q.Record().Tombstone()), q.cleanup()
	}
	if topicID != nil {
		cleanup.Topics[source.Topic], cleanup.User = *topicID, user
	}
	if len(cleanup.Groups)+len(cleanup.Topics) > 0 {
		records = append(records, cleanup.Record())
	}
	return records
}

// HasGroup reports whether a streams group belongs to a version of a query.
func (s *State) HasGroup(group string) bool {
	for _, q := range s.Queries {
		if slices.ContainsFunc(q.Versions(), func(v *Version) bool { return v.Group == group }) {
			return true
		}
	}
	return false
}

// HasJob reports whether the nodes must run exactly this job.
func (s *State) HasJob(job Job) bool {
	q := s.Queries[job.QueryID]
	return q != nil && slices.ContainsFunc(q.Jobs(), func(other Job) bool { return reflect.DeepEqual(job, other) })
}
