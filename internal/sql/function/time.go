package function

import (
	"strings"
	"time"

	"moldau.dev/moldau/internal/schema/javatime"
	"moldau.dev/moldau/internal/sql/types"
)

func clockFunctions() []*Function {
	return []*Function{
		define("NOW", "Returns the current time. CURRENT_TIMESTAMP and CURRENT_DATE, without parentheses, also work.",
			`NOW()`, `"2026-03-01T12:00:00.000"`, clockVariant("-> TIMESTAMP")),
		define("UNIX_TIMESTAMP", "Returns the milliseconds since 1970 of a timestamp, or of the current time.",
			`UNIX_TIMESTAMP('1970-01-01T00:01:00')`, `60000`,
			clockVariant("-> BIGINT"), epochVariant("time TIMESTAMP -> BIGINT")),
		define("UNIX_DATE", "Returns the days since 1970 of a date, or of the current date in UTC.",
			`UNIX_DATE('1970-02-01')`, `31`, clockVariant("-> INTEGER"), epochVariant("date DATE -> INTEGER")),
		define("FROM_UNIXTIME", "Converts milliseconds since 1970, such as ROWTIME, to a timestamp.",
			`FROM_UNIXTIME(60000)`, `"1970-01-01T00:01:00.000"`, epochVariant("milliseconds BIGINT -> TIMESTAMP")),
		define("FROM_DAYS", "Converts days since 1970 to a date.", `FROM_DAYS(31)`, `"1970-02-01"`,
			epochVariant("days INTEGER -> DATE")),
	}
}

func calendarFunctions() []*Function {
	const units = "millisecond, second, minute, hour, day, week, month, quarter or year"
	return []*Function{
		define("TIMESTAMPADD", "Adds a duration to a timestamp.",
			`TIMESTAMPADD(HOURS, 2, '2026-03-01T23:00')`, `"2026-03-02T01:00:00.000"`, shiftVariant("TIMESTAMP", 1)),
		define("TIMESTAMPSUB", "Subtracts a duration from a timestamp.",
			`TIMESTAMPSUB(SECONDS, 1, '2026-03-01')`, `"2026-02-28T23:59:59.000"`, shiftVariant("TIMESTAMP", -1)),
		define("DATEADD", "Adds a duration to a date.", `DATEADD(DAYS, 31, '2026-03-01')`, `"2026-04-01"`,
			shiftVariant("DATE", 1)),
		define("DATESUB", "Subtracts a duration from a date.", `DATESUB(DAYS, 1, '2026-03-01')`, `"2026-02-28"`,
			shiftVariant("DATE", -1)),
		define("TIMEADD", "Adds a duration to a time, and wraps around at midnight.",
			`TIMEADD(MINUTES, 90, '23:00')`, `"00:30:00"`, shiftVariant("TIME", 1)),
		define("TIMESUB", "Subtracts a duration from a time, and wraps around at midnight.",
			`TIMESUB(MINUTES, 90, '01:00')`, `"23:30:00"`, shiftVariant("TIME", -1)),
		define("CONVERT_TZ", "Shifts a timestamp by the difference between two time zones.",
			`CONVERT_TZ('2026-07-01T12:00', 'UTC', 'Europe/Prague')`, `"2026-07-01T14:00:00.000"`,
			fallible("time TIMESTAMP, from STRING, to STRING -> TIMESTAMP", convertZone).checking(parses(zone), 1, 2)),
		define("DATE_TRUNC", "Returns the start of the "+units+" in UTC. Weeks start on Monday.",
			`DATE_TRUNC('week', '2026-03-01T12:30')`, `"2026-02-23T00:00:00.000"`,
			fallible("unit STRING, time TIMESTAMP -> TIMESTAMP", truncateTime)),
		define("DATE_PART", "Returns a field of a timestamp in UTC: "+dateFields+". The dow of a Sunday is 0.",
			`DATE_PART('hour', '2026-03-01T12:30')`, `12.0`,
			fallible("field STRING, time TIMESTAMP -> DOUBLE", datePart)),
	}
}

// Unit returns the milliseconds of a word such as DAYS or DAY, or 0 if the word is not a unit.
func Unit(word string) int64 {
	switch strings.TrimSuffix(strings.ToUpper(word), "S") {
	case "MILLISECOND":
		return 1
	case "SECOND":
		return time.Second.Milliseconds()
	case "MINUTE":
		return time.Minute.Milliseconds()
	case "HOUR":
		return time.Hour.Milliseconds()
	case "DAY":
		return types.MillisPerDay
	}
	return 0
}

// millis returns the milliseconds since 1970 of a value. An INTEGER counts days, and a BIGINT milliseconds.
func millis(v any) int64 {
	switch v := v.(type) {
	case types.TimestampValue:
		return int64(v)
	case types.TimeValue:
		return int64(v)
	case types.DateValue:
		return int64(v) * types.MillisPerDay
	case int32:
		return int64(v) * types.MillisPerDay
	}
	return v.(int64)
}

// fromMillis is the inverse of millis.
func fromMillis(ms int64, t *types.Type) any {
	switch t.Kind {
	case types.TimestampKind:
		return types.TimestampValue(ms)
	case types.TimeKind:
		return timeOf(ms)
	case types.DateKind:
		return dateOf(ms)
	case types.IntegerKind:
		return int32(dateOf(ms))
	}
	return ms
}

func timeOf(ms int64) types.TimeValue {
	return types.TimeValue((ms%types.MillisPerDay + types.MillisPerDay) % types.MillisPerDay)
}

func dateOf(ms int64) types.DateValue {
	return types.DateValue((ms - int64(timeOf(ms))) / types.MillisPerDay)
}

func clockVariant(signature string) Variant {
	return prepared(signature, func(c *Call) error {
		if c.now == nil {
			return types.ErrInvalid.Errorf("the current time is not available here").WithHint("use a constant")
		}
		c.IsVolatile = true
		c.Eval = func(*Budget, Args) (any, error) { return fromMillis(c.now().UnixMilli(), c.Type), nil }
		return nil
	})
}

func epochVariant(signature string) Variant {
	return prepared(signature, func(c *Call) error {
		c.Eval = func(_ *Budget, a Args) (any, error) { return fromMillis(millis(a[0]), c.Type), nil }
		return nil
	})
}

func shiftVariant(typeName string, sign int64) Variant {
	return prepared("unit UNIT, count INTEGER, value "+typeName+" -> "+typeName, func(c *Call) error {
		c.Eval = func(_ *Budget, a Args) (any, error) {
			ms := millis(a[2]) + sign*a[0].(int64)*int64(a.int(1))
			if c.Type.Kind == types.DateKind {
				ms -= ms % types.MillisPerDay // ksqlDB rounds towards 1970.
			}
			return fromMillis(ms, c.Type), nil
		}
		return nil
	})
}

func zone(id string) (*time.Location, error) {
	location, err := javatime.Zone(id)
	if err != nil {
		return nil, types.ErrData.Errorf("the time zone is unknown").
			WithHint("use a name such as UTC or Europe/Prague, or an offset such as +02:00")
	}
	return location, nil
}

func convertZone(_ *Budget, a Args) (any, error) {
	var seconds [2]int
	for i := range seconds {
		location, err := zone(a.text(1 + i))
		if err != nil {
			return nil, err
		}
		_, seconds[i] = time.UnixMilli(millis(a[0])).In(location).Zone()
	}
	return types.TimestampValue(millis(a[0]) + int64(seconds[1]-seconds[0])*1000), nil
}

func truncateTime(_ *Budget, a Args) (any, error) {
	ms := millis(a[1])
	if unit := Unit(a.text(0)); unit > 0 {
		return types.TimestampValue(ms - int64(timeOf(ms))%unit), nil
	}
	t := time.UnixMilli(ms).UTC()
	year, month, day := t.Date()
	switch strings.ToLower(a.text(0)) {
	case "week":
		day -= (int(t.Weekday()) + 6) % 7
	case "month":
		day = 1
	case "quarter":
		month, day = month-(month-1)%3, 1
	case "year":
		month, day = time.January, 1
	default:
		return nil, invalid("the unit must be a word such as second, hour, day, week, month or year")
	}
	return types.TimestampValue(time.Date(year, month, day, 0, 0, 0, 0, time.UTC).UnixMilli()), nil
}

const dateFields = "year, quarter, month, week, day, dow, doy, hour, minute, second or epoch"

func datePart(_ *Budget, a Args) (any, error) {
	t := a[1].(types.TimestampValue).UTC()
	switch strings.ToLower(a.text(0)) {
	case "year":
		return float64(t.Year()), nil
	case "quarter":
		return float64((t.Month() + 2) / 3), nil
	case "month":
		return float64(t.Month()), nil
	case "week":
		_, week := t.ISOWeek()
		return float64(week), nil
	case "day":
		return float64(t.Day()), nil
	case "dow":
		return float64(t.Weekday()), nil
	case "doy":
		return float64(t.YearDay()), nil
	case "hour":
		return float64(t.Hour()), nil
	case "minute":
		return float64(t.Minute()), nil
	case "second":
		return float64(timeOf(t.UnixMilli())%60_000) / 1000, nil
	case "epoch":
		return float64(t.UnixMilli()) / 1000, nil
	}
	return nil, invalid("the field must be %s", dateFields)
}
