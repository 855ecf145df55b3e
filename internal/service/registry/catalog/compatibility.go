package catalog

import (
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/schema"
)

// Check returns a sentence for each reason why the proposal cannot follow a version of the subject;
// with the number 0, why it cannot be registered. Anything may follow the Latest of none.
func (v *View) Check(subject Subject, number int32, p Proposal) ([]string, error) {
	earlier := v.versions(subject, Live)
	if number > 0 || number == Latest && len(earlier) > 0 {
		version, err := v.Version(subject, number, Live)
		if err != nil {
			return nil, Errorf(VersionNotFound, "Version %d not found.", number)
		}
		earlier = []*Version{version}
	}
	c, err := v.prepare(subject, p, Live)
	if err == nil {
		err = v.validate(subject, c)
	}
	if err != nil {
		return nil, err
	}
	return v.objections(c, earlier)
}

// objections stops at the newest of the earlier versions that has any.
func (v *View) objections(c *candidate, earlier []*Version) ([]string, error) {
	sentences := c.reservations(earlier)
	level, transitive := strings.CutSuffix(string(c.config.Level), "_TRANSITIVE")
	for _, version := range slices.Backward(earlier) {
		if level == "NONE" || len(sentences) > 0 {
			break
		}
		if group := c.config.Group; group != "" && version.Metadata.Property(group) != c.merged.Metadata.Property(group) {
			continue
		}
		old, err := v.Schema(version)
		if err != nil {
			return nil, err
		}
		names := map[bool]string{true: "the new schema", false: fmt.Sprint("version ", version.Version)}
		compare := func(reader, writer *schema.Schema, backward bool) {
			roles := strings.NewReplacer("the reader", names[backward], "the writer", names[!backward])
			for _, d := range schema.Check(reader, writer, c.config.Policy) {
				sentences = append(sentences, fmt.Sprintf("%s %s: %s (%s, %s against %s).", d.Path, roles.Replace(d.Cause), roles.Replace(d.Hint), d.Kind, c.config.Level, names[false]))
			}
		}
		if level != "FORWARD" {
			compare(c.parsed, old, true)
		}
		if level != "BACKWARD" {
			compare(old, c.parsed, false)
		}
		if !transitive {
			break
		}
	}
	return sentences, nil
}

// reservations holds a schema to the names that its metadata reserves, if validateFields says so.
func (c *candidate) reservations(earlier []*Version) []string {
	if !isTrue(c.config.ValidateFields) {
		return nil
	}
	names := func(m *Metadata) []string {
		return slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(m.Property(reservedProperty), ",", " ")))
	}
	reserved := names(c.merged.Metadata)
	if i := slices.IndexFunc(reserved, c.parsed.HasField); i >= 0 {
		return []string{fmt.Sprintf("%s is a name that %s reserves: call the field otherwise.", reserved[i], reservedProperty)}
	}
	for _, last := range earlier[max(0, len(earlier)-1):] {
		for _, name := range names(last.Metadata) {
			if _, kept := slices.BinarySearch(reserved, name); !kept {
				return []string{fmt.Sprintf("%s is reserved by version %d and no longer: keep it in %s.", name, last.Version, reservedProperty)}
			}
		}
	}
	return nil
}
