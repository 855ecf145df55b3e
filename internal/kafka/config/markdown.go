package config

import (
	"fmt"
	"strings"
)

// Markdown returns the non-internal keys as a Markdown table for the documentation. Only broker keys have an update
// mode. All other keys can be altered at any time.
func (d *Def) Markdown() string {
	var out strings.Builder
	out.WriteString("| Key | Type | Default | Valid values | Importance | Update mode | Description |\n" +
		"|---|---|---|---|---|---|---|\n")
	broker := d == brokerDef || d == moldauDef
	for i := range d.keys {
		k := &d.keys[i]
		if k.Internal {
			continue
		}
		changes := "any time"
		if broker {
			changes = k.Dynamic.String()
		}
		fmt.Fprintf(&out, "| `%s` | %s | %s | %s | %s | %s | %s |\n", k.Name, strings.ToLower(k.Type.String()),
			k.describeDefault(), escapeCell(k.describeValidValues()), k.Importance, changes,
			escapeCell(k.Doc+k.unsupportedNote()))
	}
	return out.String()
}

func (k *Key) describeDefault() string {
	switch {
	case k.Required:
		return "(required)"
	case k.Default == nil:
		return "(not set)"
	case format(k.Default) == "":
		return "(empty)"
	}
	return "`" + format(k.Default) + "`"
}

func (k *Key) describeValidValues() string {
	if k.Validator == nil {
		return ""
	}
	return k.Validator.String()
}

func (k *Key) unsupportedNote() string {
	switch {
	case k.unsupported == nil:
		return ""
	case k.unsupported.hint != "":
		return " Setting it is an error: " + k.unsupported.reason + "."
	}
	return " It" + noEffect + k.unsupported.reason + "."
}

// escapeCell escapes text for a Markdown table cell, so that it neither ends the cell nor is parsed as HTML.
func escapeCell(s string) string { return strings.NewReplacer("|", `\|`, "<", "&lt;").Replace(s) }
