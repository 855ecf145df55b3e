package catalog

import (
	"slices"

	"moldau.dev/moldau/internal/schema"
)

// View is a State for the time of one request. Its methods decide, and change nothing: what they
// answer holds once Records are the next in the topic. After an error the records count for nothing.
type View struct {
	*State
	// Parse is schema.Parse, or a cache of it. It comes before all work that may be long, so it can
	// end a request that has run out of time.
	Parse func(schema.Source) (*schema.Schema, error)

	records []Record
	// forgetsHighest says that the records remove a version with the highest id of its context.
	forgetsHighest bool
}

const (
	// maxStateSize bounds the memory of a State, in bytes: beyond it nothing is added.
	maxStateSize = 512 << 20
	// MaxImports bounds the schemas that one refers to, directly or not.
	MaxImports = 1000
	// maxSweep bounds the orphans that one write removes on its way.
	maxSweep = 100
)

// ErrTooManyImports is the error for a schema with more than MaxImports references.
var ErrTooManyImports = Errorf(TooLarge, "The schema refers to more than %d others", MaxImports)

// Records gives what is to be appended, all or nothing; none if the request changes nothing.
func (v *View) Records() []Record {
	if len(v.records) == 0 {
		return nil
	}
	var orphans []string
	for k, spellings := range v.spellings {
		if !v.has(k) {
			orphans = append(orphans, spellings...)
		}
	}
	slices.Sort(orphans)
	var first []Record
	if v.forgetsHighest || len(orphans) > 0 {
		first = append(first, Record{Key: []byte(highestIDsKey), Value: marshal(value{HighestIDs: v.highestIDs})})
	}
	for _, orphan := range orphans[:min(len(orphans), maxSweep)] {
		first = append(first, Record{Key: []byte(orphan)})
	}
	return append(first, v.records...)
}

// put writes a value, or removes it if that is nil, so that no other bytes of the key keep one.
func (v *View) put(k key, value any) {
	r := Record{Key: k.bytes()}
	for _, other := range without(v.spellings[k], string(r.Key)) {
		v.records = append(v.records, Record{Key: []byte(other)})
	}
	if value != nil {
		r.Value = marshal(value)
	}
	v.records = append(v.records, r)
}

// purge removes a version for good.
func (v *View) purge(version *Version) {
	v.put(version.key(), nil)
	v.forgetsHighest = v.forgetsHighest || version.ID == v.highestIDs[version.Subject.Context()]
}

// admit checks that something may be added under the subject, and makes its context known.
func (v *View) admit(subject Subject) error {
	if v.size+(len(v.configs)+len(v.modes)+len(v.contexts))*(entrySize+maxSubject) > maxStateSize {
		return Errorf(TooLarge, "The registry is full, with %d MiB: delete subjects permanently", maxStateSize>>20)
	}
	if context := subject.Context(); context != DefaultContext && subject != global && !v.contexts[context] {
		v.put(key{Type: contextKey, Context: context}, value{Tenant: "default", Context: context})
	}
	return subject.check()
}

// Schema parses a version with all that it refers to.
func (v *View) Schema(version *Version) (*schema.Schema, error) {
	imports, err := v.imports(version.Subject, version.References)
	if err != nil {
		return nil, err
	}
	s, err := v.Parse(schema.Source{Type: version.Type, Text: version.Schema, Imports: imports, Lax: true})
	if err != nil {
		return nil, Errorf(InvalidSchema, "Version %d of %s cannot be read, so delete it or set the compatibility to NONE: %v", version.Version, version.Subject, err)
	}
	return s, nil
}

// imports follows references. Each name counts once, which also ends cycles.
func (v *View) imports(subject Subject, references []Reference) (imports []schema.Import, _ error) {
	seen := map[string]bool{}
	var follow func(Subject, []Reference) error
	follow = func(from Subject, references []Reference) error {
		for _, r := range references {
			if seen[r.Name] {
				continue
			}
			if seen[r.Name] = true; len(seen) > MaxImports {
				return ErrTooManyImports
			}
			target, err := v.referenced(from, r, All)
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

func (v *View) referenced(from Subject, r Reference, f Filter) (*Version, error) {
	target, err := v.Version(r.Subject.In(from.Context()), r.Version, f)
	if err != nil || r.Name == "" {
		return nil, Errorf(InvalidSchema, "Invalid schema: the reference %.200q is to version %d of %.200q, which does not exist: register that first", r.Name, r.Version, r.Subject)
	}
	return target, nil
}
