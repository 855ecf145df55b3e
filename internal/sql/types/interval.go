package types

import (
	"cmp"
	"fmt"
	"strings"
)

// These are the lengths that PostgreSQL assumes when it compares or scales intervals.
const (
	MicrosPerDay = MillisPerDay * 1000
	DaysPerMonth = 30
)

// IntervalValue is an INTERVAL. Its parts are separate because months differ in length. Each has its own sign.
type IntervalValue struct {
	Months, Days int32
	Micros       int64
}

// span returns the length in whole days and the remaining microseconds, which are not negative.
func (v IntervalValue) span() (days, micros int64) {
	days, micros = int64(v.Months)*DaysPerMonth+int64(v.Days)+v.Micros/MicrosPerDay, v.Micros%MicrosPerDay
	if micros < 0 {
		return days - 1, micros + MicrosPerDay
	}
	return days, micros
}

func (v IntervalValue) compare(other IntervalValue) int {
	days, micros := v.span()
	otherDays, otherMicros := other.span()
	return cmp.Or(cmp.Compare(days, otherDays), cmp.Compare(micros, otherMicros))
}

// String returns the interval as PostgreSQL writes it, such as 1 year 2 mons 3 days 04:05:06.5.
func (v IntervalValue) String() string {
	var parts []string
	plus := "" // A positive part has a sign if it follows a negative one.
	for i, n := range []int32{v.Months / 12, v.Months % 12, v.Days} {
		unit := []string{"year", "mon", "day"}[i]
		switch {
		case n < 0:
			parts, plus = append(parts, fmt.Sprintf("%d %ss", n, unit)), "+"
		case n == 1:
			parts, plus = append(parts, plus+"1 "+unit), ""
		case n > 1:
			parts, plus = append(parts, fmt.Sprintf("%s%d %ss", plus, n, unit)), ""
		}
	}
	if v.Micros != 0 || parts == nil {
		sign, micros := plus, uint64(v.Micros)
		if v.Micros < 0 {
			sign, micros = "-", -micros
		}
		seconds, fraction := micros/1e6, strings.TrimRight(fmt.Sprintf(".%06d", micros%1e6), ".0")
		clock := fmt.Sprintf("%02d:%02d:%02d", seconds/3600, seconds/60%60, seconds%60)
		parts = append(parts, sign+clock+fraction)
	}
	return strings.Join(parts, " ")
}
