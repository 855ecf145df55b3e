package catalog

import (
	"cmp"
	"slices"
)

// DeleteSubject soft-deletes the live versions of a subject and returns them. Their schemas remain readable by ID.
func (v *View) DeleteSubject(subject Subject) ([]*Version, error) {
	all, live := v.subjects[subject], v.versions(subject, Live)
	switch {
	case len(all) == 0:
		return nil, subjectNotFoundError(subject)
	case len(live) == 0:
		return nil, Errorf(SubjectSoftDeleted, "Subject '%s' was soft deleted.Set permanent=true to delete permanently",
			subject)
	}
	// Store the highest version number, including soft-deleted versions. Log compaction removes any earlier
	// DELETE_SUBJECT record, so this record must also cover the versions that the earlier one deleted.
	v.put(key{Type: deleteSubjectKey, Subject: subject}, value{Subject: subject, Version: all[len(all)-1].Version})
	return live, v.checkDeletable(subject, 0, Live)
}

// PurgeSubject permanently deletes a soft-deleted subject with its config and mode, and returns its versions.
func (v *View) PurgeSubject(subject Subject) ([]*Version, error) {
	versions, err := v.Versions(subject, All)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(versions, Live.Matches) {
		return nil, Errorf(SubjectNotSoftDeleted, "Subject '%s' was not deleted first before being permanently deleted",
			subject)
	}
	for _, version := range versions {
		v.purge(version)
	}
	v.removeSettings(subject)
	return versions, v.checkDeletable(subject, 0, All)
}

// removeSettings removes the config and the mode of a subject.
func (v *View) removeSettings(subject Subject) {
	v.unset(configKey, subject)
	v.unset(modeKey, subject)
}

// DeleteVersion soft-deletes a version and returns it. Latest selects the highest live version.
func (v *View) DeleteVersion(subject Subject, number int32) (*Version, error) {
	if old := v.at(key{Subject: subject, Version: number}); old != nil && old.Deleted {
		return nil, Errorf(VersionSoftDeleted,
			"Subject '%s' Version %d was soft deleted.Set permanent=true to delete permanently", subject, number)
	}
	version, err := v.Version(subject, number, Live)
	if err != nil {
		return nil, err
	}
	v.put(version.key(), version.asDeleted())
	return version, v.checkDeletable(subject, version.Version, Live)
}

// PurgeVersion permanently deletes a soft-deleted version and returns it.
func (v *View) PurgeVersion(subject Subject, number int32) (*Version, error) {
	version, err := v.Version(subject, number, All)
	if err != nil {
		return nil, err
	}
	if !version.Deleted {
		return nil, Errorf(VersionNotSoftDeleted,
			"Subject '%s' Version %d was not deleted first before being permanently deleted", subject, version.Version)
	}
	v.purge(version)
	if len(v.subjects[subject]) == 1 {
		v.removeSettings(subject)
	}
	return version, v.checkDeletable(subject, version.Version, All)
}

// checkDeletable returns an error if the subject is read-only or another schema refers to the version. If number is 0,
// it checks for references from other subjects to any version.
func (v *View) checkDeletable(subject Subject, number int32, f Filter) error {
	referring := slices.DeleteFunc(v.ReferringVersions(subject, number, f), func(from *Version) bool {
		return number == 0 && from.Subject == subject
	})
	if err := v.checkWritable(subject); err != nil || len(referring) == 0 {
		return err
	}
	return stillReferencedError(subject,
		slices.MinFunc(referring, func(a, b *Version) int { return cmp.Compare(a.ID, b.ID) }))
}

func stillReferencedError(subject Subject, from *Version) error {
	return Errorf(StillReferenced, "One or more references exist to the schema of %s, for example from the schema "+
		"with id %d: delete the referring schemas first", subject, from.ID)
}

// DeleteContext removes a context that has no subjects.
func (v *View) DeleteContext(context string) error {
	switch {
	case len(v.versionsInScope(Subject("").InContext(context))) > 0:
		return Errorf(ContextNotEmpty, "The context %s is not empty: delete its subjects permanently first", context)
	case !v.contexts[context]:
		return Errorf(SubjectNotFound, "Context '%s' not found.", context)
	}
	v.put(key{Type: contextKey, Context: context}, nil)
	return nil
}
