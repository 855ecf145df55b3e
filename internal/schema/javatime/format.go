package javatime

import (
	"math"
	"strconv"
	"time"
)

// Format returns the text of t in its own location.
func (l *Layout) Format(t time.Time) string { return string(l.Append(make([]byte, 0, 64), t)) }

// Append is like Format, but appends to dst.
func (l *Layout) Append(dst []byte, t time.Time) []byte {
	d := l.dialect.dateOf(t)
	return d.append(dst, l.elements)
}

// date is a time with its day in the calendar of a dialect.
type date struct {
	time                        time.Time
	year, month, day, dayOfYear int
}

func (d *date) append(dst []byte, elements []element) []byte {
	for i := range elements {
		switch e := &elements[i]; e.field {
		case literal:
			dst = append(dst, e.text...)
		case optionalSection:
			dst = d.append(dst, e.section)
		case era:
			dst = append(dst, e.field.name(min(max(d.year, 0), 1))...)
		case halfDay:
			dst = append(dst, e.field.name(d.time.Hour()/12)...)
		case monthName:
			dst = append(dst, abbreviate(e.field.name(d.month-1), e.width)...)
		case weekdayName:
			dst = append(dst, abbreviate(e.field.name(int(d.time.Weekday())), e.width)...)
		case zoneName:
			dst = d.time.AppendFormat(dst, "MST")
		case zoneID:
			dst = append(dst, d.time.Location().String()...)
		case zoneOffset:
			dst = e.appendOffset(dst, d.time)
		case fraction:
			digits := min(e.width, 9)
			dst = appendPadded(dst, d.time.Nanosecond()/int(math.Pow10(9-digits)), digits)
			for range e.width - digits {
				dst = append(dst, '0')
			}
		default:
			n := d.number(e.field)
			if e.width == 2 && e.field.isYear() {
				n %= 100
			}
			dst = appendPadded(dst, n, e.width)
		}
	}
	return dst
}

// name returns the text of the i-th value of a field, or "" after the last one.
func (f field) name(i int) string {
	switch {
	case f == era && i < 2:
		return [...]string{"BC", "AD"}[i]
	case f == halfDay && i < 2:
		return [...]string{"AM", "PM"}[i]
	case f == monthName && i < 12:
		return time.Month(i + 1).String()
	case f == weekdayName && i < 7:
		return time.Weekday(i).String()
	}
	return ""
}

func abbreviate(name string, width int) string {
	if width >= 4 {
		return name
	}
	return name[:min(3, len(name))]
}

func (d *date) number(f field) int {
	switch t := d.time; f {
	case year:
		return d.year
	case yearOfEra:
		return max(d.year, 1-d.year)
	case month:
		return d.month
	case day:
		return d.day
	case dayOfYear:
		return d.dayOfYear
	case hour:
		return t.Hour()
	case hourFrom1:
		return (t.Hour()+23)%24 + 1
	case halfDayHour:
		return t.Hour() % 12
	case halfDayHourFrom1:
		return (t.Hour()+11)%12 + 1
	case minute:
		return t.Minute()
	case second:
		return t.Second()
	case millisecond:
		return t.Nanosecond() / 1e6
	case nanosecond:
		return t.Nanosecond()
	case quarter:
		return (d.month + 2) / 3
	}
	return d.weekNumber(f)
}

// weekNumber returns a field that depends on weeks. In the United States, a week starts on Sunday, and belongs to the
// year of its Saturday.
func (d *date) weekNumber(f field) int {
	toSaturday := int(time.Saturday - d.time.Weekday())
	isoYear, week := d.time.ISOWeek()
	switch f {
	case usWeekYear:
		return d.time.AddDate(0, 0, toSaturday).Year()
	case usWeek:
		return (d.time.AddDate(0, 0, toSaturday).YearDay() + 6) / 7
	case usWeekOfMonth:
		return (d.day + toSaturday + 6) / 7
	case isoWeekYear:
		return isoYear
	case isoWeek:
		return week
	}
	return int(d.time.Weekday()+6)%7 + 1
}

func (e *element) appendOffset(dst []byte, t time.Time) []byte {
	switch _, offset := t.Zone(); {
	case offset == 0 && e.text != "":
		return append(dst, e.text...)
	case e.omitsMinutes:
		return t.AppendFormat(dst, "-07")
	case e.hasColon:
		return t.AppendFormat(dst, "-07:00")
	}
	return t.AppendFormat(dst, "-0700")
}

func appendPadded(dst []byte, n, width int) []byte {
	if n < 0 {
		dst, n = append(dst, '-'), -n
	}
	var buffer [20]byte
	digits := strconv.AppendInt(buffer[:0], int64(n), 10)
	for range width - len(digits) {
		dst = append(dst, '0')
	}
	return append(dst, digits...)
}
