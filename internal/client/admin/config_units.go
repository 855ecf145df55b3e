package admin

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/human"
)

var (
	// annotatedNumber matches a value as the command line prints it, such as "604800000 (7d)".
	annotatedNumber = regexp.MustCompile(`^(\d+) \([\w. ]+\)$`)
	// numberWithUnit matches the values that ExpandUnits tries to convert.
	numberWithUnit = regexp.MustCompile(`^\d[\w. ]*[A-Za-z]$`)
)

// ExpandUnits converts a duration such as 7d or "1.5 h" to milliseconds if the key ends with ".ms", and a size such as
// 10GiB to bytes if the key contains ".bytes". It accepts the notations that the command line and the console print.
// Any other value is returned unchanged, so that the cluster validates it. Brokers accept only plain numbers.
func ExpandUnits(key, value string) string {
	isDuration, text := strings.HasSuffix(key, ".ms"), strings.TrimSpace(value)
	if !isDuration && !strings.Contains(key, ".bytes") {
		return value
	}
	var size human.Size
	switch match := annotatedNumber.FindStringSubmatch(text); {
	case match != nil:
		// The number and its annotation must agree, because the user may have edited only one of them.
		if n, err := strconv.ParseInt(match[1], 10, 64); err == nil && text == match[1]+ReadableSuffix(key, n) {
			return match[1]
		}
	case !numberWithUnit.MatchString(text):
	case isDuration:
		if d, err := parseDuration(text); err == nil && d%time.Millisecond == 0 {
			return human.Number(d.Milliseconds())
		}
	case size.Set(text) == nil:
		return human.Number(size)
	}
	return value
}

// parseDuration is like human.ParseDuration, but also accepts spaces, the unit "min" and a fraction of days.
func parseDuration(text string) (time.Duration, error) {
	text = strings.NewReplacer(" ", "", "min", "m").Replace(text)
	if number, ok := strings.CutSuffix(text, "d"); ok {
		if days, err := strconv.ParseFloat(number, 64); err == nil {
			text = strconv.FormatFloat(days*24*60*60, 'f', 3, 64) + "s"
		}
	}
	return human.ParseDuration(text)
}

// ReadableSuffix returns a readable form of a large number of milliseconds or bytes, such as " (7d)". It returns "" for
// other values.
func ReadableSuffix(key string, n int64) string {
	const never = 1<<63 - 1
	switch {
	case n < 1000 || n == never || n == 1<<31-1:
		return ""
	case strings.HasSuffix(key, ".ms"):
		return " (" + human.Duration(time.Duration(min(n, never/1000000))*time.Millisecond) + ")"
	case strings.HasSuffix(key, ".bytes") && n >= 1024:
		return " (" + human.Bytes(n) + ")"
	default:
		return ""
	}
}
