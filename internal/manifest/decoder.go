package manifest

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
)

// These limits bound the expansion of YAML aliases, with which a small file can describe a huge or endless document.
const (
	maxNodes      = 2_000_000
	maxMergeDepth = 16
	// bytesPerNode is the length of text that counts as one more node.
	bytesPerNode = 100
)

// decoder reads values from the YAML nodes of one file. A method that finds a mistake records it and returns the zero
// value, so that one pass reports all mistakes. Messages do not quote values that might be secrets.
type decoder struct {
	*Problems
	file    string
	visited int
	// exhausted is true after a limit has been exceeded. All further values then count as null.
	exhausted bool
}

// entry is a key of a YAML mapping with its value.
type entry struct {
	key   string
	at    Position
	value *yaml.Node
}

func (d *decoder) position(n *yaml.Node) Position { return Position{d.file, n.Line} }

// resolve follows an alias. It returns nil for a null value.
func (d *decoder) resolve(n *yaml.Node) *yaml.Node {
	at := d.position(n)
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	d.visited += 1 + len(n.Value)/bytesPerNode
	if d.visited > maxNodes && !d.exhausted {
		d.exhausted = true
		d.addf(at, "the file expands to more than %d values", maxNodes)
	}
	if d.exhausted || n.ShortTag() == "!!null" {
		return nil
	}
	return n
}

// entries returns the entries of a mapping, including those that the merge key << adds.
func (d *decoder) entries(e entry) []entry { return d.mergedEntries(e, 0) }

func (d *decoder) mergedEntries(e entry, depth int) []entry {
	n := d.resolve(e.value)
	switch {
	case n == nil:
		return nil
	case n.Kind != yaml.MappingNode:
		d.addf(e.at, "%s must be a mapping of the form key: value", e.key)
		return nil
	case depth > maxMergeDepth:
		d.addf(e.at, "more than %d levels of merged mappings", maxMergeDepth)
		d.exhausted = true
		return nil
	}
	var all, merged []entry
	seen := map[string]Position{}
	for pair := range slices.Chunk(n.Content, 2) {
		next := entry{pair[0].Value, d.position(pair[0]), pair[1]}
		if first, again := seen[next.key]; again {
			d.addf(next.at, "%s is already set at %v", next.key, first)
			continue
		}
		seen[next.key] = next.at
		if pair[0].ShortTag() != "!!merge" {
			all = append(all, next)
			continue
		}
		for _, source := range d.oneOrMany(next) {
			merged = append(merged, d.mergedEntries(source, depth+1)...)
		}
	}
	for _, next := range merged {
		if _, overridden := seen[next.key]; !overridden {
			seen[next.key] = next.at
			all = append(all, next)
		}
	}
	d.visited += len(n.Content)/2 + len(merged)
	return all
}

// fields maps each key that a mapping may have to the function that decodes its value.
type fields map[string]func(entry)

// mapping decodes a mapping with a fixed set of keys. It reports whether it found no mistake.
func (d *decoder) mapping(e entry, known fields) bool {
	before := len(*d.Problems)
	for _, field := range d.entries(e) {
		if decode, ok := known[field.key]; ok {
			decode(field)
			continue
		}
		err := fmt.Errorf("unknown key %q in %s", field.key, e.key)
		d.add(field.at, withSuggestion(err, field.key, sorts.SortedKeys(known)))
	}
	return len(*d.Problems) == before && !d.exhausted
}

// items returns the elements of a sequence, and names each of them "an entry of KEY". The result is nil only if the
// value is null or not a sequence.
func (d *decoder) items(e entry) []entry {
	n := d.resolve(e.value)
	if n == nil {
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		d.addf(e.at, "%s must be a list, whose entries start with \"- \"", e.key)
		return nil
	}
	items := make([]entry, len(n.Content))
	for i, item := range n.Content {
		items[i] = entry{"an entry of " + e.key, d.position(item), item}
	}
	d.visited += len(items)
	return items
}

// oneOrMany is like items, but treats a single value as a list with one element.
func (d *decoder) oneOrMany(e entry) []entry {
	if n := d.resolve(e.value); n != nil && n.Kind == yaml.SequenceNode {
		return d.items(e)
	}
	return []entry{e}
}

// scalar returns the text of a single value, which may be empty.
func (d *decoder) scalar(e entry) (string, bool) {
	switch n := d.resolve(e.value); {
	case d.exhausted:
	case n == nil:
		d.addf(e.at, "%s has no value", e.key)
	case n.Kind != yaml.ScalarNode:
		d.addf(e.at, "%s must be a single value", e.key)
	default:
		return scalarText(n), true
	}
	return "", false
}

// scalarText returns the text of a scalar node. It expands an integer in exponential notation, because tools that
// convert YAML through floating-point numbers, such as Helm, write 604800000 as 6.048e+08.
func scalarText(n *yaml.Node) string {
	if n.ShortTag() == "!!float" && strings.Contains(n.Value, "e+") {
		if f, err := strconv.ParseFloat(n.Value, 64); err == nil && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
			return formatNumber(f)
		}
	}
	return n.Value
}

func formatNumber(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

// text returns a function that decodes a non-empty string into out.
func (d *decoder) text(out *string) func(entry) {
	return func(e entry) {
		text, ok := d.scalar(e)
		if ok && text == "" {
			d.addf(e.at, "%s is empty", e.key)
		}
		*out = text
	}
}

// texts returns a function that decodes one string, or a non-empty list of strings, into out.
func (d *decoder) texts(out *[]string) func(entry) {
	return func(e entry) {
		items := d.oneOrMany(e)
		if len(items) == 0 {
			d.addf(e.at, "%s is empty", e.key)
		}
		*out = make([]string, len(items))
		for i, item := range items {
			d.text(&(*out)[i])(item)
		}
	}
}

// choice returns a function that decodes one of the allowed strings into out, ignoring case.
func (d *decoder) choice(out *string, allowed ...string) func(entry) {
	return func(e entry) {
		text, ok := d.scalar(e)
		if i := slices.IndexFunc(allowed, func(a string) bool { return strings.EqualFold(a, text) }); i >= 0 {
			*out = allowed[i]
		} else if ok {
			d.add(e.at, withSuggestion(fmt.Errorf("%s cannot be %q", e.key, text), text, allowed))
		}
	}
}

// boolean returns a function that decodes true or false into out.
func (d *decoder) boolean(out *bool) func(entry) {
	return func(e entry) {
		var text string
		d.choice(&text, "true", "false")(e)
		*out = text == "true"
	}
}

// number returns a function that decodes an integer between two inclusive bounds into out.
func (d *decoder) number(out *int, lowest, highest int) func(entry) {
	return func(e entry) {
		text, ok := d.scalar(e)
		n, err := strconv.Atoi(text)
		if ok && (err != nil || n < lowest || n > highest) {
			d.addf(e.at, "%s must be an integer from %d to %d", e.key, lowest, highest)
			return
		}
		*out = n
	}
}

// size returns a function that decodes a number of bytes, such as 50MB, into out.
func (d *decoder) size(out *int64) func(entry) {
	return func(e entry) {
		if text, ok := d.scalar(e); ok && (*human.Size)(out).Set(text) != nil {
			d.addf(e.at, "%s must be a size such as 64KiB or 50MB", e.key)
		}
	}
}

// acceptValue is a check for settings that accepts every value.
func acceptValue(_, value string) (string, error) { return value, nil }

// settings decodes a mapping of configuration keys to values, and joins a list with commas. check validates a value and
// returns its canonical form.
func (d *decoder) settings(e entry, check func(key, value string) (string, error)) Settings {
	settings := Settings{}
	for _, setting := range d.entries(e) {
		var parts []string
		valid := true
		for _, item := range d.oneOrMany(setting) {
			text, ok := d.scalar(item)
			parts = append(parts, text)
			valid = valid && ok
		}
		if valid {
			text, err := check(setting.key, strings.Join(parts, ","))
			d.add(setting.at, err)
			settings[setting.key] = Value{text, setting.at}
		}
	}
	return settings
}

// syntaxError records an error of the YAML parser, which has the form "yaml: line 3: message".
func (d *decoder) syntaxError(err error) {
	at := Position{File: d.file}
	message := strings.TrimPrefix(err.Error(), "yaml: ")
	if _, err := fmt.Sscanf(message, "line %d:", &at.Line); err == nil {
		_, message, _ = strings.Cut(message, ": ")
	}
	d.add(at, errors.New("invalid YAML: "+message))
}
