// Package declare shortens the declarations of the settings that a connector accepts but does not implement.
package declare

import (
	"strings"

	"moldau.dev/moldau/connect"
)

// Ignored declares settings that cannot change any result.
func Ignored(names ...string) []connect.Setting { return settings(connect.Ignored, names) }

// Unsupported declares settings that must keep their defaults. Each entry is a name, or has the form name=default.
func Unsupported(entries ...string) []connect.Setting { return settings(connect.Unsupported, entries) }

func settings(support connect.Support, entries []string) []connect.Setting {
	declared := make([]connect.Setting, len(entries))
	for i, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		declared[i] = connect.Setting{Name: name, Default: value, Support: support}
	}
	return declared
}
