package catalog

import (
	"iter"
	"maps"
	"slices"

	"moldau.dev/moldau/internal/schema"
)

// Filter chooses versions by whether they are soft-deleted.
type Filter int8

// The filters.
const (
	Live Filter = iota
	All
	DeletedOnly
)

// Takes reports whether the version is chosen.
func (f Filter) Takes(v *Version) bool { return f == All || v.Deleted == (f == DeletedOnly) }

// Latest stands for the number of the highest version.
const Latest int32 = -1

// Subjects lists, in order, those with the prefix. A subject counts as deleted when all its versions are.
func (s *State) Subjects(prefix Subject, f Filter) (subjects []Subject) {
	for subject, versions := range s.subjects {
		if subject.hasPrefix(prefix) && (f == All || slices.ContainsFunc(versions, Live.Takes) == (f == Live)) {
			subjects = append(subjects, subject)
		}
	}
	slices.Sort(subjects)
	return subjects
}

// Contexts lists the contexts in order, of which the default is the first.
func (s *State) Contexts() []string {
	return slices.Compact(append([]string{DefaultContext}, slices.Sorted(maps.Keys(s.contexts))...))
}

// Locate returns the subject or, if the default context lacks it, the first of its name in another.
func (s *State) Locate(subject Subject) Subject {
	for _, context := range s.Contexts() {
		if there := subject.In(context); s.subjects[there] != nil {
			return there
		}
	}
	return subject
}

func (s *State) versions(subject Subject, f Filter) []*Version {
	return slices.DeleteFunc(slices.Clone(s.subjects[subject]), func(v *Version) bool { return !f.Takes(v) })
}

// Versions returns a subject's versions in ascending order, in a slice of their own; or SubjectNotFound.
func (s *State) Versions(subject Subject, f Filter) ([]*Version, error) {
	versions := s.versions(subject, f)
	if len(versions) == 0 && (f == Live || s.subjects[subject] == nil) {
		return nil, noSubject(subject)
	}
	return versions, nil
}

// Version returns one by its number, or Latest; else SubjectNotFound or VersionNotFound.
func (s *State) Version(subject Subject, number int32, f Filter) (*Version, error) {
	versions, err := s.Versions(subject, f)
	if err != nil {
		return nil, err
	}
	if i, found := search(versions, number); found {
		return versions[i], nil
	}
	if number == Latest && len(versions) > 0 {
		return versions[len(versions)-1], nil
	}
	return nil, Errorf(VersionNotFound, "Version %d not found.", number)
}

// Having returns the subject's newest version with that id, soft-deleted or not; or nil.
func (s *State) Having(subject Subject, id schema.ID) *Version {
	for _, v := range slices.Backward(s.subjects[subject]) {
		if id == (schema.ID{Number: v.ID}) || id.GUID == v.GUID {
			return v
		}
	}
	return nil
}

// Uses returns all versions with an id, soft-deleted or not; that of subject, which may be empty,
// first. A number is looked for in the subject's context, or in that which has it under the subject's name.
func (s *State) Uses(id schema.ID, subject Subject) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		context, own := subject.Context(), s.Having(subject, id)
		if own == nil && subject != "" {
			for _, other := range s.Contexts() {
				if own = s.Having(subject.In(other), id); own != nil {
					context = other
					break
				}
			}
		}
		if own != nil && !yield(own) {
			return
		}
		keys := s.guids[id.GUID]
		if id.GUID == (schema.GUID{}) {
			keys = s.ids[contextID{context, id.Number}]
		}
		for _, k := range keys {
			if v := s.at(k); v != own && !yield(v) {
				return
			}
		}
	}
}

// UsesInAllContexts returns the versions of all contexts that have an ID, including the soft-deleted ones.
func (s *State) UsesInAllContexts(id schema.ID) iter.Seq[*Version] {
	if id.GUID != (schema.GUID{}) {
		return s.Uses(id, "")
	}
	return func(yield func(*Version) bool) {
		for _, context := range s.Contexts() {
			for _, k := range s.ids[contextID{context, id.Number}] {
				if !yield(s.at(k)) {
					return
				}
			}
		}
	}
}

// HighestID returns the highest id that a context has ever had.
func (s *State) HighestID(context string) int32 { return s.highestIDs[context] }

// Referring gives, in no order, the versions that refer to a version of the subject, or to any if number is 0.
func (s *State) Referring(subject Subject, number int32, f Filter) (referring []*Version) {
	for from, versions := range s.subjects {
		for _, v := range versions {
			if f.Takes(v) && slices.ContainsFunc(v.References, func(r Reference) bool {
				return (number == 0 || r.Version == number) && r.Subject.In(from.Context()) == subject
			}) {
				referring = append(referring, v)
			}
		}
	}
	return referring
}
