package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/schema"
)

// Proposal is a schema that somebody registers, looks for or tries out.
type Proposal struct {
	Content
	// Version, unless 0, must be the next one; Latest makes it so. ID is for the mode Import.
	Version       int32         `json:"version,omitempty"`
	ID            *int32        `json:"id,omitempty"`
	AddTags       []schema.Tags `json:"schemaTagsToAdd,omitempty"`
	RemoveTags    []schema.Tags `json:"schemaTagsToRemove,omitempty"`
	PropagateTags bool          `json:"propagateSchemaTags,omitempty"`

	Normalize bool `json:"-"`
	// Force registers what is not compatible.
	Force bool `json:"-"`
}

// candidate is a proposal made ready to be stored.
type candidate struct {
	// given has the metadata and rules of the proposal; merged also those that it inherits.
	given, merged Content
	parsed        *schema.Schema
	config        Config
}

// prepare parses a proposal, whose references must pass the filter.
func (v *View) prepare(subject Subject, p Proposal, f Filter) (*candidate, error) {
	previous, err := v.Version(subject, Latest, Live)
	if err != nil {
		previous = new(Version)
	}
	if strings.TrimSpace(p.Schema) == "" {
		if err != nil || p.Metadata == nil && p.RuleSet == nil && p.Version == 0 && len(p.AddTags)+len(p.RemoveTags) == 0 {
			return nil, Errorf(InvalidSchema, "Empty schema")
		}
		p.Type, p.Schema, p.References = previous.Type, previous.Schema, previous.References
	}
	c := &candidate{config: v.Config(subject), given: Content{Metadata: mergeMetadata(p.Metadata), RuleSet: mergeRules(p.RuleSet)}}
	for _, r := range p.References {
		target, err := v.referenced(subject, r, f)
		if err != nil {
			return nil, err
		}
		c.given.References = append(c.given.References, Reference{r.Name, r.Subject, target.Version})
	}
	p.References = c.given.References
	if c.parsed, err = v.parseProposal(subject, p, previous); err != nil {
		return nil, err
	}
	// An import copies what an id stands for elsewhere, so its text stays.
	if c.given.Schema = c.parsed.Text(); (p.Normalize || isTrue(c.config.Normalize)) && v.Mode(subject) != Import {
		c.given.Schema = c.parsed.Normalized()
		slices.SortStableFunc(c.given.References, func(a, b Reference) int {
			return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
		})
	}
	if p.Type != schema.Avro {
		c.given.Type = p.Type
	}
	c.merged = c.given
	c.merged.Metadata = mergeMetadata(c.config.DefaultMetadata, cmp.Or(p.Metadata, previous.Metadata.withVersion("")), c.config.OverrideMetadata)
	c.merged.RuleSet = mergeRules(c.config.DefaultRuleSet, cmp.Or(p.RuleSet, previous.RuleSet), c.config.OverrideRuleSet)
	return c, p.RuleSet.check()
}

func (v *View) parseProposal(subject Subject, p Proposal, previous *Version) (*schema.Schema, error) {
	imports, err := v.imports(subject, p.References)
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
	return parsed, invalid(p.Type, err)
}

// validate holds a schema that is new to the letter of its language. It reads the very text that
// will be stored, so that nothing is stored that cannot be read again.
func (v *View) validate(subject Subject, c *candidate) error {
	imports, err := v.imports(subject, c.given.References)
	if err != nil {
		return err
	}
	lax := v.Mode(subject) == Import || c.config.ValidateNewSchemas != nil && !*c.config.ValidateNewSchemas
	parsed, err := v.Parse(schema.Source{Type: c.given.Type, Text: c.given.Schema, Imports: imports, Lax: lax})
	if err == nil && !lax {
		if err = parsed.CheckDefaults(); err != nil {
			err = fmt.Errorf("%w. Older registries took this, and so does a subject whose validateNewSchemas is false", err)
		}
	}
	return invalid(c.given.Type, err)
}

func invalid(t schema.Type, err error) error {
	code := InvalidSchema
	if errors.Is(err, schema.ErrTooLarge) {
		code = TooLarge
	} else if err == nil {
		return nil
	}
	return Errorf(code, "Invalid schema of type %.20s: %.2000s", cmp.Or(t, schema.Avro), err.Error())
}

// Lookup returns the subject's newest version with that schema; else SubjectNotFound or SchemaNotFound.
func (v *View) Lookup(subject Subject, p Proposal, f Filter) (*Version, error) {
	versions, err := v.Versions(subject, f)
	if err != nil {
		return nil, err
	}
	c, err := v.prepare(subject, p, All)
	if err != nil {
		return nil, err
	}
	if found := v.match(versions, c.given, c.merged); found != nil {
		return found, nil
	}
	return nil, ErrNoSchema
}

// match returns the newest version with one of the contents, which differ in metadata and rules only.
// One that is just the first goes before those that also have their number: a serializer keeps its id.
func (v *View) match(versions []*Version, contents ...Content) *Version {
	for _, version := range slices.Backward(versions) {
		if version.equal(contents[0]) {
			return version
		}
	}
	for _, spell := range []func(*Version) Content{func(old *Version) Content { return old.Content }, func(old *Version) Content { return v.respell(old, contents[0]) }} {
		for _, c := range contents {
			number := c.Metadata.Property(versionProperty)
			c.Metadata = c.Metadata.withVersion("")
			for _, version := range slices.Backward(versions) {
				old := spell(version)
				if old.Schema != c.Schema || number != "" && number != fmt.Sprint(version.Version) {
					continue
				}
				if old.Metadata, old.RuleSet = old.Metadata.withVersion(""), mergeRules(old.RuleSet); old.equal(c) {
					return version
				}
			}
		}
	}
	return nil
}

// respell returns a version as a client may send it: older registries have stored other spellings,
// and Avro's generated classes have their references written out.
func (v *View) respell(old *Version, like Content) Content {
	c := old.Content
	if parsed, err := v.Schema(old); err == nil {
		if c.Schema = parsed.Text(); len(like.References) == 0 && len(c.References) > 0 {
			c.Schema, c.References = parsed.Resolved(), nil
		}
	}
	return c
}

// Register returns the live version that has the schema, in every mode; or makes a new one.
func (v *View) Register(subject Subject, p Proposal) (*Version, error) {
	importing, referable := v.Mode(subject) == Import, Live
	if importing {
		referable = All
	}
	if p.ID != nil && (*p.ID < 0 || *p.ID == 0 && !importing) {
		p.ID = nil // How clients without optional fields say none.
	}
	c, err := v.prepare(subject, p, referable)
	if err != nil {
		return nil, err
	}
	if importing {
		c.merged = c.given
	}
	if found := v.registered(subject, p, c); found != nil {
		return found, nil
	}
	if err := cmp.Or(v.writable(subject), v.admit(subject), v.validate(subject, c)); err != nil {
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
		err = Errorf(NotPermitted, "Subject %s is in the mode %s: a schema comes with its id in the mode IMPORT, and only there", subject, v.Mode(subject))
	case importing:
		err = v.placeImported(version, p)
	default:
		err = v.placeNext(version, p, c)
	}
	if err != nil {
		return nil, err
	}
	return version, v.add(version)
}

func (v *View) registered(subject Subject, p Proposal, c *candidate) *Version {
	live := v.versions(subject, Live)
	if p.Version == Latest {
		live = live[max(0, len(live)-1):]
	}
	live = slices.DeleteFunc(live, func(old *Version) bool {
		return p.Version > 0 && old.Version != p.Version || p.ID != nil && old.ID != *p.ID
	})
	if cmp.Or(c.config.DefaultMetadata, c.config.OverrideMetadata) != nil || cmp.Or(c.config.DefaultRuleSet, c.config.OverrideRuleSet) != nil {
		return v.match(live, c.merged)
	}
	return v.match(live, c.given, c.merged)
}

// placeNext checks the version as the subject's next, and gives it its id.
func (v *View) placeNext(version *Version, p Proposal, c *candidate) error {
	if p.Version > 0 && p.Version != version.Version {
		return Errorf(InvalidSchema, "Invalid schema: the next version of %s is %d, not %d", version.Subject, version.Version, p.Version)
	}
	live, numbered := v.versions(version.Subject, Live), p.Metadata
	if !p.Force {
		objections, err := v.objections(c, live)
		if err != nil {
			return err
		}
		if len(objections) > 0 {
			return Errorf(Incompatible, "Schema being registered is incompatible with an earlier schema for subject %q: %s", version.Subject, strings.Join(objections, " "))
		}
	}
	if len(live) > 0 {
		numbered = cmp.Or(numbered, live[len(live)-1].Metadata)
	}
	if p.Version != 0 || len(p.AddTags)+len(p.RemoveTags) > 0 || numbered.Property(versionProperty) != "" {
		version.Metadata = version.Metadata.withVersion(fmt.Sprint(version.Version))
	}
	context := version.Subject.Context()
	version.ID = v.highestIDs[context] + 1
	for other := range v.Uses(schema.ID{GUID: version.guid()}, "") {
		if other.Subject.Context() == context && other.equal(version.Content) {
			version.ID = other.ID
			break
		}
	}
	return nil
}

func (v *View) placeImported(version *Version, p Proposal) error {
	if version.ID = *p.ID; p.Version > 0 {
		version.Version = p.Version
	}
	for _, k := range v.ids[contextID{version.Subject.Context(), version.ID}] {
		if !v.at(k).equal(version.Content) {
			return Errorf(NotPermitted, "Overwrite new schema with id %d is not permitted: import into a context of its own", version.ID)
		}
	}
	if old := v.at(version.key()); old != nil && old.ID != version.ID {
		return Errorf(NotPermitted, "Version %d of %s has the id %d already: delete it permanently first", old.Version, old.Subject, old.ID)
	}
	return nil
}

// add writes a version, which takes the place of soft-deleted ones with its id.
func (v *View) add(version *Version) error {
	if version.ID < 0 || version.Version < 0 {
		return Errorf(NotPermitted, "An import has used up the ids or versions, which end at %d: use another context", math.MaxInt32)
	}
	version.GUID = version.guid()
	v.put(version.key(), version)
	for _, old := range v.versions(version.Subject, DeletedOnly) {
		if old.ID == version.ID && old.Version < version.Version && len(v.Referring(old.Subject, old.Version, All)) == 0 {
			v.put(old.key(), nil)
		}
	}
	return nil
}

// Retagging asks for a new version that is an old one with other tags, metadata or rules.
type Retagging struct {
	NewVersion  int32         `json:"newVersion"`
	Add         []schema.Tags `json:"tagsToAdd"`
	Remove      []schema.Tags `json:"tagsToRemove"`
	Metadata    *Metadata     `json:"metadata"`
	RuleSet     *RuleSet      `json:"ruleSet"`
	MergeRules  *RuleSet      `json:"rulesToMerge"`
	RemoveRules []string      `json:"rulesToRemove"`
}

// Retag registers what r makes of a version.
func (v *View) Retag(old *Version, r Retagging) (*Version, error) {
	p := Proposal{Content: old.Content, Version: cmp.Or(r.NewVersion, Latest), AddTags: r.Add, RemoveTags: r.Remove}
	p.Metadata, p.RuleSet = cmp.Or(r.Metadata, old.Metadata).withVersion(""), r.RuleSet
	if r.MergeRules != nil || len(r.RemoveRules) > 0 {
		latest, err := v.Version(old.Subject, Latest, Live)
		if err != nil || r.RuleSet != nil {
			return nil, cmp.Or(err, Errorf(InvalidRuleSet, "Give either ruleSet, or rulesToMerge and rulesToRemove"))
		}
		p.RuleSet = mergeRules(new(RuleSet), latest.RuleSet, r.MergeRules)
		p.RuleSet.remove(r.RemoveRules)
	}
	return v.Register(old.Subject, p)
}
