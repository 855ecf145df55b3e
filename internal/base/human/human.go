// Package human formats and parses sizes, durations, times and counts in human-readable form.
package human

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Bytes formats a size with binary units, such as "512 B" or "1.5 MiB".
func Bytes(n int64) string {
	const units = "KMGTPE"
	if n > -1024 && n < 1024 {
		return strconv.FormatInt(n, 10) + " B"
	}
	size, unit := float64(n)/1024, 0
	for (size >= 999.95 || size <= -999.95) && unit < len(units)-1 {
		size /= 1024
		unit++
	}
	return fmt.Sprintf("%.1f %ciB", size, units[unit])
}

// Duration formats a duration with at most two units, such as "250ms", "1.5s", "2m30s", "7d" or "3d4h".
func Duration(d time.Duration) string {
	if d < 0 {
		return "-" + Duration(-d)
	}
	const day = 24 * time.Hour
	switch {
	case d < time.Millisecond:
		return d.String()
	case d < time.Second:
		return strconv.FormatInt(d.Milliseconds(), 10) + "ms"
	case d < time.Minute:
		return strconv.FormatFloat(d.Truncate(100*time.Millisecond).Seconds(), 'f', -1, 64) + "s"
	case d < time.Hour:
		return units(d, time.Minute, "m", time.Second, "s")
	case d < day:
		return units(d, time.Hour, "h", time.Minute, "m")
	default:
		return units(d, day, "d", time.Hour, "h")
	}
}

func units(d, large time.Duration, largeName string, small time.Duration, smallName string) string {
	s := strconv.FormatInt(int64(d/large), 10) + largeName
	if rest := d % large / small; rest > 0 {
		s += strconv.FormatInt(int64(rest), 10) + smallName
	}
	return s
}

// TimeLayout is RFC 3339 with milliseconds, the precision of Kafka's timestamps.
const TimeLayout = "2006-01-02T15:04:05.000Z07:00"

// Time formats t in UTC, so that output from different machines is comparable.
func Time(t time.Time) string { return t.UTC().Format(TimeLayout) }

// Timestamp formats a Kafka timestamp in milliseconds since the Unix epoch. It returns "" for a negative value, which
// means no timestamp.
func Timestamp(ms int64) string {
	if ms < 0 {
		return ""
	}
	return Time(time.UnixMilli(ms))
}

// Count formats a number with a singular or plural noun, such as "1 partition" or "3 partitions".
func Count[N ~int | ~int32 | ~int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	plural := noun + "s"
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		plural = stem + "ies"
	} else if strings.HasSuffix(noun, "tch") {
		plural = noun + "es"
	}
	return fmt.Sprintf("%d %s", n, plural)
}

// Number formats an integer in decimal.
func Number[N ~int | ~int16 | ~int32 | ~int64](n N) string { return strconv.FormatInt(int64(n), 10) }

// Wrap breaks s into lines of at most width columns, and prefixes each line with indent.
func Wrap(s string, width int, indent string) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(s) {
		switch {
		case column == 0:
			b.WriteString(indent)
			column = len(indent)
		case column+1+len(word) > width:
			b.WriteString("\n" + indent)
			column = len(indent)
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += len(word)
	}
	return b.String()
}

// ShellQuote quotes s, if necessary, so that a POSIX shell reads it as a single argument.
func ShellQuote(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=.,:/@%"
	if s != "" && strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Truncate returns at most the first limit bytes of s as valid UTF-8. It omits a character that crosses the limit, and
// all invalid bytes. The result may share memory with s.
func Truncate(s string, limit int) string { return strings.ToValidUTF8(s[:min(len(s), limit)], "") }
