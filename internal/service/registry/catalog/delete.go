package catalog

import (
	"cmp"
	"slices"
)

// DeleteSubject soft-deletes a subject's live versions, and gives them. Their ids stay readable.
func (v *View) DeleteSubject(subject Subject) ([]*Version, error) {
	all, live := v.subjects[subject], v.versions(subject, Live)
	switch {
	case len(all) == 0:
		return nil, noSubject(subject)
	case len(live) == 0:
		return nil, Errorf(SubjectSoftDeleted, "Subject '%s' was soft deleted.Set permanent=true to delete permanently", subject)
	}
	// Up to the highest of all: compaction lets this record replace that of an earlier delete.
	v.put(key{Type: deleteSubjectKey, Subject: subject}, value{Subject: subject, Version: all[len(all)-1].Version})
	return live, v.deletable(subject, 0, Live)
}

// PurgeSubject removes a soft-deleted subject for good, with its config and mode, and gives its versions.
func (v *View) PurgeSubject(subject Subject) ([]*Version, error) {
	versions, err := v.Versions(subject, All)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(versions, Live.Takes) {
		return nil, Errorf(SubjectNotSoftDeleted, "Subject '%s' was not deleted first before being permanently deleted", subject)
	}
	for _, version := range versions {
		v.purge(version)
	}
	v.forget(subject)
	return versions, v.deletable(subject, 0, All)
}

// forget removes what is left of a subject without versions.
func (v *View) forget(subject Subject) {
	v.unset(configKey, subject)
	v.unset(modeKey, subject)
}

// DeleteVersion soft-deletes a version, or the Latest that is live, and gives it.
func (v *View) DeleteVersion(subject Subject, number int32) (*Version, error) {
	if old := v.at(key{Subject: subject, Version: number}); old != nil && old.Deleted {
		return nil, Errorf(VersionSoftDeleted, "Subject '%s' Version %d was soft deleted.Set permanent=true to delete permanently", subject, number)
	}
	version, err := v.Version(subject, number, Live)
	if err != nil {
		return nil, err
	}
	v.put(version.key(), version.asDeleted())
	return version, v.deletable(subject, version.Version, Live)
}

// PurgeVersion removes a soft-deleted version for good, and gives it.
func (v *View) PurgeVersion(subject Subject, number int32) (*Version, error) {
	version, err := v.Version(subject, number, All)
	if err != nil {
		return nil, err
	}
	if !version.Deleted {
		return nil, Errorf(VersionNotSoftDeleted, "Subject '%s' Version %d was not deleted first before being permanently deleted", subject, version.Version)
	}
	if v.purge(version); len(v.subjects[subject]) == 1 {
		v.forget(subject)
	}
	return version, v.deletable(subject, version.Version, All)
}

// deletable checks the mode, and that nothing refers to the version, or from outside to the subject if number is 0.
func (v *View) deletable(subject Subject, number int32, f Filter) error {
	referring := slices.DeleteFunc(v.Referring(subject, number, f), func(from *Version) bool { return number == 0 && from.Subject == subject })
	if err := v.writable(subject); err != nil || len(referring) == 0 {
		return err
	}
	return stillReferenced(subject, slices.MinFunc(referring, func(a, b *Version) int { return cmp.Compare(a.ID, b.ID) }))
}

func stillReferenced(subject Subject, from *Version) error {
	return Errorf(StillReferenced, "One or more references exist to the schema of %s, as in the schema with the id %d: delete those first", subject, from.ID)
}

// DeleteContext removes a context that has no subjects.
func (v *View) DeleteContext(context string) error {
	switch {
	case len(v.coveredBy(Subject("").In(context))) > 0:
		return Errorf(ContextNotEmpty, "The context %s is not empty: delete its subjects permanently first", context)
	case !v.contexts[context]:
		return Errorf(SubjectNotFound, "Context '%s' not found.", context)
	}
	v.put(key{Type: contextKey, Context: context}, nil)
	return nil
}
