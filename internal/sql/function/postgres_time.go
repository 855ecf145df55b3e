package function

import (
	"cmp"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/pgtext"
	"moldau.dev/moldau/internal/sql/types"
)

// These are the bounds of PostgreSQL's timestamps in milliseconds since 1970: the years 4714 BC and 294276.
const (
	minTimestamp = -210866803200000
	maxTimestamp = 9224318015999999
)

func (a Args) interval(i int) types.IntervalValue { return a[i].(types.IntervalValue) }

func postgresTime() []*Function {
	return []*Function{
		postgres("DATE_TRUNC", prepared("unit STRING, time TIMESTAMP -> TIMESTAMP", func(c *Call) error {
			if c.args[1].IsLocal {
				c.Type = types.LocalTimestamp
			}
			c.Eval = truncateTime
			return nil
		})),
		postgres("DATE_BIN", prepared("stride INTERVAL, time TIMESTAMP, origin TIMESTAMP -> TIMESTAMP",
			func(c *Call) error {
				if c.args[1].IsLocal && !c.args[2].Equal(types.Timestamp) {
					c.Type = types.LocalTimestamp
				}
				c.Eval = binTime
				return nil
			})),
		postgres("EXTRACT", fieldVariants("NUMERIC", func(d decimal.Decimal) any { return d })...),
		postgres("DATE_PART", fieldVariants("DOUBLE", func(d decimal.Decimal) any { return d.InexactFloat64() })...),
		postgres("TIMEZONE", prepared("zone STRING, time TIMESTAMP -> TIMESTAMP", func(c *Call) error {
			c.Type, c.Eval = types.LocalTimestamp, toLocalTime
			if c.args[1].IsLocal {
				c.Type, c.Eval = types.Timestamp, fromLocalTime
			}
			return nil
		}).checking(parses(namedZone), 0)),
		postgres("TO_TIMESTAMP",
			fallible("seconds DOUBLE -> TIMESTAMP", func(_ *Budget, a Args) (any, error) {
				if !isFinite(a.float(0)) {
					return nil, timeOutOfRange()
				}
				seconds, fraction := math.Modf(a.float(0))
				micros := math.Round(fraction * 1e6)
				if math.Mod(micros, 1000) != 0 {
					return nil, pgtext.TooPrecise()
				}
				return checkedTimestamp(saturate(seconds*1000 + micros/1000))
			}),
			patternVariant("TIMESTAMP")),
		postgres("TO_DATE", patternVariant("DATE")),
	}
}

func postgresSeries() []*Function {
	subscripts := simple("array ARRAY<T>, dimension INTEGER -> INTEGER", func(a Args) any {
		var numbers []any
		for i := 0; i < len(a.array(0)) && a.int(1) == 1; i++ {
			numbers = append(numbers, int32(i+1))
		}
		return numbers
	})
	return []*Function{postgres("GENERATE_SUBSCRIPTS", subscripts), postgres("GENERATE_SERIES",
		fallible("first INTEGER, last INTEGER, step INTEGER? -> INTEGER", directedSeries[int32]),
		fallible("first BIGINT, last BIGINT, step BIGINT? -> BIGINT", directedSeries[int64]),
		prepared("first TIMESTAMP, last TIMESTAMP, step INTERVAL -> TIMESTAMP", func(c *Call) error {
			if (c.args[0].IsLocal || c.args[1].IsLocal) &&
				!c.args[0].Equal(types.Timestamp) && !c.args[1].Equal(types.Timestamp) {
				c.Type = types.Array(types.LocalTimestamp)
			}
			c.Eval = timeSeries
			return nil
		}))}
}

// directedSeries is like series, but its default step is 1, and it is empty if the step has the wrong sign.
func directedSeries[N int32 | int64](b *Budget, a Args) (any, error) {
	step := optional[N](a, 2, 1)
	if direction := cmp.Compare(a[1].(N), a[0].(N)); direction*cmp.Compare(step, 0) < 0 {
		return nil, nil
	}
	return series[N](b, Args{a[0], a[1], step})
}

func timeSeries(b *Budget, a Args) (_ any, err error) {
	direction := types.Compare(a[2], types.IntervalValue{})
	var times []any
	for next := a[0]; types.Compare(next, a[1])*direction <= 0; {
		times = append(times, next)
		previous := next
		if next, err = addInterval(b, Args{next, a[2]}); err != nil {
			return nil, err
		}
		if direction == 0 || types.Compare(next, previous) != direction {
			return nil, invalid("the step must change the time by at least one millisecond")
		}
		if err := b.fits(len(times) * elementSize); err != nil {
			return nil, err
		}
	}
	return times, nil
}

func timeAddition() []Variant {
	addDays := func(_ *Budget, a Args) (any, error) { return shiftDate(a[0], int64(a.int(1))) }
	return []Variant{
		fallible("date DATE, days INTEGER -> DATE", addDays),
		fallible("days INTEGER, date DATE -> DATE", swapped(addDays)),
		shifting("time TIMESTAMP, shift INTERVAL", 0, addInterval),
		shifting("shift INTERVAL, time TIMESTAMP", 1, swapped(addInterval)),
		fallible("x INTERVAL, y INTERVAL -> INTERVAL", func(_ *Budget, a Args) (any, error) {
			return combineIntervals('+', a.interval(0), a.interval(1))
		}),
	}
}

func timeSubtraction() []Variant {
	return []Variant{
		fallible("x DATE, y DATE -> INTEGER", func(_ *Budget, a Args) (any, error) {
			return CheckedInteger('-', int32(a[0].(types.DateValue)), int32(a[1].(types.DateValue)))
		}),
		fallible("date DATE, days INTEGER -> DATE", func(_ *Budget, a Args) (any, error) {
			return shiftDate(a[0], -int64(a.int(1)))
		}),
		fallible("x TIMESTAMP, y TIMESTAMP -> INTERVAL", func(_ *Budget, a Args) (any, error) {
			ms, err := CheckedInteger('-', millis(a[0]), millis(a[1]))
			if err != nil || max(ms, -ms) > maxTimestamp {
				return nil, timeOutOfRange()
			}
			days, rest := ms/types.MillisPerDay, ms%types.MillisPerDay
			return types.IntervalValue{Days: int32(days), Micros: rest * 1000}, nil
		}),
		shifting("time TIMESTAMP, shift INTERVAL", 0, func(b *Budget, a Args) (any, error) {
			negated, err := combineIntervals('-', types.IntervalValue{}, a.interval(1))
			if err != nil {
				return nil, err
			}
			return addInterval(b, Args{a[0], negated})
		}),
		fallible("x INTERVAL, y INTERVAL -> INTERVAL", func(_ *Budget, a Args) (any, error) {
			return combineIntervals('-', a.interval(0), a.interval(1))
		}),
	}
}

// shifting returns a variant whose result has a time zone only if the argument with an index has one.
func shifting(parameters string, index int, eval Eval) Variant {
	return prepared(parameters+" -> TIMESTAMP", func(c *Call) error {
		if t := c.args[index]; t.IsLocal || t.Kind == types.DateKind {
			c.Type = types.LocalTimestamp
		}
		c.Eval = eval
		return nil
	})
}

func timeOutOfRange() error { return invalid("the date, timestamp or interval is out of range") }

func checkedTimestamp(ms int64) (any, error) {
	if ms < minTimestamp || ms > maxTimestamp {
		return nil, timeOutOfRange()
	}
	return types.TimestampValue(ms), nil
}

func shiftDate(date any, days int64) (any, error) {
	ms := millis(date) + days*types.MillisPerDay
	_, err := checkedTimestamp(ms)
	return dateOf(ms), err
}

// addInterval adds the months, then the days, and then the time. One month after 31 January is the end of February.
func addInterval(_ *Budget, a Args) (any, error) {
	ms, shift := millis(a[0]), a.interval(1)
	if _, err := checkedTimestamp(ms); err != nil {
		return nil, err
	}
	if shift.Micros%1000 != 0 {
		return nil, pgtext.TooPrecise()
	}
	if shift.Months != 0 {
		year, month, day := time.UnixMilli(ms).UTC().Date()
		lastDay := time.Date(year, month+time.Month(shift.Months)+1, 0, 0, 0, 0, 0, time.UTC)
		ms = lastDay.AddDate(0, 0, min(day-lastDay.Day(), 0)).UnixMilli() + int64(timeOf(ms))
	}
	return checkedTimestamp(ms + int64(shift.Days)*types.MillisPerDay + shift.Micros/1000)
}

func combineIntervals(op byte, x, y types.IntervalValue) (types.IntervalValue, error) {
	months, monthsErr := CheckedInteger(op, x.Months, y.Months)
	days, daysErr := CheckedInteger(op, x.Days, y.Days)
	micros, microsErr := CheckedInteger(op, x.Micros, y.Micros)
	if errors.Join(monthsErr, daysErr, microsErr) != nil {
		return x, timeOutOfRange()
	}
	return types.IntervalValue{Months: months, Days: days, Micros: micros}, nil
}

func multiplyInterval(_ *Budget, a Args) (any, error) {
	return scaleInterval(a.interval(0), func(part float64) float64 { return part * a.float(1) })
}

func divideInterval(_ *Budget, a Args) (any, error) {
	if a.float(1) == 0 {
		return nil, DivisionByZero()
	}
	return scaleInterval(a.interval(0), func(part float64) float64 { return part / a.float(1) })
}

// scaleInterval scales each part. The fraction of the months becomes days, and the fraction of the days becomes time.
func scaleInterval(v types.IntervalValue, scale func(float64) float64) (any, error) {
	const secondsPerDay = types.MillisPerDay / 1000
	roundToMillionths := func(x float64) float64 { return math.RoundToEven(x*1e6) / 1e6 }
	months, monthFraction := math.Modf(scale(float64(v.Months)))
	days, dayFraction := math.Modf(scale(float64(v.Days)))
	moreDays, moreFraction := math.Modf(roundToMillionths(monthFraction * types.DaysPerMonth))
	seconds := roundToMillionths((dayFraction + moreFraction) * secondsPerDay)
	days += moreDays + math.Trunc(seconds/secondsPerDay)
	micros := math.RoundToEven(scale(float64(v.Micros)) + math.Mod(seconds, secondsPerDay)*1e6)
	if max(math.Abs(months), math.Abs(days)) <= math.MaxInt32 && math.Abs(micros) < math.MaxInt64 {
		return types.IntervalValue{Months: int32(months), Days: int32(days), Micros: int64(micros)}, nil
	}
	return nil, timeOutOfRange()
}

func binTime(_ *Budget, a Args) (any, error) {
	v := a.interval(0)
	stride := int64(v.Days)*types.MillisPerDay + v.Micros/1000
	if v.Months != 0 || v.Micros%1000 != 0 || stride <= 0 {
		return nil, invalid("the stride must be a positive number of milliseconds, without months or years")
	}
	ms := millis(a[1])
	return checkedTimestamp(ms - ((ms-millis(a[2]))%stride+stride)%stride)
}

// fieldVariants returns the variants of EXTRACT and DATE_PART, which differ in the type of the result.
func fieldVariants(result string, convert func(decimal.Decimal) any) []Variant {
	variant := func(of string, field func(name string, v any) (decimal.Decimal, bool)) Variant {
		return prepared("field STRING, value "+of+" -> "+result, func(c *Call) error {
			extract := field
			if c.args[1].Kind == types.DateKind && result == "NUMERIC" {
				extract = dateField
			}
			c.Eval = func(_ *Budget, a Args) (any, error) {
				if d, ok := extract(strings.ToLower(a.text(0)), a[1]); ok {
					return convert(d), nil
				}
				return nil, types.ErrData.Errorf("a value of the type %s does not have this field", c.args[1]).
					WithHint("a timestamp has the fields isoyear, isodow, %s", dateFields)
			}
			return nil
		})
	}
	return []Variant{
		variant("TIMESTAMP", timestampField), variant("INTERVAL", intervalField), variant("TIME", timeField),
	}
}

func timestampField(name string, v any) (decimal.Decimal, bool) {
	t := time.UnixMilli(millis(v)).UTC()
	year := t.Year()
	switch name {
	case "epoch":
		return decimal.New(millis(v), -3).Round(6), true
	case "second":
		return timeField(name, timeOf(millis(v)))
	case "isodow":
		return decimal.New(int64(t.Weekday()+6)%7+1, 0), true
	case "isoyear":
		year, _ = t.ISOWeek()
		fallthrough
	case "year":
		if year <= 0 {
			year-- // There is no year 0.
		}
		return decimal.New(int64(year), 0), true
	}
	part, err := datePart(nil, Args{name, v})
	return decimal.New(int64(valueOrZero[float64](part)), 0), err == nil
}

func dateField(name string, v any) (decimal.Decimal, bool) {
	d, ok := timestampField(name, v)
	return d.Round(0), ok && name != "hour" && name != "minute" && name != "second"
}

func timeField(name string, v any) (decimal.Decimal, bool) {
	d, ok := intervalField(name, types.IntervalValue{Micros: millis(v) * 1000})
	return d, ok && name != "year" && name != "month" && name != "day"
}

func intervalField(name string, value any) (decimal.Decimal, bool) {
	const secondsPerDay, secondsPerYear = 86400, 86400 * 365.25
	var n int64
	switch v := value.(types.IntervalValue); name {
	case "year":
		n = int64(v.Months / 12)
	case "month":
		n = int64(v.Months % 12)
	case "day":
		n = int64(v.Days)
	case "hour":
		n = v.Micros / 3600e6
	case "minute":
		n = v.Micros / 60e6 % 60
	case "second":
		return decimal.New(v.Micros%60e6, -6), true
	case "epoch":
		n = int64(v.Months/12)*secondsPerYear + (int64(v.Months%12)*types.DaysPerMonth+int64(v.Days))*secondsPerDay
		return decimal.New(n, 0).Add(decimal.New(v.Micros, -6)), true
	default:
		return decimal.Decimal{}, false
	}
	return decimal.New(n, 0), true
}

// namedZone rejects offsets and abbreviations. In PostgreSQL, +02:00 is west of Greenwich, and CET has no summer time.
func namedZone(name string) (*time.Location, error) {
	if strings.EqualFold(name, "UTC") || strings.EqualFold(name, "GMT") {
		return time.UTC, nil
	}
	if location, err := zone(name); err == nil && strings.Contains(name, "/") {
		return location, nil
	}
	return nil, types.ErrData.Errorf("the time zone is unknown").WithHint("use UTC or a name such as Europe/Prague")
}

func offsetAt(ms int64, location *time.Location) int64 {
	_, seconds := time.UnixMilli(ms).In(location).Zone()
	return int64(seconds) * 1000
}

func toLocalTime(_ *Budget, a Args) (any, error) {
	location, err := namedZone(a.text(0))
	if err != nil {
		return nil, err
	}
	return checkedTimestamp(millis(a[1]) + offsetAt(millis(a[1]), location))
}

// fromLocalTime follows PostgreSQL when the clocks change. A time that occurs twice gets the later offset, and a time
// that is skipped gets the earlier one.
func fromLocalTime(_ *Budget, a Args) (any, error) {
	location, err := namedZone(a.text(0))
	if err != nil {
		return nil, err
	}
	ms := millis(a[1])
	offset := offsetAt(ms+types.MillisPerDay, location)
	if offsetAt(ms-offset, location) != offset {
		offset = offsetAt(ms-types.MillisPerDay, location)
	}
	return checkedTimestamp(ms - offset)
}

// patternLayout returns Go's layout for one of the patterns that Superset and Metabase use.
func patternLayout(pattern string) (string, error) {
	switch pattern {
	case "YYYY-MM-DD":
		return time.DateOnly, nil
	case "YYYY-MM-DD HH24:MI:SS", "YYYY-MM-DD HH24:MI:SS.US":
		return time.DateTime, nil
	case "YYYYMMDD":
		return "20060102", nil
	case "YYYYMMDDHH24MISS":
		return "20060102150405", nil
	}
	return "", types.ErrData.Errorf("the pattern is not supported").
		WithHint("use YYYY-MM-DD or YYYY-MM-DD HH24:MI:SS, or PARSE_TIMESTAMP with a pattern of Java")
}

func patternVariant(result string) Variant {
	return prepared("text STRING, pattern STRING -> "+result, func(c *Call) error {
		c.Eval = func(_ *Budget, a Args) (any, error) {
			layout, err := patternLayout(a.text(1))
			if err != nil {
				return nil, err
			}
			t, err := time.Parse(layout, a.text(0))
			if err != nil || t.Year() == 0 || t.Nanosecond() > 0 && !strings.HasSuffix(a.text(1), "US") {
				return nil, invalid("the text does not match the pattern")
			}
			if t.Nanosecond()%1e6 != 0 && c.Type.Kind == types.TimestampKind {
				return nil, pgtext.TooPrecise()
			}
			return fromMillis(t.UnixMilli(), c.Type), nil
		}
		return nil
	}).checking(parses(patternLayout), 1)
}
