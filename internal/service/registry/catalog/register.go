package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
)

// Proposal is a schema that a client registers, looks up or checks for compatibility.
type Proposal struct {
	Content
	// Version is the requested version number. It must be 0, Latest or the subject's next version number, and Latest
	// means the next one. ID may be set only in IMPORT mode.
	Version       int32         `json:"version,omitempty"`
	ID            *int32        `json:"id,omitempty"`
	AddTags       []schema.Tags `json:"schemaTagsToAdd,omitempty"`
	RemoveTags    []schema.Tags `json:"schemaTagsToRemove,omitempty"`
	PropagateTags bool          `json:"propagateSchemaTags,omitempty"`

	Normalize bool `json:"-"`
	// Force skips the compatibility check.
	Force bool `json:"-"`
}

// candidate is a proposal that has been parsed and converted to its stored form.
type candidate struct {
	// submitted is the schema with only the metadata and rules that the client sent. merged also includes the metadata
	// and rules inherited from the subject's config and its previous version.
	submitted, merged Content
	parsed            *schema.Schema
	config            Config
}

// prepare parses the schema that a client has submitted, and merges in the inherited metadata and rules. The subject
// versions that the schema references must match f.
func (v *View) prepare(subject Subject, p Proposal, f Filter) (*candidate, error) {
	previous, err := v.Version(subject, Latest, Live)
	if err != nil {
		previous = new(Version)
	}
	if strings.TrimSpace(p.Schema) == "" {
		if err != nil ||
			p.Metadata == nil && p.RuleSet == nil && p.Version == 0 && len(p.AddTags)+len(p.RemoveTags) == 0 {
			return nil, Errorf(InvalidSchema, "Empty schema")
		}
		p.Type = previous.Type
		p.Schema = previous.Schema
		p.References = previous.References
	}
	c := &candidate{
		config:    v.Config(subject),
		submitted: Content{Metadata: mergeMetadata(p.Metadata), RuleSet: mergeRules(p.RuleSet)},
	}
	for _, r := range p.References {
		target, err := v.resolveReference(subject, r, f)
		if err != nil {
			return nil, err
		}
		c.submitted.References = append(c.submitted.References, Reference{r.Name, r.Subject, target.Version})
	}
	p.References = c.submitted.References
	if c.parsed, err = v.parseProposal(subject, p, previous); err != nil {
		return nil, err
	}
	// An import copies a schema from another registry together with its ID, so the text is not normalized.
	c.submitted.Schema = c.parsed.Text()
	if (p.Normalize || isTrue(c.config.Normalize)) && v.Mode(subject) != Import {
		c.submitted.Schema = c.parsed.Normalized()
		sorts.SortStableFunc(c.submitted.References, func(a, b Reference) int {
			return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
		})
	}
	if p.Type != schema.Avro {
		c.submitted.Type = p.Type
	}
	c.merged = c.submitted
	c.merged.Metadata = mergeMetadata(c.config.DefaultMetadata, cmp.Or(p.Metadata, previous.Metadata.withVersion("")),
		c.config.OverrideMetadata)
	c.merged.RuleSet = mergeRules(c.config.DefaultRuleSet, cmp.Or(p.RuleSet, previous.RuleSet),
		c.config.OverrideRuleSet)
	return c, p.RuleSet.check()
}

func (v *View) parseProposal(subject Subject, p Proposal, previous *Version) (*schema.Schema, error) {
	imports, err := v.resolveImports(subject, p.References)
	if err != nil {
		return nil, err
	}
	var inherited []schema.Tags
	if p.PropagateTags && previous.Schema != "" {
		before, err := v.Schema(previous)
		if err != nil {
			return nil, err
		}
		inherited = before.Tags()
	}
	parsed, err := v.Parse(schema.Source{Type: p.Type, Text: p.Schema, Imports: imports, Lax: true})
	if err == nil && len(inherited)+len(p.AddTags)+len(p.RemoveTags) > 0 {
		parsed, err = parsed.Retag(inherited, p.AddTags, p.RemoveTags)
	}
	return parsed, invalidSchemaError(p.Type, err)
}

// validate checks that a new schema is valid. The check is lax in IMPORT mode and if validateNewSchemas is false. It
// parses exactly the text that will be stored, so that every stored schema can be parsed again.
func (v *View) validate(subject Subject, c *candidate) error {
	imports, err := v.resolveImports(subject, c.submitted.References)
	if err != nil {
		return err
	}
	lax := v.Mode(subject) == Import || c.config.ValidateNewSchemas != nil && !*c.config.ValidateNewSchemas
	parsed, err := v.Parse(schema.Source{Type: c.submitted.Type, Text: c.submitted.Schema, Imports: imports, Lax: lax})
	if err == nil && !lax {
		if err = parsed.CheckDefaults(); err != nil {
			err = fmt.Errorf("%w. Older registries accepted this; "+
				"to accept it here, set validateNewSchemas to false for the subject", err)
		}
	}
	return invalidSchemaError(c.submitted.Type, err)
}

func invalidSchemaError(t schema.Type, err error) error {
	code := InvalidSchema
	if errors.Is(err, schema.ErrTooLarge) {
		code = TooLarge
	} else if err == nil {
		return nil
	}
	return Errorf(code, "Invalid schema of type %.20s: %.2000s", cmp.Or(t, schema.Avro), err.Error())
}

// Lookup returns the newest version of the subject that matches the proposal. It fails with SubjectNotFound or
// SchemaNotFound.
func (v *View) Lookup(subject Subject, p Proposal, f Filter) (*Version, error) {
	versions, err := v.Versions(subject, f)
	if err != nil {
		return nil, err
	}
	c, err := v.prepare(subject, p, All)
	if err != nil {
		return nil, err
	}
	if found := v.match(versions, c.submitted, c.merged); found != nil {
		return found, nil
	}
	return nil, ErrNoSchema
}

// match returns the newest version whose schema equals one of contents, or nil. The elements of contents may differ
// only in metadata and rules.
//
// It first looks for an exact match with contents[0], so that a serializer keeps getting the same schema ID. It then
// compares again, ignoring the version number in the metadata.
func (v *View) match(versions []*Version, contents ...Content) *Version {
	for _, version := range slices.Backward(versions) {
		if version.equal(contents[0]) {
			return version
		}
	}
	for _, format := range []func(*Version) Content{
		func(old *Version) Content { return old.Content },
		func(old *Version) Content { return v.reformat(old, contents[0]) },
	} {
		for _, c := range contents {
			number := c.Metadata.Property(versionProperty)
			c.Metadata = c.Metadata.withVersion("")
			for _, version := range slices.Backward(versions) {
				old := format(version)
				if old.Schema != c.Schema || number != "" && number != fmt.Sprint(version.Version) {
					continue
				}
				old.Metadata = old.Metadata.withVersion("")
				old.RuleSet = mergeRules(old.RuleSet)
				if old.equal(c) {
					return version
				}
			}
		}
	}
	return nil
}

// reformat returns the content of a stored version in a form that can be compared with a submitted schema, the argument
// like. It prints the stored schema again, because older registries used different formatting.
//
// If the submitted schema has no references, reformat inlines the references of the stored one. Avro's generated
// classes submit schemas in that form.
func (v *View) reformat(old *Version, like Content) Content {
	c := old.Content
	if parsed, err := v.Schema(old); err == nil {
		c.Schema = parsed.Text()
		if len(like.References) == 0 && len(c.References) > 0 {
			c.Schema, c.References = parsed.Resolved(), nil
		}
	}
	return c
}

// Register adds a new version to the subject and returns it. If a live version already has the schema, Register returns
// that version, even in a read-only mode.
func (v *View) Register(subject Subject, p Proposal) (*Version, error) {
	importing, referable := v.Mode(subject) == Import, Live
	if importing {
		referable = All
	}
	if p.ID != nil && (*p.ID < 0 || *p.ID == 0 && !importing) {
		p.ID = nil // Clients that cannot omit the schema ID send 0 or -1 to mean "not set".
	}
	c, err := v.prepare(subject, p, referable)
	if err != nil {
		return nil, err
	}
	if importing {
		c.merged = c.submitted
	}
	if found := v.findRegistered(subject, p, c); found != nil {
		return found, nil
	}
	if err := cmp.Or(v.checkWritable(subject), v.admit(subject), v.validate(subject, c)); err != nil {
		return nil, err
	}
	version := &Version{Subject: subject, Version: 1, Content: c.merged}
	if last, err := v.Version(subject, Latest, All); err == nil {
		version.Version = last.Version + 1
	}
	switch {
	case subject.Name() == "":
		err = Errorf(InvalidSubject, "The subject %q has no name", subject)
	case importing != (p.ID != nil):
		err = Errorf(NotPermitted,
			"Subject %s is in mode %s: an id is required in mode IMPORT and is not allowed in other modes",
			subject, v.Mode(subject))
	case importing:
		err = v.assignImported(version, p)
	default:
		err = v.assignNext(version, p, c)
	}
	if err != nil {
		return nil, err
	}
	return version, v.add(version)
}

func (v *View) findRegistered(subject Subject, p Proposal, c *candidate) *Version {
	live := v.versions(subject, Live)
	if p.Version == Latest {
		live = live[max(0, len(live)-1):]
	}
	live = slices.DeleteFunc(live, func(old *Version) bool {
		return p.Version > 0 && old.Version != p.Version || p.ID != nil && old.ID != *p.ID
	})
	if cmp.Or(c.config.DefaultMetadata, c.config.OverrideMetadata) != nil ||
		cmp.Or(c.config.DefaultRuleSet, c.config.OverrideRuleSet) != nil {
		return v.match(live, c.merged)
	}
	return v.match(live, c.submitted, c.merged)
}

// assignNext checks that version may become the next version of its subject, and assigns its ID.
func (v *View) assignNext(version *Version, p Proposal, c *candidate) error {
	if p.Version > 0 && p.Version != version.Version {
		return Errorf(InvalidSchema, "Invalid schema: the next version of %s is %d, not %d",
			version.Subject, version.Version, p.Version)
	}
	live, numbered := v.versions(version.Subject, Live), p.Metadata
	if !p.Force {
		messages, err := v.incompatibilities(c, live)
		if err != nil {
			return err
		}
		if len(messages) > 0 {
			return Errorf(Incompatible,
				"Schema being registered is incompatible with an earlier schema for subject %q: %s",
				version.Subject, strings.Join(messages, " "))
		}
	}
	if len(live) > 0 {
		numbered = cmp.Or(numbered, live[len(live)-1].Metadata)
	}
	if p.Version != 0 || len(p.AddTags)+len(p.RemoveTags) > 0 || numbered.Property(versionProperty) != "" {
		version.Metadata = version.Metadata.withVersion(fmt.Sprint(version.Version))
	}
	context := version.Subject.Context()
	version.ID = max(v.highestIDs[context], v.usedIDs) + 1
	for other := range v.VersionsWithID(schema.ID{GUID: version.guid()}, "") {
		if other.Subject.Context() == context && other.equal(version.Content) {
			version.ID = other.ID
			break
		}
	}
	return nil
}

func (v *View) assignImported(version *Version, p Proposal) error {
	version.ID = *p.ID
	if p.Version > 0 {
		version.Version = p.Version
	}
	for _, k := range v.ids[contextID{version.Subject.Context(), version.ID}] {
		if !v.at(k).equal(version.Content) {
			return Errorf(NotPermitted,
				"Overwrite new schema with id %d is not permitted: import into a separate context", version.ID)
		}
	}
	if old := v.at(version.key()); old != nil && old.ID != version.ID {
		return Errorf(NotPermitted, "Version %d of %s already has the id %d: delete it permanently first",
			old.Version, old.Subject, old.ID)
	}
	return nil
}

// add appends the record for a new subject version. It also writes tombstones for earlier soft-deleted versions of the
// subject that have the same schema ID and that no other schema references.
func (v *View) add(version *Version) error {
	if version.ID < 0 || version.Version < 0 {
		return Errorf(NotPermitted,
			"An import has exhausted the ids or versions, whose maximum is %d: use another context", math.MaxInt32)
	}
	version.GUID = version.guid()
	v.put(version.key(), version)
	for _, old := range v.versions(version.Subject, DeletedOnly) {
		if old.ID == version.ID && old.Version < version.Version &&
			len(v.ReferringVersions(old.Subject, old.Version, All)) == 0 {
			v.put(old.key(), nil)
		}
	}
	return nil
}

// RetagRequest is a request to register a copy of an existing version with different tags, metadata or rules.
type RetagRequest struct {
	NewVersion  int32         `json:"newVersion"`
	Add         []schema.Tags `json:"tagsToAdd"`
	Remove      []schema.Tags `json:"tagsToRemove"`
	Metadata    *Metadata     `json:"metadata"`
	RuleSet     *RuleSet      `json:"ruleSet"`
	MergeRules  *RuleSet      `json:"rulesToMerge"`
	RemoveRules []string      `json:"rulesToRemove"`
}

// Retag applies the changes in r to the version old, and registers the result as a new version.
func (v *View) Retag(old *Version, r RetagRequest) (*Version, error) {
	p := Proposal{Content: old.Content, Version: cmp.Or(r.NewVersion, Latest), AddTags: r.Add, RemoveTags: r.Remove}
	p.Metadata = cmp.Or(r.Metadata, old.Metadata).withVersion("")
	p.RuleSet = r.RuleSet
	if r.MergeRules != nil || len(r.RemoveRules) > 0 {
		latest, err := v.Version(old.Subject, Latest, Live)
		if err != nil || r.RuleSet != nil {
			return nil, cmp.Or(err, Errorf(InvalidRuleSet, "Specify either ruleSet, or rulesToMerge and rulesToRemove"))
		}
		p.RuleSet = mergeRules(new(RuleSet), latest.RuleSet, r.MergeRules)
		p.RuleSet.remove(r.RemoveRules)
	}
	return v.Register(old.Subject, p)
}
