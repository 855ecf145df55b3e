package admin

import (
	"fmt"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

// orUnknown returns *n, or -1 if n is nil.
func orUnknown(n *int64) int64 {
	if n == nil {
		return -1
	}
	return *n
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// joinIDs formats node or partition IDs as a comma-separated list.
func joinIDs(nodes []int32) string {
	texts := make([]string, len(nodes))
	for i, id := range nodes {
		texts[i] = fmt.Sprint(id)
	}
	return strings.Join(texts, ",")
}

// formatKnown formats a number, or returns "" if it is negative, which means unknown.
func formatKnown(n int64) string {
	if n < 0 {
		return ""
	}
	return human.Number(n)
}

// formatKnownSize formats a size, or returns "" if it is negative, which means unknown.
func formatKnownSize(n int64) string {
	if n < 0 {
		return ""
	}
	return human.Bytes(n)
}

func formatOptional[N int | int16 | int32 | int64](n *N) string {
	if n == nil || *n < 0 {
		return ""
	}
	return human.Number(*n)
}

// abbreviateList joins the first ten names and counts the remaining ones.
func abbreviateList(names []string) string {
	const limit = 10
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}

// paintStatus colors the Status field of a result item for a table.
func (s *session) paintStatus(status string) string {
	switch {
	case status == admin.StatusFailed:
		return s.env.Bad(status)
	case strings.HasPrefix(status, "would"):
		return s.env.Warn(status)
	default:
		return s.env.Good(status)
	}
}

// writeSection prints an empty line and then the table.
func (s *session) writeSection(table *cmdline.Table) error {
	if err := s.env.Printf(""); err != nil {
		return err
	}
	return table.Write()
}

// writeNotes prints one line for each note to standard error.
func (s *session) writeNotes(notes []string) {
	for _, note := range notes {
		s.env.Notef("%s", note)
	}
}
