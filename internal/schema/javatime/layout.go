// Package javatime formats and parses times with the patterns of Java's date libraries, such as yyyy-MM-dd'T'HH:mm.
// The names of months and days, and the numbering of weeks, are those of the locale en_US.
package javatime

import (
	"errors"
	"fmt"
	"strings"
)

// Dialect is a Java library. The libraries agree on the common pattern letters, but differ in others, such as Y and S.
type Dialect uint8

const (
	// SimpleDateFormat is java.text.SimpleDateFormat, which Kafka's transforms use. It has the Julian calendar before
	// 1582-10-15, and it parses leniently.
	SimpleDateFormat Dialect = iota
	// Joda is Joda-Time's DateTimeFormat, which Confluent's partitioners use.
	Joda
	// JavaTime is java.time.format.DateTimeFormatter.
	JavaTime
)

// field is the meaning of a pattern letter.
type field uint8

const (
	literal field = iota
	optionalSection
	era
	monthName
	weekdayName
	halfDay
	zoneName
	zoneID
	zoneOffset

	// The remaining fields are numbers.
	year
	yearOfEra
	month
	day
	dayOfYear
	hour
	hourFrom1
	halfDayHour
	halfDayHourFrom1
	minute
	second
	millisecond
	nanosecond
	fraction
	isoWeekday

	// The remaining fields cannot be parsed.
	quarter
	usWeekYear
	usWeek
	usWeekOfMonth
	isoWeekYear
	isoWeek

	fieldCount
)

func (f field) isNumber() bool { return f >= year }

func (f field) isYear() bool {
	return f == year || f == yearOfEra || f == usWeekYear || f == isoWeekYear
}

// element is a part of a pattern.
type element struct {
	field field
	// width is the number of times that the letter is repeated.
	width int
	// text is the text of a literal. For a zoneOffset, it is the text of the offset 0, or empty if that has digits.
	text string
	// hasColon is true if a zoneOffset has a colon between hours and minutes.
	hasColon bool
	// omitsMinutes is true if a zoneOffset has only hours.
	omitsMinutes bool
	// section holds the elements of an optionalSection.
	section []element
}

// Layout is a compiled pattern. It is safe for concurrent use.
type Layout struct {
	dialect  Dialect
	pattern  string
	elements []element
}

// maxPatternSize bounds the nesting of optional sections and the width of fields.
const maxPatternSize = 1024

// Compile returns the layout of a pattern. The error names a letter that is invalid or not supported.
func Compile(dialect Dialect, pattern string) (*Layout, error) {
	if len(pattern) > maxPatternSize {
		return nil, fmt.Errorf("the date pattern is longer than %d bytes", maxPatternSize)
	}
	elements, rest, err := dialect.compile(pattern)
	if err == nil && rest != "" {
		err = errors.New("] has no matching [")
	}
	if err != nil {
		return nil, fmt.Errorf("invalid date pattern %q: %w", pattern, err)
	}
	return &Layout{dialect, pattern, elements}, nil
}

// MustCompile is like Compile, but panics on an error. It is meant for constant patterns.
func MustCompile(dialect Dialect, pattern string) *Layout {
	layout, err := Compile(dialect, pattern)
	if err != nil {
		panic(err)
	}
	return layout
}

// compile consumes the pattern up to its end, or up to the ] that closes an optional section.
func (d Dialect) compile(pattern string) (elements []element, rest string, err error) {
	for pattern != "" && err == nil {
		var e element
		switch c := pattern[0]; {
		case c == '\'':
			e.text, pattern, err = cutQuoted(pattern)
		case d == JavaTime && c == ']':
			return elements, pattern, nil
		case d == JavaTime && c == '[':
			e.field = optionalSection
			e.section, pattern, err = d.compile(pattern[1:])
			pattern = strings.TrimPrefix(pattern, "]")
		case 'a' <= c|0x20 && c|0x20 <= 'z':
			after := strings.TrimLeft(pattern, pattern[:1])
			e, err = d.element(c, len(pattern)-len(after))
			pattern = after
		default:
			e.text, pattern = pattern[:1], pattern[1:]
		}
		elements = append(elements, e)
	}
	return elements, "", err
}

// cutQuoted removes text in single quotes from the start of a pattern. Two quotes in a row stand for one.
func cutQuoted(pattern string) (text, rest string, err error) {
	if rest, ok := strings.CutPrefix(pattern, "''"); ok {
		return "'", rest, nil
	}
	for {
		part, rest, ok := strings.Cut(pattern[1:], "'")
		if !ok {
			return "", "", errors.New("a quote is not closed")
		}
		text += part
		if !strings.HasPrefix(rest, "'") {
			return text, rest, nil
		}
		text, pattern = text+"'", rest
	}
}

func (d Dialect) element(letter byte, width int) (element, error) {
	e := element{field: d.field(letter), width: width}
	switch {
	case e.field == literal, e.field == quarter && width > 2, e.field == zoneName && width > 3:
		return e, fmt.Errorf(
			"%s is not supported. Put literal text in single quotes",
			strings.Repeat(string(letter), width),
		)
	case e.field == month && width >= 3:
		e.field = monthName
	case e.field != zoneOffset:
	case letter != 'Z':
		e.omitsMinutes, e.hasColon = width == 1, width == 3 || width == 5
		if letter == 'X' {
			e.text = "Z"
		}
	case d == Joda && width >= 3:
		e.field = zoneID
	case d == Joda:
		e.hasColon = width == 2
	case d == JavaTime && width == 5:
		e.hasColon, e.text = true, "Z"
	case d == JavaTime && width == 4:
		return e, errors.New("ZZZZ is not supported. Use xxx")
	}
	return e, nil
}

// field returns the meaning of a letter, or literal if it has none.
func (d Dialect) field(letter byte) field {
	common := map[byte]field{
		'G': era, 'M': month, 'd': day, 'D': dayOfYear, 'E': weekdayName, 'a': halfDay, 'H': hour, 'k': hourFrom1,
		'K': halfDayHour, 'h': halfDayHourFrom1, 'm': minute, 's': second, 'z': zoneName, 'Z': zoneOffset,
	}
	own := [...]map[byte]field{
		SimpleDateFormat: {
			'y': yearOfEra, 'Y': usWeekYear, 'w': usWeek, 'W': usWeekOfMonth, 'L': month, 'u': isoWeekday,
			'S': millisecond, 'X': zoneOffset,
		},
		Joda: {'y': year, 'Y': yearOfEra, 'x': isoWeekYear, 'w': isoWeek, 'e': isoWeekday, 'S': fraction},
		JavaTime: {
			'u': year, 'y': yearOfEra, 'Y': usWeekYear, 'w': usWeek, 'W': usWeekOfMonth, 'L': month, 'Q': quarter,
			'q': quarter, 'S': fraction, 'n': nanosecond, 'V': zoneID, 'X': zoneOffset, 'x': zoneOffset,
		},
	}
	return max(common[letter], own[d][letter])
}
