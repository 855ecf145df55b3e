package javatime

import "time"

// The Julian calendar repeats every four years, and has the same months as the Gregorian calendar from 2000 to 2003.
// The functions below therefore move a date into these years, and let package time do the rest.
const (
	secondsPerDay = 24 * 60 * 60
	daysPerCycle  = 4*365 + 1
	// cycleStart is 2000-01-01 in the Gregorian calendar, in days since 1970-01-01.
	cycleStart = 10957
	// julianCycleStart is 2000-01-01 in the Julian calendar.
	julianCycleStart = cycleStart + 13
	// firstGregorianDay is 1582-10-15.
	firstGregorianDay = -141427
)

func (d Dialect) dateOf(t time.Time) date {
	inCalendar, cycles := t, 0
	if days := localDays(t); d == SimpleDateFormat && days < firstGregorianDay {
		cycles = floorDiv(days-julianCycleStart, daysPerCycle)
		inCalendar = time.Date(2000, time.January, 1+days-julianCycleStart-cycles*daysPerCycle, 0, 0, 0, 0, time.UTC)
	}
	year, month, day := inCalendar.Date()
	return date{t, year + 4*cycles, int(month), day, inCalendar.YearDay()}
}

// days returns the days from 1970-01-01 to a date. Values outside their usual ranges carry over, as in time.Date.
func (d Dialect) days(year, month, day int) int {
	gregorian := func(year int) int {
		return localDays(time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC))
	}
	if days := gregorian(year); d != SimpleDateFormat || days >= firstGregorianDay {
		return days
	}
	cycles := floorDiv(year-2000, 4)
	return gregorian(year-4*cycles) - cycleStart + julianCycleStart + cycles*daysPerCycle
}

func localDays(t time.Time) int {
	_, offset := t.Zone()
	return floorDiv(int(t.Unix())+offset, secondsPerDay)
}

func floorDiv(a, b int) int {
	if a < 0 {
		a -= b - 1
	}
	return a / b
}
