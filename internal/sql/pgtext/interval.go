package pgtext

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"moldau.dev/moldau/internal/sql/types"
)

// intervalPart matches a time such as -01:30:00, or a number with a unit.
var intervalPart = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\s*([+-]?)(?:(\d{1,9}):([0-5]\d)(?::([0-5]\d(?:\.\d+)?))?|(\d+(?:\.\d+)?)\s*([a-z]*))`)
})

// intervalUnit returns the length of a unit, and reports whether it exists. A number without a unit counts seconds.
func intervalUnit(name string) (types.IntervalValue, bool) {
	switch name {
	case "year", "years", "yr", "yrs", "y":
		return types.IntervalValue{Months: 12}, true
	case "month", "months", "mon", "mons":
		return types.IntervalValue{Months: 1}, true
	case "week", "weeks", "w":
		return types.IntervalValue{Days: 7}, true
	case "day", "days", "d":
		return types.IntervalValue{Days: 1}, true
	case "hour", "hours", "hr", "hrs", "h":
		return types.IntervalValue{Micros: 3600e6}, true
	case "minute", "minutes", "min", "mins", "m":
		return types.IntervalValue{Micros: 60e6}, true
	case "second", "seconds", "sec", "secs", "s", "":
		return types.IntervalValue{Micros: 1e6}, true
	case "millisecond", "milliseconds", "ms":
		return types.IntervalValue{Micros: 1e3}, true
	case "microsecond", "microseconds", "us":
		return types.IntervalValue{Micros: 1}, true
	}
	return types.IntervalValue{}, false
}

// parseInterval parses a text such as "1 day -02:00" or "1h30m". It rejects the forms that PostgreSQL reads in
// surprising ways, such as a fraction of a month, or a number without a unit next to other parts.
func parseInterval(text string) (types.IntervalValue, bool) {
	// Up to this size, a float64 holds each part exactly.
	const maxMicros = 1 << 53
	var months, days, micros float64
	seen := map[types.IntervalValue]bool{}
	for rest := strings.ToLower(text); rest != ""; {
		m := intervalPart().FindStringSubmatch(rest)
		if m == nil {
			return types.IntervalValue{}, false
		}
		rest = rest[len(m[0]):]
		number := func(group int) float64 {
			n, _ := strconv.ParseFloat(m[1]+m[group], 64) // An absent group is 0.
			return n
		}
		unit, ok := intervalUnit(m[6])
		n, isClock := number(5), m[2] != ""
		if isClock {
			n = number(2)*3600 + number(3)*60 + number(4)
		}
		isAmbiguous := m[6] == "" && (rest != "" || !isClock && len(seen) > 0 || micros != 0)
		if !ok || seen[unit] || isAmbiguous || unit.Months > 0 && n != math.Trunc(n) {
			return types.IntervalValue{}, false
		}
		seen[unit] = true
		wholeDays, fraction := math.Modf(n * float64(unit.Days))
		months, days = months+n*float64(unit.Months), days+wholeDays
		micros += math.RoundToEven(fraction*types.MicrosPerDay + n*float64(unit.Micros))
	}
	fits := max(math.Abs(months), math.Abs(days)) <= math.MaxInt32 && math.Abs(micros) <= maxMicros
	return types.IntervalValue{Months: int32(months), Days: int32(days), Micros: int64(micros)}, fits && len(seen) > 0
}
