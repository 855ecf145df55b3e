package catalog

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"unicode"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
)

// Content is the data that a schema ID identifies. It must not be modified after it is shared.
type Content struct {
	// Type is empty for Avro.
	Type       schema.Type `json:"schemaType,omitempty"`
	References []Reference `json:"references,omitempty"`
	Metadata   *Metadata   `json:"metadata,omitempty"`
	RuleSet    *RuleSet    `json:"ruleSet,omitempty"`
	Schema     string      `json:"schema,omitempty"`
}

// Reference maps a name that a schema uses to a version of a subject. An unqualified Subject belongs to the context of
// the referring schema.
type Reference struct {
	Name    string  `json:"name"`
	Subject Subject `json:"subject"`
	Version int32   `json:"version"`
}

// Metadata holds the user-defined tags and properties of a schema.
type Metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

// These metadata properties are interpreted by the registry. They hold the version number and the reserved field names.
const (
	versionProperty  = "confluent:version"
	reservedProperty = "confluent:reserved"
)

// RuleSet holds the rules of a data contract. The registry only stores the rules, and clients execute them.
type RuleSet struct {
	Migration []Rule `json:"migrationRules,omitempty"`
	Domain    []Rule `json:"domainRules,omitempty"`
	Encoding  []Rule `json:"encodingRules,omitempty"`
	EnableAt  string `json:"enableAt,omitempty"`
}

// Rule is one data contract rule in a RuleSet.
type Rule struct {
	Name      string            `json:"name"`
	Doc       string            `json:"doc,omitempty"`
	Kind      string            `json:"kind,omitempty"`
	Mode      string            `json:"mode,omitempty"`
	Type      string            `json:"type,omitempty"`
	Tags      []string          `json:"tags,omitempty"`
	Params    map[string]string `json:"params,omitempty"`
	Expr      string            `json:"expr,omitempty"`
	OnSuccess string            `json:"onSuccess,omitempty"`
	OnFailure string            `json:"onFailure,omitempty"`
	Disabled  bool              `json:"disabled"`
}

func (c Content) equal(other Content) bool {
	return c.Schema == other.Schema && bytes.Equal(marshal(c), marshal(other))
}

// guid computes the same MD5 hash as Confluent's registry. Equal GUIDs do not prove that two contents are equal.
func (c Content) guid() schema.GUID {
	b := []byte(c.Schema)
	add := func(texts ...string) {
		for _, t := range texts {
			b = append(b, t...)
		}
	}
	addMap := func(m map[string]string) {
		for _, k := range sorts.SortedKeys(m) {
			add(k, m[k])
		}
	}
	for _, r := range c.References {
		add(r.Name, string(r.Subject))
		b = binary.BigEndian.AppendUint32(b, uint32(r.Version))
	}
	if m := c.Metadata; m != nil {
		add("\x01")
		for _, path := range sorts.SortedKeys(m.Tags) {
			add(path)
			add(m.Tags[path]...)
		}
		addMap(m.Properties)
		add(m.Sensitive...)
	}
	if c.RuleSet != nil {
		add("\x01")
		for _, r := range c.RuleSet.Rules() {
			add(r.Name, r.Doc, r.Kind, r.Mode, r.Type)
			add(r.Tags...)
			addMap(r.Params)
			add(r.Expr, r.OnSuccess, r.OnFailure)
			if r.Disabled {
				add("\x01")
			}
		}
		add(c.RuleSet.EnableAt)
	}
	return md5.Sum(b)
}

// Property returns the value of a metadata property, or "" if it is not set. m may be nil.
func (m *Metadata) Property(name string) string {
	if m == nil {
		return ""
	}
	return m.Properties[name]
}

// withVersion returns a copy of m with versionProperty set to version, or removed if version is empty. It returns nil
// if the copy would be empty.
func (m *Metadata) withVersion(version string) *Metadata {
	m = mergeMetadata(m, &Metadata{Properties: map[string]string{versionProperty: version}})
	if version == "" {
		delete(m.Properties, versionProperty)
	}
	if len(m.Tags)+len(m.Properties)+len(m.Sensitive) == 0 {
		return nil
	}
	return m
}

func sortedSet(lists ...[]string) []string {
	return slices.Compact(sorts.Sorted(slices.Values(slices.Concat(lists...))))
}

// mergeMetadata returns new metadata in which later layers take precedence. It returns nil if all layers are nil.
func mergeMetadata(layers ...*Metadata) (merged *Metadata) {
	for _, m := range layers {
		if m == nil {
			continue
		}
		merged = cmp.Or(merged, &Metadata{Tags: map[string][]string{}, Properties: map[string]string{}})
		for path, tags := range m.Tags {
			merged.Tags[path] = sortedSet(tags)
		}
		maps.Copy(merged.Properties, m.Properties)
		merged.Sensitive = sortedSet(merged.Sensitive, m.Sensitive)
	}
	return merged
}

// Rules returns the rules of all phases; s may be nil.
func (s *RuleSet) Rules() []Rule {
	if s == nil {
		return nil
	}
	return slices.Concat(s.Migration, s.Domain, s.Encoding)
}

func (s *RuleSet) phases() []*[]Rule { return []*[]Rule{&s.Migration, &s.Domain, &s.Encoding} }

func (s *RuleSet) remove(names []string) {
	names = sortedSet(names)
	for _, rules := range s.phases() {
		*rules = slices.DeleteFunc(*rules, func(r Rule) bool {
			_, found := slices.BinarySearch(names, r.Name)
			return found
		})
	}
}

func (s *RuleSet) names() (names []string) {
	for _, r := range s.Rules() {
		names = append(names, r.Name)
	}
	return names
}

// mergeRules merges the given rule sets into a new one. If two rules have the same name, the one from the later set
// takes precedence. It returns nil if all sets are nil.
func mergeRules(layers ...*RuleSet) (merged *RuleSet) {
	for _, s := range layers {
		if s == nil {
			continue
		}
		merged = cmp.Or(merged, new(RuleSet))
		merged.EnableAt = cmp.Or(s.EnableAt, merged.EnableAt)
		merged.remove(s.names())
		for i, rules := range merged.phases() {
			for _, r := range *s.phases()[i] {
				r.Kind = cmp.Or(r.Kind, "TRANSFORM")
				r.Mode = cmp.Or(r.Mode, "WRITEREAD")
				r.Tags = sortedSet(r.Tags)
				*rules = append(*rules, r)
			}
		}
	}
	return merged
}

func (s *RuleSet) check() error {
	if names := s.names(); len(sortedSet(names)) < len(names) {
		return Errorf(InvalidRuleSet, "Two rules have the same name: give each rule a unique name")
	}
	for i, r := range mergeRules(s).Rules() {
		modes := []string{"WRITE", "READ", "WRITEREAD"}
		if i < len(s.Migration) {
			modes = []string{"UPGRADE", "DOWNGRADE", "UPDOWN"}
		}
		isInvalid := func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) && c != '_' && c != '-' }
		switch {
		case r.Name == "" || len(r.Name) > 64 || strings.ContainsFunc(r.Name, isInvalid):
			return Errorf(InvalidRuleSet, "The rule %.80q needs a name of 1 to 64 letters, digits, - and _", r.Name)
		case r.Type == "" || r.Kind != "TRANSFORM" && r.Kind != "CONDITION":
			return Errorf(InvalidRuleSet, "The rule %s needs a type, and the kind TRANSFORM or CONDITION", r.Name)
		case !slices.Contains(modes, r.Mode):
			return Errorf(InvalidRuleSet, "The rule %s must have one of the modes %v in this list of rules",
				r.Name, modes)
		}
	}
	return nil
}
