package objectstore

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/javatime"
	"moldau.dev/moldau/internal/schema/values"
)

const (
	partitionerPackage = "io.confluent.connect.storage.partitioner."
	defaultPartitioner = partitionerPackage + "DefaultPartitioner"
	fieldPartitioner   = partitionerPackage + "FieldPartitioner"
	timePartitioner    = partitionerPackage + "TimeBasedPartitioner"
	dailyPartitioner   = partitionerPackage + "DailyPartitioner"
	hourlyPartitioner  = partitionerPackage + "HourlyPartitioner"
)

func partitionerSettings() []connect.Setting {
	extractors := []string{"Wallclock", "Record", "RecordField"}
	for _, name := range extractors {
		extractors = append(extractors, timePartitioner+"$"+name+"TimestampExtractor")
	}
	return []connect.Setting{
		{
			Name:    "partitioner.class",
			Default: defaultPartitioner,
			Doc:     "Chooses the directory of each record.",
			Values: []string{
				defaultPartitioner,
				fieldPartitioner,
				timePartitioner,
				dailyPartitioner,
				hourlyPartitioner,
			},
		},
		{Name: "partition.field.name", Type: connect.SettingList, Doc: "The fields that FieldPartitioner uses."},
		{
			Name: "partition.duration.ms", Type: connect.SettingLong, Default: "-1", Min: -1,
			Doc: "The time that one directory of TimeBasedPartitioner covers.",
		},
		{Name: "path.format", Doc: "The directory of TimeBasedPartitioner as a Joda-Time pattern, such as YYYY/MM/dd."},
		{Name: "timezone", Doc: "The time zone of directories and of scheduled uploads. The default is UTC."},
		{Name: "locale", Doc: "The language of the names of months and days in path.format, which must be English."},
		{
			Name: "timestamp.extractor", Default: "Wallclock", Values: extractors,
			Doc: "Whether the time of a record comes from the clock, from its timestamp, or from a field.",
		},
		{Name: "timestamp.field", Default: "timestamp", Doc: "The field for RecordField. Dots select nested fields."},
	}
}

// partitioner chooses the directory of a record below that of its topic.
type partitioner struct {
	appendDir func(dst []byte, r *connect.SinkRecord, at time.Time) ([]byte, error)
	// timeOf is nil if the directory does not depend on a time.
	timeOf timeSource
}

// timeSource returns the time of a record.
type timeSource func(r *connect.SinkRecord, now time.Time) (time.Time, error)

func newPartitioner(config *connect.Config, zone *time.Location) (partitioner, error) {
	delimiter := config.String("directory.delim")
	daily := strings.Join([]string{"'year'=YYYY", "'month'=MM", "'day'=dd"}, delimiter)
	switch config.String("partitioner.class") {
	case fieldPartitioner:
		fields := config.List("partition.field.name")
		if len(fields) == 0 {
			return partitioner{}, connect.Invalidf("partition.field.name", "FieldPartitioner needs at least one field")
		}
		return byFields(fields, delimiter), nil
	case timePartitioner:
		pattern := strings.TrimSuffix(config.String("path.format"), delimiter)
		return byTime(config, strings.TrimLeft(pattern, "/"), config.Millis("partition.duration.ms"), zone)
	case dailyPartitioner:
		return byTime(config, daily, 24*time.Hour, zone)
	case hourlyPartitioner:
		return byTime(config, daily+delimiter+"'hour'=HH", time.Hour, zone)
	}
	return partitioner{appendDir: func(dst []byte, r *connect.SinkRecord, _ time.Time) ([]byte, error) {
		return appendPadded(append(dst, "partition="...), int64(r.Origin.Partition), 0), nil
	}}, nil
}

func byFields(fields []string, delimiter string) partitioner {
	return partitioner{appendDir: func(dst []byte, r *connect.SinkRecord, _ time.Time) ([]byte, error) {
		for i, name := range fields {
			field, ok := values.Lookup(r.Value, name)
			if !ok {
				return nil, fmt.Errorf("the value has no field %s, which partition.field.name names", name)
			}
			switch field.Value.(type) {
			case nil, bool, int8, int16, int32, int64, string:
			default:
				return nil, fmt.Errorf("the field %s has the type %s, but FieldPartitioner needs an integer, a string "+
					"or a boolean", name, connect.TypeOf(field.Value))
			}
			if i > 0 {
				dst = append(dst, delimiter...)
			}
			dst = appendAll(dst, name, "=", values.ToString(connect.Data{Value: field.Value}))
		}
		return dst, nil
	}}
}

func byTime(
	config *connect.Config,
	pattern string,
	period time.Duration,
	zone *time.Location,
) (p partitioner, _ error) {
	layout, err := javatime.Compile(javatime.Joda, pattern)
	switch {
	case err != nil:
		return p, &connect.SettingError{Name: "path.format", Err: err}
	case pattern == "":
		return p, connect.Invalidf("path.format", "TimeBasedPartitioner needs a pattern such as YYYY/MM/dd")
	case period <= 0:
		return p, connect.Invalidf("partition.duration.ms", "TimeBasedPartitioner needs a positive duration")
	case hasNames(layout) && !isEnglish(config.String("locale")):
		return p, connect.Invalidf("locale", "the names of months and days are only available in English. Set the "+
			"locale en-US, or use numbers in path.format")
	}
	var dir []byte
	var start time.Time
	p.appendDir = func(dst []byte, _ *connect.SinkRecord, at time.Time) ([]byte, error) {
		if next := startOfPeriod(at.In(zone), period); dir == nil || !next.Equal(start) {
			start, dir = next, layout.Append(dir[:0], next)
		}
		return append(dst, dir...), nil
	}
	switch extractor := config.String("timestamp.extractor"); {
	case strings.Contains(extractor, "RecordField"):
		p.timeOf = fieldTime(config.String("timestamp.field"))
	case strings.Contains(extractor, "Record"):
		p.timeOf = recordTime
	default:
		p.timeOf = wallClock
	}
	return p, nil
}

// hasNames reports whether a layout writes the name of a month or of a day.
func hasNames(layout *javatime.Layout) bool {
	saturday := layout.Format(time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC))
	return strings.Contains(saturday, "Jan") || strings.Contains(saturday, "Sat")
}

func isEnglish(locale string) bool {
	return locale == "" || strings.EqualFold(locale, "US") || strings.HasPrefix(strings.ToLower(locale), "en")
}

// startOfPeriod rounds the local time of t down to a multiple of period since 1970.
func startOfPeriod(t time.Time, period time.Duration) time.Time {
	_, offset := t.Zone()
	local := t.UnixMilli() + int64(offset)*1000
	u := time.UnixMilli(local - local%period.Milliseconds()).UTC()
	return time.Date(u.Year(), u.Month(), u.Day(), u.Hour(), u.Minute(), u.Second(), u.Nanosecond(), t.Location())
}

func wallClock(_ *connect.SinkRecord, now time.Time) (time.Time, error) { return now, nil }

func recordTime(r *connect.SinkRecord, _ time.Time) (time.Time, error) {
	if r.Timestamp.IsZero() {
		return r.Timestamp, errors.New("the record has no timestamp, which the name of its object needs")
	}
	return r.Timestamp, nil
}

func fieldTime(name string) timeSource {
	return func(r *connect.SinkRecord, _ time.Time) (time.Time, error) {
		field, _ := values.Lookup(r.Value, name)
		if at, ok := timeIn(field); ok {
			return at, nil
		}
		return time.Time{}, fmt.Errorf("the field %s, which timestamp.field names, is missing or holds neither "+
			"milliseconds nor a time in ISO 8601 format", name)
	}
}

func timeIn(field connect.Data) (time.Time, bool) {
	if at, ok := field.Time(); ok {
		return at, true
	}
	switch value := field.Value.(type) {
	case float64:
		return time.UnixMilli(int64(value)), true
	case string:
		return parseTime(value)
	}
	millis, ok := values.Int64(field.Value)
	return time.UnixMilli(millis), ok
}

// parseTime parses milliseconds, or a date in ISO 8601 format. A time without an offset is in UTC.
func parseTime(text string) (time.Time, bool) {
	if millis, err := strconv.ParseInt(text, 10, 64); err == nil {
		return time.UnixMilli(millis), true
	}
	for _, clock := range []string{"T15:04:05", "T15:04", "T15", ""} {
		for _, zone := range []string{"Z07:00", "", "Z0700", "Z07"} {
			if at, err := time.Parse(time.DateOnly+clock+zone, text); err == nil {
				return at, true
			}
		}
	}
	return time.Time{}, false
}
