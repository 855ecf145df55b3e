package offline

import (
	_ "embed"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
)

// coordinatorRecords holds the schemas of the records in the coordinators' internal topics.
//
//go:embed coordinator_records.txt
var coordinatorRecords string

// versions is an inclusive range of versions. It is empty if max < min.
type versions struct{ min, max int16 }

func (v versions) has(version int16) bool { return version >= v.min && version <= v.max }

// schemaField describes one field in a record schema.
type schemaField struct {
	name string
	// kind is the name of a primitive type, or "" for a nested struct.
	kind     string
	array    bool
	versions versions
	null     versions
	tag      int // tag is -1 for a field that is not a tagged field.
	fields   []*schemaField
}

// message is the schema of the key or value of one record type.
type message struct {
	name            string
	valid, flexible versions
	fields          []*schemaField
}

// recordType holds the key and value schemas of a record type. The version prefix of a key identifies the type.
type recordType struct{ key, value *message }

var loadSchema = sync.OnceValues(func() (map[string]map[int16]recordType, error) {
	return parseSchema(coordinatorRecords)
})

// parseSchema parses the content of coordinator_records.txt into record types, keyed by topic and type number.
func parseSchema(text string) (map[string]map[int16]recordType, error) {
	topics := map[string]map[int16]recordType{}
	var topic map[int16]recordType
	var open []*[]*schemaField // open[i] collects the schema fields at indentation depth i.
	for number, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		var err error
		switch depth := (len(line) - len(strings.TrimLeft(line, " "))) / 2; {
		case depth > 0 && depth <= len(open) && len(words) >= 3:
			var f *schemaField
			if f, err = parseField(words); err == nil {
				*open[depth-1] = append(*open[depth-1], f)
				open = append(open[:depth], &f.fields)
			}
		case words[0] == "topic" && len(words) == 2:
			topic = map[int16]recordType{}
			topics[words[1]] = topic
		case (words[0] == "key" || words[0] == "value") && len(words) == 5 && topic != nil:
			var m *message
			var kind int64
			if m, kind, err = parseMessage(words); err == nil {
				t := topic[int16(kind)]
				if words[0] == "key" {
					t.key = m
				} else {
					t.value = m
				}
				topic[int16(kind)] = t
				open = []*[]*schemaField{&m.fields}
			}
		default:
			err = fmt.Errorf("unexpected %q", line)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number+1, err)
		}
	}
	return topics, nil
}

func parseMessage(words []string) (*message, int64, error) {
	kind, err := strconv.ParseInt(words[1], 10, 16)
	if err != nil {
		return nil, 0, err
	}
	m := &message{name: words[2]}
	if m.valid, err = parseVersions(words[3]); err != nil {
		return nil, 0, err
	}
	m.flexible, err = parseVersions(strings.TrimPrefix(words[4], "flexible="))
	return m, kind, err
}

func parseField(words []string) (*schemaField, error) {
	f := &schemaField{name: words[0], tag: -1, null: versions{max: -1}}
	var kind string
	kind, f.array = strings.CutPrefix(words[1], "[]")
	if kind[0] >= 'a' && kind[0] <= 'z' {
		f.kind = kind
	}
	var err error
	if f.versions, err = parseVersions(words[2]); err != nil {
		return nil, err
	}
	for _, word := range words[3:] {
		name, value, _ := strings.Cut(word, "=")
		switch name {
		case "null":
			f.null, err = parseVersions(value)
		case "tag":
			f.tag, err = strconv.Atoi(value)
		default:
			err = fmt.Errorf("unexpected %q", word)
		}
		if err != nil {
			return nil, err
		}
	}
	return f, nil
}

// parseVersions parses a version range of the form "n", "n-m", "n+" or "none".
func parseVersions(s string) (versions, error) {
	if s == "none" {
		return versions{max: -1}, nil
	}
	low, high, ranged := strings.Cut(s, "-")
	low, open := strings.CutSuffix(low, "+")
	first, err := strconv.ParseInt(low, 10, 16)
	if err != nil {
		return versions{}, err
	}
	switch {
	case open:
		return versions{int16(first), math.MaxInt16}, nil
	case !ranged:
		return versions{int16(first), int16(first)}, nil
	}
	last, err := strconv.ParseInt(high, 10, 16)
	return versions{int16(first), int16(last)}, err
}
