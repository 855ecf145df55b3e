package objectstore

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/schema/values"
)

// template is a parsed file.name.template.
type template []templatePart

type templatePart func(dst []byte, r *connect.SinkRecord, at time.Time, offset int64) []byte

func (t template) append(dst []byte, r *connect.SinkRecord, at time.Time, offset int64) ([]byte, error) {
	for _, part := range t {
		dst = part(dst, r, at, offset)
	}
	return dst, nil
}

func parseTemplate(text string, zone *time.Location) (t template, _ error) {
	pattern := regexp.MustCompile(`\{\{(.*?)\}\}`)
	if err := objstore.CheckKey(pattern.ReplaceAllString(text, "x")); err != nil {
		return nil, err
	}
	literals, used := pattern.Split(text, -1), map[string]bool{}
	for i, match := range pattern.FindAllStringSubmatch(text, -1) {
		variable := strings.TrimSpace(match[1])
		part := parseVariable(variable, zone)
		if part == nil {
			return nil, fmt.Errorf("the variable %s is unknown. Use topic, partition, start_offset, key or "+
				"timestamp:unit=yyyy, and add :padding=true to a number for leading zeros", match[0])
		}
		name, _, _ := strings.Cut(variable, ":")
		t, used[name] = append(t, literal(literals[i]), part), true
	}
	for _, name := range []string{"topic", "partition", "start_offset"} {
		if !used[name] {
			return nil, fmt.Errorf("the template needs {{%s}}, so that objects do not replace each other. Keeping "+
				"only the latest value of each key is not supported", name)
		}
	}
	return append(t, literal(literals[len(literals)-1])), nil
}

func literal(text string) templatePart {
	return func(dst []byte, _ *connect.SinkRecord, _ time.Time, _ int64) []byte { return append(dst, text...) }
}

// parseVariable returns nil for an unknown variable.
func parseVariable(variable string, zone *time.Location) templatePart {
	variable, isPadded := strings.CutSuffix(strings.TrimSuffix(variable, ":padding=false"), ":padding=true")
	partitionWidth, offsetWidth := 0, 0
	if isPadded {
		partitionWidth, offsetWidth = 10, 20
	}
	switch variable {
	case "topic":
		return func(dst []byte, r *connect.SinkRecord, _ time.Time, _ int64) []byte { return append(dst, r.Topic...) }
	case "key":
		return func(dst []byte, r *connect.SinkRecord, _ time.Time, _ int64) []byte {
			return append(dst, values.ToString(r.Key)...)
		}
	case "partition":
		return func(dst []byte, r *connect.SinkRecord, _ time.Time, _ int64) []byte {
			return appendPadded(dst, int64(r.Origin.Partition), partitionWidth)
		}
	case "start_offset":
		return func(dst []byte, _ *connect.SinkRecord, _ time.Time, offset int64) []byte {
			return appendPadded(dst, offset, offsetWidth)
		}
	case "utc_date":
		return timePart(time.DateOnly, time.UTC)
	case "local_date":
		return timePart(time.DateOnly, time.Local)
	case "timestamp:unit=yyyy":
		return timePart("2006", zone)
	case "timestamp:unit=MM":
		return timePart("01", zone)
	case "timestamp:unit=dd":
		return timePart("02", zone)
	case "timestamp:unit=HH":
		return timePart("15", zone)
	}
	return nil
}

func timePart(layout string, zone *time.Location) templatePart {
	return func(dst []byte, _ *connect.SinkRecord, at time.Time, _ int64) []byte {
		return at.In(zone).AppendFormat(dst, layout)
	}
}
