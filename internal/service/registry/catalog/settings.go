package catalog

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/jackson"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
)

// Config holds the settings of a subject or context. A field with the zero value is not set.
type Config struct {
	Alias              Subject       `json:"alias,omitempty"`
	AliasForDEKs       string        `json:"aliasForDeks,omitempty"`
	Normalize          *bool         `json:"normalize,omitempty"`
	ValidateFields     *bool         `json:"validateFields,omitempty"`
	ValidateNewSchemas *bool         `json:"validateNewSchemas,omitempty"`
	ValidateRules      *bool         `json:"validateRules,omitempty"`
	Level              Level         `json:"compatibilityLevel,omitempty"`
	Policy             schema.Policy `json:"compatibilityPolicy,omitempty"`
	// Group is the name of a metadata property. Compatibility is checked only between versions that have the same value
	// for that property.
	Group            string    `json:"compatibilityGroup,omitempty"`
	DefaultMetadata  *Metadata `json:"defaultMetadata,omitempty"`
	OverrideMetadata *Metadata `json:"overrideMetadata,omitempty"`
	DefaultRuleSet   *RuleSet  `json:"defaultRuleSet,omitempty"`
	OverrideRuleSet  *RuleSet  `json:"overrideRuleSet,omitempty"`
}

// Level is a compatibility level. With BACKWARD, the new version must be able to read data of the previous version.
// FORWARD requires the reverse, FULL requires both, and NONE requires neither. The suffix _TRANSITIVE extends the check
// to all earlier versions.
type Level string

var levels = []Level{
	"BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE",
}

// Mode determines which writes a subject or context allows.
type Mode string

// These are the modes of Confluent's API.
const (
	ReadWrite Mode = "READWRITE"
	ReadOnly  Mode = "READONLY"
	// ReadOnlyOverride makes a context read-only, regardless of the modes of its subjects.
	ReadOnlyOverride Mode = "READONLY_OVERRIDE"
	// Import accepts schemas with given IDs and version numbers, and skips compatibility checks.
	Import Mode = "IMPORT"
)

func isTrue(b *bool) bool { return b != nil && *b }

// Config returns the effective settings of a subject or context. Each field comes from the most specific scope that
// sets it.
func (s *State) Config(subject Subject) Config {
	c := Config{Level: "BACKWARD"}
	for _, scope := range slices.Backward(subject.scopes()) {
		from, to := reflect.ValueOf(s.configs[scope]), reflect.ValueOf(&c).Elem()
		for i := range from.NumField() {
			if !from.Field(i).IsZero() {
				to.Field(i).Set(from.Field(i))
			}
		}
	}
	c.Alias = s.configs[subject].Alias
	return c
}

// OwnConfig returns the settings of the subject itself, together with its effective compatibility level. It fails with
// NoOwnConfig if the subject has no settings.
func (s *State) OwnConfig(subject Subject) (Config, error) {
	c, ok := s.configs[subject]
	if !ok && subject != "" {
		return c, Errorf(NoOwnConfig, "Subject '%s' does not have subject-level compatibility configured", subject)
	}
	c.Level = s.Config(subject).Level
	return c, nil
}

// Unalias returns the target of subject if subject is an alias, and subject otherwise. It does not follow chains of
// aliases.
func (s *State) Unalias(subject Subject) Subject {
	if alias := s.configs[subject].Alias; alias != "" && subject.Name() != "" {
		return alias.InContext(subject.Context())
	}
	return subject
}

// Aliases returns the sorted alias names of each subject. It includes only aliases whose names start with prefix.
func (s *State) Aliases(prefix Subject) map[Subject][]Subject {
	aliases := map[Subject][]Subject{}
	for _, alias := range sorts.SortedKeys(s.configs) {
		if subject := s.Unalias(alias); subject != alias && alias.hasPrefix(prefix) {
			aliases[subject] = append(aliases[subject], alias)
		}
	}
	return aliases
}

// Configure applies changes to the settings of a subject. The keys are the JSON field names of Config, and a null value
// unsets a field. The key "compatibility" sets the level.
func (v *View) Configure(subject Subject, changes map[string]json.RawMessage) error {
	var (
		fields map[string]json.RawMessage
		c      Config
	)
	_ = json.Unmarshal(marshal(v.configs[subject]), &fields) // The input comes from marshal, so it is valid.
	maps.Copy(fields, changes)
	if level, ok := changes["compatibility"]; ok {
		fields["compatibilityLevel"] = level
	}
	err := jackson.Unmarshal(marshal(fields), &c)
	c.Level = Level(strings.ToUpper(string(c.Level)))
	c.Policy = schema.Policy(strings.ToUpper(string(c.Policy)))
	switch {
	case err != nil:
		return Errorf(InvalidConfig, "Invalid configuration: %v", err)
	case c.Level != "" && !slices.Contains(levels, c.Level):
		return Errorf(InvalidConfig, "Invalid compatibility level. Valid values are none, backward, forward, full, "+
			"backward_transitive, forward_transitive, and full_transitive")
	case !slices.Contains([]schema.Policy{"", schema.Strict, schema.Lenient}, c.Policy):
		return Errorf(InvalidConfig, "Invalid compatibility policy %.40q. Valid values are STRICT and LENIENT",
			c.Policy)
	}
	err = cmp.Or(c.DefaultRuleSet.check(), c.OverrideRuleSet.check(), v.checkWritable(subject), v.admit(subject))
	if err != nil {
		return err
	}
	v.put(key{Type: configKey, Subject: subject}, value{Subject: subject, Config: c})
	return nil
}

// DeleteConfig removes the settings of a subject and returns them.
func (v *View) DeleteConfig(subject Subject) (Config, error) {
	c, err := v.OwnConfig(subject)
	if err != nil {
		return c, subjectNotFoundError(subject)
	}
	v.unset(configKey, subject)
	return c, v.checkWritable(subject)
}

func (v *View) unset(keyType string, subject Subject) {
	if k := (key{Type: keyType, Subject: subject}); v.has(k) {
		v.put(k, nil)
	}
}

// Mode returns the effective mode of a subject or context.
func (s *State) Mode(subject Subject) Mode {
	mode := ReadWrite
	for _, scope := range slices.Backward(subject.scopes()) {
		if mode != ReadOnlyOverride {
			mode = cmp.Or(s.modes[scope], mode)
		}
	}
	return mode
}

// OwnMode is like Mode, but fails with NoOwnMode if no mode is set on the subject itself.
func (s *State) OwnMode(subject Subject) (Mode, error) {
	if s.modes[subject] == "" && subject != "" {
		return "", Errorf(NoOwnMode, "Subject '%s' does not have subject-level mode configured", subject)
	}
	return s.Mode(subject), nil
}

func (s *State) checkWritable(subject Subject) error {
	if mode := s.Mode(subject); mode == ReadOnly || mode == ReadOnlyOverride {
		return Errorf(NotPermitted, "Subject %s is in read-only mode: set the mode to READWRITE first",
			cmp.Or(subject, ":.:"))
	}
	return nil
}

// SetMode sets the mode of a subject or context.
func (v *View) SetMode(subject Subject, mode Mode) error {
	if modes := []Mode{ReadWrite, ReadOnly, ReadOnlyOverride, Import}; !slices.Contains(modes, mode) {
		return Errorf(InvalidMode, "Invalid mode %.40q. Valid values are %v", mode, modes)
	}
	v.put(key{Type: modeKey, Subject: subject}, value{Subject: subject, Mode: mode})
	if v.modes[subject] != "" {
		// Skip the registry's size limit when changing an existing mode. Otherwise a user could not make a read-only
		// subject writable in order to delete it from a full registry.
		return nil
	}
	return v.admit(subject)
}

// ClearForImport permanently deletes the soft-deleted versions of a subject or context. It fails if there are live
// versions.
func (v *View) ClearForImport(scope Subject) error {
	for _, version := range v.versionsInScope(scope) {
		if !version.Deleted {
			return Errorf(NotPermitted, "Cannot import since found existing subjects: delete them, or add force=true")
		}
		v.purge(version)
	}
	for _, from := range v.versionsInScope(global) {
		for _, r := range from.References {
			if to := r.Subject.InContext(from.Subject.Context()); scope.covers(to) && !scope.covers(from.Subject) {
				return stillReferencedError(to, from)
			}
		}
	}
	return nil
}

// DeleteMode removes the mode that is set on a subject and returns it.
func (v *View) DeleteMode(subject Subject) (Mode, error) {
	mode, err := v.OwnMode(subject)
	if err != nil {
		return "", subjectNotFoundError(subject)
	}
	v.unset(modeKey, subject)
	return mode, nil
}

// DeleteModes removes the modes of a context and of all its subjects. It returns the previous mode of the context.
func (v *View) DeleteModes(context Subject) Mode {
	for _, subject := range sorts.SortedKeys(v.modes) {
		if context.covers(subject) {
			v.unset(modeKey, subject)
		}
	}
	return v.Mode(context)
}
