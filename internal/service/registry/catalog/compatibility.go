package catalog

import (
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/schema"
)

// Check returns one message for each reason why the proposal is incompatible with the given version of the subject. If
// number is 0, it checks all versions that a registration would check. If number is Latest and the subject has no
// versions, every valid proposal is compatible.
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
	return v.incompatibilities(c, earlier)
}

// incompatibilities compares the candidate with the earlier versions, newest first. It returns the messages for the
// first version that is incompatible.
func (v *View) incompatibilities(c *candidate, earlier []*Version) ([]string, error) {
	messages := c.checkReservedFields(earlier)
	level, transitive := strings.CutSuffix(string(c.config.Level), "_TRANSITIVE")
	for _, version := range slices.Backward(earlier) {
		if level == "NONE" || len(messages) > 0 {
			break
		}
		group := c.config.Group
		if group != "" && version.Metadata.Property(group) != c.merged.Metadata.Property(group) {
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
				messages = append(messages, fmt.Sprintf("%s %s: %s (%s, %s against %s).",
					d.Path, roles.Replace(d.Cause), roles.Replace(d.Hint), d.Kind, c.config.Level, names[false]))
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
	return messages, nil
}

// checkReservedFields returns a message if the new schema uses a field name that its metadata lists as reserved, or if
// it drops a reservation of the previous version. It does nothing unless the subject's config enables validateFields.
func (c *candidate) checkReservedFields(earlier []*Version) []string {
	if !isTrue(c.config.ValidateFields) {
		return nil
	}
	names := func(m *Metadata) []string {
		return sorts.Sorted(strings.FieldsSeq(strings.ReplaceAll(m.Property(reservedProperty), ",", " ")))
	}
	reserved := names(c.merged.Metadata)
	if i := slices.IndexFunc(reserved, c.parsed.HasField); i >= 0 {
		return []string{
			fmt.Sprintf("The field name %s is reserved by %s: rename the field.", reserved[i], reservedProperty),
		}
	}
	for _, last := range earlier[max(0, len(earlier)-1):] {
		for _, name := range names(last.Metadata) {
			if _, kept := slices.BinarySearch(reserved, name); !kept {
				return []string{
					fmt.Sprintf("%s is reserved by version %d but not by the new schema: keep it in %s.",
						name, last.Version, reservedProperty),
				}
			}
		}
	}
	return nil
}
