package catalog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"

	"moldau.dev/moldau/internal/base/jackson"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
)

// State is the content of the registry after replaying records of _schemas. It is immutable. The zero value represents
// an empty topic.
//
// Successive states share slices. A later state may append to a shared slice, but must copy it for any other change.
type State struct {
	// subjects holds the versions of each subject in ascending order, including soft-deleted versions.
	subjects map[Subject][]*Version
	ids      map[contextID][]key
	guids    map[schema.GUID][]key
	// highestIDs holds the highest ID that was ever assigned in each context. Its values never decrease.
	highestIDs map[string]int32
	// usedIDs is the highest ID that a cluster may have assigned in any context before this one was restored. Records
	// and caches outside the cluster may still have such IDs, so they are not assigned again.
	usedIDs  int32
	contexts map[string]bool
	configs  map[Subject]Config
	modes    map[Subject]Mode
	// keyEncodings lists the JSON serializations of each record key that still have a value in _schemas. A key that
	// exists only in its standard serialization has no entry.
	//
	// Log compaction compares keys as bytes, so deleting a key needs one tombstone per serialization. Otherwise the
	// deleted value would reappear after compaction.
	keyEncodings map[key][]string
	// size is an estimate of the memory used by versions and configs, in bytes.
	size int
}

type contextID struct {
	context string
	id      int32
}

// entrySize is the approximate memory overhead of an entry in bytes, in addition to the size of its record.
const entrySize = 600

// Replay returns the state that results from applying the records. It does not retain the records. Like Confluent's
// registry, it skips records that it cannot parse, and it returns an error for each of them.
//
// Replay copies the maps of the state, so pass many records at once. Call it at most once on each state.
func (s *State) Replay(records []Record) (_ *State, skipped []error) {
	next := &State{
		subjects:     clone(s.subjects),
		ids:          clone(s.ids),
		guids:        clone(s.guids),
		highestIDs:   clone(s.highestIDs),
		usedIDs:      s.usedIDs,
		contexts:     clone(s.contexts),
		configs:      clone(s.configs),
		modes:        clone(s.modes),
		keyEncodings: clone(s.keyEncodings),
		size:         s.size,
	}
	for _, r := range records {
		if err := next.replay(r); err != nil {
			skipped = append(skipped, fmt.Errorf("record with the key %.200q: %w", r.Key, err))
		}
	}
	return next, skipped
}

// SkipIDs returns the record after which the next count IDs are never assigned. It returns false if too few remain.
func (s *State) SkipIDs(count int32) (_ Record, ok bool) {
	highest := s.usedIDs
	for _, id := range s.highestIDs {
		highest = max(highest, id)
	}
	const key, reserve = `{"magic":0,"keytype":"NOOP","subject":"moldau-copy"}`, 1_000_000
	r := Record{Key: []byte(key), Value: marshal(value{UsedIDs: highest + count})}
	return r, int64(highest)+int64(count) < math.MaxInt32-reserve
}

func clone[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return map[K]V{}
	}
	return maps.Clone(m)
}

func (s *State) replay(r Record) error {
	var k key
	if err := json.Unmarshal(r.Key, &k); err != nil {
		return err
	}
	if k.Type == schemaKey {
		return s.replayVersion(k, r)
	}
	var v value
	present := r.Value != nil
	if err := jackson.Unmarshal(r.Value, &v); err != nil && present {
		return err
	}
	switch k.Type {
	case configKey:
		s.size += len(marshal(v.Config)) - len(marshal(s.configs[k.Subject]))
		s.trackKeyEncoding(k, r, store(s.configs, k.Subject, v.Config, present))
	case modeKey:
		s.trackKeyEncoding(k, r, store(s.modes, k.Subject, v.Mode, present))
	case contextKey:
		s.trackKeyEncoding(k, r, store(s.contexts, k.Context, true, present))
	case deleteSubjectKey:
		s.softDelete(k.Subject, v.Version)
	case clearSubjectKey:
		for _, version := range s.versionsInScope(k.Subject) {
			if present && version.Deleted {
				s.remove(version)
				s.trackKeyEncoding(version.key(), Record{}, true)
			}
		}
	case noopKey:
		s.usedIDs = max(s.usedIDs, v.UsedIDs)
		for context, id := range v.HighestIDs {
			s.highestIDs[context] = max(s.highestIDs[context], id)
		}
	}
	return nil
}

// store sets m[k] to v if present is true, and deletes the entry otherwise. It reports whether the entry existed
// before.
func store[K comparable, V any](m map[K]V, k K, v V, present bool) (existed bool) {
	_, existed = m[k]
	if present {
		m[k] = v
	} else {
		delete(m, k)
	}
	return existed
}

func (s *State) trackKeyEncoding(k key, r Record, existed bool) {
	standard, encodings := k.bytes(), s.keyEncodings[k]
	if encodings == nil && bytes.Equal(r.Key, standard) {
		return
	}
	if encodings == nil && existed {
		encodings = []string{string(standard)}
	}
	encodings = without(encodings, string(r.Key))
	if r.Value != nil {
		encodings = append(encodings, string(r.Key))
	}
	store(s.keyEncodings, k, encodings, len(encodings) > 0)
}

func (s *State) has(k key) (exists bool) {
	switch k.Type {
	case configKey:
		_, exists = s.configs[k.Subject]
	case modeKey:
		_, exists = s.modes[k.Subject]
	case contextKey:
		exists = s.contexts[k.Context]
	default:
		exists = s.at(k) != nil
	}
	return exists
}

func without[T comparable](list []T, item T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(other T) bool { return other == item })
}

func (s *State) replayVersion(k key, r Record) error {
	v := &Version{TimestampMs: r.TimestampMs, size: len(r.Value)}
	if err := jackson.Unmarshal(r.Value, v); err != nil && r.Value != nil {
		return err
	}
	old := s.at(k)
	if old != nil {
		s.remove(old)
	}
	s.trackKeyEncoding(k, r, old != nil)
	if r.Value == nil {
		return nil
	}
	v.Subject, v.Version, v.GUID = k.Subject, k.Version, v.guid()
	copy(v.GUID[:], v.MD5)
	if v.Type == schema.Avro {
		v.Type = ""
	}
	versions, id := s.subjects[v.Subject], contextID{v.Subject.Context(), v.ID}
	i, _ := search(versions, v.Version)
	if i < len(versions) {
		versions = slices.Clone(versions)
	}
	s.subjects[v.Subject] = slices.Insert(versions, i, v)
	s.ids[id] = append(s.ids[id], v.key())
	s.guids[v.GUID] = append(s.guids[v.GUID], v.key())
	s.highestIDs[id.context] = max(s.highestIDs[id.context], v.ID)
	s.size += v.size + entrySize
	return nil
}

func (s *State) remove(v *Version) {
	removeFromList(s.subjects, v.Subject, v)
	removeFromList(s.ids, contextID{v.Subject.Context(), v.ID}, v.key())
	removeFromList(s.guids, v.GUID, v.key())
	s.size -= v.size + entrySize
}

func removeFromList[K, V comparable](m map[K][]V, k K, item V) {
	rest := without(m[k], item)
	store(m, k, rest, len(rest) > 0)
}

func (s *State) softDelete(subject Subject, upTo int32) {
	versions := slices.Clone(s.subjects[subject])
	for i, v := range versions {
		if v.Version <= upTo {
			versions[i] = v.asDeleted()
		}
	}
	store(s.subjects, subject, versions, len(versions) > 0)
}

func (v *Version) asDeleted() *Version {
	deleted := *v
	deleted.Deleted = true
	return &deleted
}

func search(versions []*Version, number int32) (int, bool) {
	return slices.BinarySearchFunc(versions, number, func(v *Version, number int32) int {
		return cmp.Compare(v.Version, number)
	})
}

func (s *State) at(k key) *Version {
	versions := s.subjects[k.Subject]
	if i, found := search(versions, k.Version); found {
		return versions[i]
	}
	return nil
}

// versionsInScope returns the versions of a subject, or of all subjects in a context.
func (s *State) versionsInScope(scope Subject) (versions []*Version) {
	if scope.Name() != "" {
		return s.subjects[scope]
	}
	for _, subject := range sorts.SortedKeys(s.subjects) {
		if scope.covers(subject) {
			versions = append(versions, s.subjects[subject]...)
		}
	}
	return versions
}
