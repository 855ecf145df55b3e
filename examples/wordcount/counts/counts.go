// Package counts defines the topology of a word count.
package counts

import (
	"iter"
	"strings"

	"moldau.dev/moldau/streams"
)

// Topology writes the new count of a word to "word-counts" whenever the word occurs. A count is a big-endian int64, as
// in Java.
func Topology() *streams.Topology {
	t := streams.New("word-count")
	lines := streams.From[string, string](t, "lines")
	words := streams.FlatMap(lines, func(_, line string) iter.Seq[string] { return strings.FieldsSeq(line) })
	streams.GroupBy(words, "by-word", func(_, word string) string { return word }).Count("counts").To("word-counts")
	return t
}
