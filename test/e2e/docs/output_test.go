package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

const ellipsis = "..."

// unnamedCluster matches the line in which a destructive command shows a cluster that has no context. The pages may
// leave it out.
var unnamedCluster = regexp.MustCompile(`^Cluster: (\S+( from .+)?|the .+) \(ID \S+\)$`)

// An expectation is the output that a page shows for a step. Without text, it matches every output.
type expectation struct {
	text      string
	varies    []*regexp.Regexp
	unordered bool
}

func (e expectation) matches(output string) bool {
	want := e.normalize(e.text)
	got := e.normalize(output)
	switch {
	case len(want) == 0:
		return true
	case e.unordered:
		return matchUnordered(want, got)
	default:
		return matchInOrder(want, got)
	}
}

// matchesStart reports whether the output of a command that is still running begins as expected.
func (e expectation) matchesStart(output string) bool {
	e.text += ellipsis
	return e.matches(output)
}

// normalize returns the lines of text that are not blank, with single spaces and without the parts that vary.
func (e expectation) normalize(text string) []string {
	var lines []string
	for line := range strings.Lines(text) {
		line = strings.Join(strings.Fields(line), " ")
		if line == "" || unnamedCluster.MatchString(line) {
			continue
		}
		for _, pattern := range e.varies {
			line = mask(pattern, line)
		}
		lines = append(lines, line)
	}
	return lines
}

// mask replaces each match of pattern with a placeholder. If pattern has groups, it replaces only these.
func mask(pattern *regexp.Regexp, line string) string {
	var masked strings.Builder
	end := 0
	for _, spans := range pattern.FindAllStringSubmatchIndex(line, -1) {
		if len(spans) > 2 {
			spans = spans[2:]
		}
		for span := range slices.Chunk(spans, 2) {
			if span[0] >= end {
				masked.WriteString(line[end:span[0]] + "\x00")
				end = span[1]
			}
		}
	}
	return masked.String() + line[end:]
}

func matchInOrder(want, got []string) bool {
	switch {
	case len(want) == 0:
		return len(got) == 0
	case want[0] == ellipsis:
		return matchInOrder(want[1:], got) || len(got) > 0 && matchInOrder(want, got[1:])
	default:
		return len(got) > 0 && matchLine(want[0], got[0]) && matchInOrder(want[1:], got[1:])
	}
}

func matchUnordered(want, got []string) bool {
	for _, line := range want {
		if line == ellipsis {
			continue
		}
		i := slices.IndexFunc(got, func(candidate string) bool { return matchLine(line, candidate) })
		if i < 0 {
			return false
		}
		got = slices.Delete(got, i, i+1)
	}
	return len(got) == 0 || slices.Contains(want, ellipsis)
}

func matchLine(want, got string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(want), regexp.QuoteMeta(ellipsis), ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(got)
}

func TestOutputMatching(t *testing.T) {
	pid := []*regexp.Regexp{regexp.MustCompile(`pid (\d+)`)}
	for _, c := range []struct {
		name    string
		want    expectation
		output  string
		matches bool
	}{
		{"spaces and blank lines", expectation{text: "a  b\n\nc\n"}, " a b\nc", true},
		{"extra line", expectation{text: "a\n"}, "a\nb\n", false},
		{"cluster without a context", expectation{text: "a\n"}, "Cluster: k:1 from $V (ID x)\na\n", true},
		{"cluster of a context", expectation{text: "a\n"}, "Cluster: prod at k:1 (ID x)\na\n", false},
		{"missing line", expectation{text: "a\nb\n"}, "a\n", false},
		{"longer line", expectation{text: "a\n"}, "ab\n", false},
		{"skipped lines", expectation{text: "a\n...\nd\n...\n"}, "a\nb\nc\nd\n", true},
		{"line missing after skipped lines", expectation{text: "...\nd\n"}, "a\nb\n", false},
		{"skipped text", expectation{text: "a ... d\n"}, "a b c d\n", true},
		{"group varies", expectation{text: "node 1 pid 7\n", varies: pid}, "node 1 pid 42\n", true},
		{"text beside the group differs", expectation{text: "node 1 pid 7\n", varies: pid}, "node 2 pid 7\n", false},
		{"wrong order", expectation{text: "a\nb\n"}, "b\na\n", false},
		{"any order", expectation{text: "a\nb\n", unordered: true}, "b\na\n", true},
		{"any order with a duplicate", expectation{text: "a\nb\n", unordered: true}, "b\na\na\n", false},
	} {
		if got := c.want.matches(c.output); got != c.matches {
			t.Errorf("%s: matches returned %t", c.name, got)
		}
	}
}
