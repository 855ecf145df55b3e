package catalog

import (
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
)

// View handles one request on a State. Its methods do not modify the State. They collect records instead, and their
// results become valid once Records are appended directly after the State. If a method returns an error, the caller
// must discard the records.
type View struct {
	*State
	// Parse is schema.Parse or a caching wrapper. The View calls it before every expensive step, so a wrapper can abort
	// a timed-out request by returning an error.
	Parse func(schema.Source) (*schema.Schema, error)

	records []Record
	// deletesHighestID is true if the View's pending records delete the version that has the highest schema ID in its
	// schema context.
	deletesHighestID bool
}

const (
	// maxStateSize limits the memory of a State in bytes. Above the limit, the registry rejects additions.
	maxStateSize = 512 << 20
	// MaxImports limits the number of schemas that one schema refers to, directly or indirectly.
	MaxImports = 1000
	// maxOrphansPerWrite limits the number of cleanup tombstones that one write appends to _schemas. These tombstones
	// remove deleted records that log compaction has kept because the original tombstone's key had different bytes (see
	// State.keyEncodings).
	maxOrphansPerWrite = 100
)

// ErrTooManyImports is the error for a schema with more than MaxImports references.
var ErrTooManyImports = Errorf(TooLarge, "The schema refers to more than %d other schemas", MaxImports)

// Records returns the records that the caller must append atomically to _schemas. It returns nil if the request changes
// nothing.
func (v *View) Records() []Record {
	if len(v.records) == 0 {
		return nil
	}
	var orphans []string
	for k, encodings := range v.keyEncodings {
		if !v.has(k) {
			orphans = append(orphans, encodings...)
		}
	}
	sorts.Sort(orphans)
	var first []Record
	if v.deletesHighestID || len(orphans) > 0 {
		first = append(first, Record{Key: []byte(highestIDsKey), Value: marshal(value{HighestIDs: v.highestIDs})})
	}
	for _, orphan := range orphans[:min(len(orphans), maxOrphansPerWrite)] {
		first = append(first, Record{Key: []byte(orphan)})
	}
	return append(first, v.records...)
}

// put adds a _schemas record for the key, or a tombstone if value is nil. If the topic has the same key in other JSON
// serializations, put also adds tombstones for those.
func (v *View) put(k key, value any) {
	r := Record{Key: k.bytes()}
	for _, other := range without(v.keyEncodings[k], string(r.Key)) {
		v.records = append(v.records, Record{Key: []byte(other)})
	}
	if value != nil {
		r.Value = marshal(value)
	}
	v.records = append(v.records, r)
}

// purge permanently deletes a version.
func (v *View) purge(version *Version) {
	v.put(version.key(), nil)
	v.deletesHighestID = v.deletesHighestID || version.ID == v.highestIDs[version.Subject.Context()]
}

// admit checks that the subject is valid and that the registry is not full. It also creates the subject's context if
// necessary.
func (v *View) admit(subject Subject) error {
	if v.size+(len(v.configs)+len(v.modes)+len(v.contexts))*(entrySize+maxSubject) > maxStateSize {
		return Errorf(TooLarge, "The registry has reached its size limit of %d MiB: delete subjects permanently",
			maxStateSize>>20)
	}
	if context := subject.Context(); context != DefaultContext && subject != global && !v.contexts[context] {
		v.put(key{Type: contextKey, Context: context}, value{Tenant: "default", Context: context})
	}
	return subject.check()
}

// Schema parses a version together with all schemas that it refers to.
func (v *View) Schema(version *Version) (*schema.Schema, error) {
	imports, err := v.resolveImports(version.Subject, version.References)
	if err != nil {
		return nil, err
	}
	s, err := v.Parse(schema.Source{Type: version.Type, Text: version.Schema, Imports: imports, Lax: true})
	if err != nil {
		return nil, Errorf(InvalidSchema,
			"Version %d of %s cannot be parsed, so delete it or set the compatibility to NONE: %v",
			version.Version, version.Subject, err)
	}
	return s, nil
}

// resolveImports resolves references recursively. It visits each name only once, so cyclic references terminate.
func (v *View) resolveImports(subject Subject, references []Reference) (imports []schema.Import, _ error) {
	seen := map[string]bool{}
	var follow func(Subject, []Reference) error
	follow = func(from Subject, references []Reference) error {
		for _, r := range references {
			if seen[r.Name] {
				continue
			}
			seen[r.Name] = true
			if len(seen) > MaxImports {
				return ErrTooManyImports
			}
			target, err := v.resolveReference(from, r, All)
			if err == nil {
				err = follow(target.Subject, target.References)
			}
			if err != nil {
				return err
			}
			imports = append(imports, schema.Import{Name: r.Name, Text: target.Schema})
		}
		return nil
	}
	err := follow(subject, references)
	return imports, err
}

func (v *View) resolveReference(from Subject, r Reference, f Filter) (*Version, error) {
	target, err := v.Version(r.Subject.InContext(from.Context()), r.Version, f)
	if err != nil || r.Name == "" {
		return nil, Errorf(InvalidSchema, "Invalid schema: the reference %.200q points to version %d of %.200q, "+
			"which does not exist: register that schema first", r.Name, r.Version, r.Subject)
	}
	return target, nil
}
