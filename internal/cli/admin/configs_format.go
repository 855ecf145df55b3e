package admin

import (
	"fmt"
	"html"
	"regexp"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

// configTable returns a table of configuration entries.
func (s *session) configTable(entries []admin.ConfigEntry) *cmdline.Table {
	table := cmdline.NewTable(s.env, "CONFIG", "~VALUE", "~DEFAULT", "SOURCE")
	for _, e := range entries {
		value := configValueText(&e)
		if e.IsSet() {
			value = s.env.Bold(value)
		}
		source := e.Source
		if e.ReadOnly {
			source = strings.TrimSpace(source + " (read-only)")
		}
		table.Row(e.Key, value, configDefaultText(&e), source)
	}
	return table
}

// writeConfigDocs prints configuration entries one below another, each with its documentation.
func (s *session) writeConfigDocs(entries []admin.ConfigEntry) error {
	for i, e := range entries {
		if i > 0 {
			if err := s.env.Printf(""); err != nil {
				return err
			}
		}
		if err := s.env.Printf("%s", s.env.Bold(e.Key+"="+configValueText(&e))); err != nil {
			return err
		}
		facts := fmt.Sprintf("%s, %s", e.Type, e.Source)
		if e.IsSet() && e.Default != nil {
			facts += ", default " + configDefaultText(&e)
		}
		if e.ReadOnly {
			facts += ", read-only"
		}
		if err := s.env.Printf("  %s", s.env.Faint(facts)); err != nil {
			return err
		}
		if doc := plainText(orEmpty(e.Documentation)); doc != "" {
			if err := s.env.Printf("%s", human.Wrap(doc, 80, "  ")); err != nil {
				return err
			}
		}
	}
	return nil
}

// configValueText formats the value for a table, with a readable form of large durations and sizes.
func configValueText(e *admin.ConfigEntry) string {
	switch {
	case e.Sensitive:
		return "(hidden)"
	case e.Value == nil:
		return "null"
	case *e.Value == "":
		return `""`
	default:
		return *e.Value + readableSuffix(e.Key, *e.Value)
	}
}

func configDefaultText(e *admin.ConfigEntry) string {
	switch {
	case e.Default == nil:
		return ""
	case *e.Default == "":
		return `""`
	default:
		return *e.Default + readableSuffix(e.Key, *e.Default)
	}
}

// readableSuffix is like admin.ReadableSuffix, for a value that may not be a number.
func readableSuffix(key, value string) string {
	if n, err := strconv.ParseInt(value, 10, 64); err == nil {
		return admin.ReadableSuffix(key, n)
	}
	return ""
}

// htmlTag matches the HTML tags that occur in Apache Kafka's documentation of configuration keys.
var htmlTag = regexp.MustCompile(`</?[a-zA-Z][^<>]*>`)

// plainText converts HTML documentation into one line of plain text.
func plainText(doc string) string {
	doc = strings.ReplaceAll(doc, "<li>", " - ")
	return strings.Join(strings.Fields(html.UnescapeString(htmlTag.ReplaceAllString(doc, ""))), " ")
}
