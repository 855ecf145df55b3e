package javatime

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"
)

// maxDigits is the length of the longest number that Parse accepts. It prevents overflows.
const maxDigits = 9

// Parse returns the time that text denotes. location applies if the text has no zone. Missing fields have the values
// of 1970-01-01T00:00:00. Patterns with week numbers or quarters cannot be parsed.
//
// With SimpleDateFormat, text after the last field is ignored, and a field outside its range carries over, so that
// January 32 is February 1. The other dialects reject both, except that JavaTime reads 24:00 as the end of the day.
func (l *Layout) Parse(text string, location *time.Location) (time.Time, error) {
	p := parser{dialect: l.dialect, rest: text, location: location}
	p.values[year], p.values[month], p.values[day], p.values[era] = 1970, 1, 1, 1
	if p.parse(l.elements) {
		if t, isInRange := p.result(); l.dialect == SimpleDateFormat || isInRange && p.rest == "" {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("the text does not match the date pattern %q at position %d", l.pattern,
		len(text)-len(p.rest))
}

type parser struct {
	dialect  Dialect
	rest     string
	location *time.Location
	values   [fieldCount]int
}

func (p *parser) parse(elements []element) (ok bool) {
	for i := range elements {
		e := &elements[i]
		if p.dialect == SimpleDateFormat && e.field != literal {
			p.rest = strings.TrimLeft(p.rest, " \t")
		}
		switch {
		case e.field == literal:
			p.rest, ok = strings.CutPrefix(p.rest, e.text)
		case e.field == optionalSection:
			if attempt := *p; attempt.parse(e.section) {
				*p = attempt
			}
			continue
		case e.field.isNumber():
			ok = p.parseNumber(e, elements[i+1:])
		case e.field == zoneName, e.field == zoneID, e.field == zoneOffset:
			ok = p.parseZone(e)
		default:
			ok = p.parseName(e.field)
		}
		if !ok {
			return false
		}
	}
	return true
}

func (p *parser) parseNumber(e *element, following []element) bool {
	limit := maxDigits
	if len(following) > 0 && following[0].field.isNumber() {
		limit = min(e.width, limit) // Only the width separates adjacent numbers.
	}
	n, rest, ok := cutNumber(p.rest, limit)
	digits := len(p.rest) - len(rest)
	// SimpleDateFormat reads YYYY as the year of a week. Without a week, the result would be wrong.
	if !ok || e.field >= quarter || p.dialect == JavaTime && digits < e.width {
		return false
	}
	p.rest = rest
	switch e.field {
	case year, yearOfEra:
		if e.width <= 2 && digits == 2 {
			n = p.dialect.expandYear(n)
		}
		p.values[year] = n
	case hourFrom1:
		p.values[hour] = n % 24
	case halfDayHour, halfDayHourFrom1:
		if n == 12 {
			n = 0
		}
		p.values[halfDayHour] = n
	case fraction:
		p.values[nanosecond] = n * int(math.Pow10(9-digits))
	default:
		p.values[e.field] = n
	}
	return true
}

// expandYear adds the century to a year with two digits.
func (d Dialect) expandYear(n int) int {
	first := 2000
	if d != JavaTime {
		first = time.Now().Year() - 80
	}
	return first + (n-first%100+100)%100
}

func (p *parser) parseName(f field) bool {
	for i := 0; f.name(i) != ""; i++ {
		for _, name := range []string{f.name(i), abbreviate(f.name(i), 3)} {
			if len(p.rest) < len(name) || !strings.EqualFold(p.rest[:len(name)], name) {
				continue
			}
			p.rest, p.values[f] = p.rest[len(name):], i
			if f == monthName {
				p.values[month] = i + 1
			}
			return true
		}
	}
	return false
}

func (p *parser) parseZone(e *element) bool {
	if e.field == zoneID {
		end := strings.IndexAny(p.rest+" ", " ],")
		location, err := Zone(p.rest[:end])
		p.location, p.rest = location, p.rest[end:]
		return err == nil
	}
	seconds, rest, ok := cutOffset(p.rest)
	if !ok {
		p.location, p.rest, ok = p.dialect.cutAbbreviation(p.rest)
		return ok
	}
	p.location, p.rest = time.FixedZone("", seconds), rest
	return ok
}

// result returns the parsed time, and whether all fields were in their ranges.
func (p *parser) result() (_ time.Time, isInRange bool) {
	v := &p.values
	if v[era] == 0 {
		v[year] = 1 - v[year]
	}
	if v[dayOfYear] != 0 {
		v[month], v[day] = 1, v[dayOfYear]
	}
	hours := cmp.Or(v[hour], v[halfDayHour]+12*v[halfDay])
	isEndOfDay := p.dialect == JavaTime && hours == 24 && v[minute]+v[second]+v[millisecond]+v[nanosecond] == 0
	if isEndOfDay {
		hours = 0
	}
	t := time.Date(1970, time.January, 1+p.dialect.days(v[year], v[month], v[day]), hours, v[minute], v[second],
		v[nanosecond]+v[millisecond]*1e6, p.location)
	isInRange = t.Year() == v[year] && (v[dayOfYear] != 0 || int(t.Month()) == v[month]) &&
		hours < 24 && v[minute] < 60 && v[second] < 60
	if isEndOfDay {
		t = time.Date(v[year], time.Month(v[month]), v[day]+1, 0, 0, 0, 0, p.location)
	}
	return t, isInRange
}

// cutNumber removes at most limit digits from the start of text.
func cutNumber(text string, limit int) (n int, rest string, ok bool) {
	i := 0
	for ; i < min(limit, len(text)) && '0' <= text[i] && text[i] <= '9'; i++ {
		n = n*10 + int(text[i]-'0')
	}
	return n, text[i:], i > 0
}
