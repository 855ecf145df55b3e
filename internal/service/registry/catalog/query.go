package catalog

import (
	"iter"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
)

// Filter selects versions by whether they are soft-deleted.
type Filter int8

// These filters select the versions that are not deleted, all versions, or only the soft-deleted versions.
const (
	Live Filter = iota
	All
	DeletedOnly
)

// Matches reports whether the filter selects the version.
func (f Filter) Matches(v *Version) bool { return f == All || v.Deleted == (f == DeletedOnly) }

// Latest is the version number that selects the highest version of a subject.
const Latest int32 = -1

// Subjects returns the sorted subjects that have the prefix. A subject counts as deleted if all its versions are
// soft-deleted.
func (s *State) Subjects(prefix Subject, f Filter) (subjects []Subject) {
	for subject, versions := range s.subjects {
		if subject.hasPrefix(prefix) && (f == All || slices.ContainsFunc(versions, Live.Matches) == (f == Live)) {
			subjects = append(subjects, subject)
		}
	}
	sorts.Sort(subjects)
	return subjects
}

// Contexts returns the sorted names of all contexts. The default context is first.
func (s *State) Contexts() []string {
	return slices.Compact(append([]string{DefaultContext}, sorts.SortedKeys(s.contexts)...))
}

// Locate returns subject if it exists. If an unqualified subject does not exist in the default context, Locate returns
// the subject of that name in the first context that has one.
func (s *State) Locate(subject Subject) Subject {
	for _, context := range s.Contexts() {
		if qualified := subject.InContext(context); s.subjects[qualified] != nil {
			return qualified
		}
	}
	return subject
}

func (s *State) versions(subject Subject, f Filter) []*Version {
	return slices.DeleteFunc(slices.Clone(s.subjects[subject]), func(v *Version) bool { return !f.Matches(v) })
}

// Versions returns a new slice with the versions of a subject in ascending order. It fails with SubjectNotFound if the
// subject does not exist.
func (s *State) Versions(subject Subject, f Filter) ([]*Version, error) {
	versions := s.versions(subject, f)
	if len(versions) == 0 && (f == Live || s.subjects[subject] == nil) {
		return nil, subjectNotFoundError(subject)
	}
	return versions, nil
}

// Version returns the version with the given number, which may be Latest. It fails with SubjectNotFound or
// VersionNotFound.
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

// VersionWithID returns the newest version of the subject that has the given ID, even if it is soft-deleted. It returns
// nil if there is none.
func (s *State) VersionWithID(subject Subject, id schema.ID) *Version {
	for _, v := range slices.Backward(s.subjects[subject]) {
		if id == (schema.ID{Number: v.ID}) || id.GUID == v.GUID {
			return v
		}
	}
	return nil
}

// VersionsWithID returns all subject versions that use the given schema ID, including soft-deleted ones. If subject is
// not empty and uses the ID, its version comes first. A numeric ID is looked up in the schema context of subject, or
// else in the first context where a subject of the same name uses that ID.
func (s *State) VersionsWithID(id schema.ID, subject Subject) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		context, own := subject.Context(), s.VersionWithID(subject, id)
		if own == nil && subject != "" {
			for _, other := range s.Contexts() {
				own = s.VersionWithID(subject.InContext(other), id)
				if own != nil {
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

// VersionsWithIDInAllContexts returns the subject versions that use the given schema ID in any schema context,
// including soft-deleted versions.
func (s *State) VersionsWithIDInAllContexts(id schema.ID) iter.Seq[*Version] {
	if id.GUID != (schema.GUID{}) {
		return s.VersionsWithID(id, "")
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

// HighestID returns the highest ID that was ever assigned in a context.
func (s *State) HighestID(context string) int32 { return s.highestIDs[context] }

// ReferringVersions returns the versions that refer to the given version of the subject, in no particular order. If
// number is 0, references to any version count.
func (s *State) ReferringVersions(subject Subject, number int32, f Filter) (referring []*Version) {
	for from, versions := range s.subjects {
		for _, v := range versions {
			if f.Matches(v) && slices.ContainsFunc(v.References, func(r Reference) bool {
				return (number == 0 || r.Version == number) && r.Subject.InContext(from.Context()) == subject
			}) {
				referring = append(referring, v)
			}
		}
	}
	return referring
}
