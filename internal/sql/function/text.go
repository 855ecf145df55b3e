package function

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

func textFunctions() []*Function {
	return []*Function{
		define("LCASE LOWER", "Converts a string to lower case.", `LCASE('Prague')`, `"prague"`,
			mapText(strings.ToLower)),
		define("UCASE UPPER", "Converts a string to upper case.", `UCASE('Prague')`, `"PRAGUE"`,
			mapText(func(s string) string { return strings.ToUpper(strings.ReplaceAll(s, "ß", "SS")) })),
		define("INITCAP", "Converts the first letter of each word to upper case, and the others to lower case.",
			`INITCAP('old TOWN')`, `"Old Town"`, mapText(initCap)),
		define("REVERSE", "Reverses the characters of a string.", `REVERSE('Labe')`, `"ebaL"`, mapText(reverse)),
		define("TRIM BTRIM", "Removes white space, or the given characters, from both ends.",
			`TRIM('  Brno ')`, `"Brno"`, trimVariant(strings.TrimFunc)),
		define("LTRIM", "Removes white space, or the given characters, from the start.",
			`LTRIM('0070', '0')`, `"70"`, trimVariant(strings.TrimLeftFunc)),
		define("RTRIM", "Removes white space, or the given characters, from the end.",
			`RTRIM('0070', '0')`, `"007"`, trimVariant(strings.TrimRightFunc)),
		define("LEN LENGTH CHAR_LENGTH CHARACTER_LENGTH", "Returns the number of characters or bytes.",
			`LEN('Plzeň')`, `5`,
			simple("text STRING -> INTEGER", func(a Args) any { return int32(length(a[0])) }),
			simple("data BYTES -> INTEGER", func(a Args) any { return int32(length(a[0])) })),
		define("SUBSTRING SUBSTR", "Returns the part that begins at start. A negative start counts from the end.",
			`SUBSTRING('Vltava', 3, 2)`, `"ta"`,
			simple("text STRING, start INTEGER, length INTEGER? -> STRING", substring),
			simple("data BYTES, start INTEGER, length INTEGER? -> BYTES", substring)),
		define("LPAD", "Pads the start, or cuts the end, to reach a length. The default padding is a space.",
			`LPAD('42', 5, '0')`, `"00042"`, padVariants(func(s, padding string) string { return padding + s })...),
		define("RPAD", "Pads or cuts the end to reach a length. The default padding is a space.",
			`RPAD('42', 5, '.-')`, `"42.-."`, padVariants(func(s, padding string) string { return s + padding })...),
		define("REPEAT", "Repeats a string.", `REPEAT('ab', 3)`, `"ababab"`,
			fallible("text STRING, count INTEGER -> STRING", func(b *Budget, a Args) (any, error) {
				return repeat(b, a.text(0), max(a.int(1), 0))
			})),
		define("CHR", "Returns the character for a Unicode code point, or for Java's escapes of UTF-16 code units.",
			`CHR(345)`, `"ř"`,
			simple("code INTEGER -> STRING", character), simple("escapes STRING -> STRING", unescape)),
	}
}

func mapText(f func(string) string) Variant {
	return simple("text STRING -> STRING", func(a Args) any { return f(a.text(0)) })
}

func initCap(s string) string {
	startsWord := true
	return strings.Map(func(r rune) rune {
		r = unicode.ToLower(r)
		if startsWord {
			r = unicode.ToUpper(r)
		}
		startsWord = unicode.IsSpace(r)
		return r
	}, strings.TrimLeftFunc(s, unicode.IsSpace))
}

func reverse(s string) string {
	runes := []rune(s)
	slices.Reverse(runes)
	return string(runes)
}

// isControl reports whether Java's String.trim removes a character.
func isControl(r rune) bool { return r <= ' ' }

func trimControl(s string) string { return strings.TrimFunc(s, isControl) }

func trimVariant(trim func(string, func(rune) bool) string) Variant {
	return fallible("text STRING, characters STRING? -> STRING", func(b *Budget, a Args) (any, error) {
		if len(a) == 1 {
			return trim(a.text(0), isControl), nil
		}
		set := a.text(1)
		trimmed := trim(a.text(0), func(r rune) bool {
			return b.Spend(len(set)) == nil && strings.ContainsRune(set, r)
		})
		return trimmed, b.Spend(0)
	})
}

// length returns the length of a STRING or of BYTES.
//
// Differs from ksqlDB: lengths and positions in strings count Unicode code points. ksqlDB counts UTF-16 code units, so
// an emoji has the length 2 and can be cut in half.
func length(v any) int {
	if s, ok := v.(string); ok {
		return utf8.RuneCountInString(s)
	}
	return len(v.([]byte))
}

// byteOffset returns the size of the first n characters, or len(s) if there are fewer.
func byteOffset(s string, n int) int {
	for offset := range s {
		if n <= 0 {
			return offset
		}
		n--
	}
	return len(s)
}

// part returns at most n characters or bytes from the index start. Neither may be negative.
func part(v any, start, n int) any {
	if s, ok := v.(string); ok {
		s = s[byteOffset(s, start):]
		return detach(s[:byteOffset(s, n)])
	}
	b := v.([]byte)
	b = b[min(start, len(b)):]
	return append([]byte{}, b[:min(n, len(b))]...)
}

// detach copies a part of a string. Otherwise a small value in the state of a query would keep the whole string in
// memory, and no limit would see it.
func detach(s string) string { return strings.Clone(s) }

// sameKind returns a copy of s as BYTES if model is BYTES, and as a STRING otherwise.
func sameKind(model any, s string) any {
	if _, ok := model.([]byte); ok {
		return []byte(s)
	}
	return detach(s)
}

func substring(a Args) any {
	start := a.int(1) - 1
	if a.int(1) < 0 {
		start = length(a[0]) + a.int(1)
	}
	return part(a[0], max(start, 0), max(int(optional[int32](a, 2, math.MaxInt32)), 0))
}

func padVariants(join func(s, padding string) string) []Variant {
	pad := func(b *Budget, a Args) (any, error) {
		unit, missing := optional[any](a, 2, " "), a.int(1)-length(a[0])
		if a.int(1) < 0 || length(unit) == 0 {
			return nil, nil
		}
		if missing <= 0 {
			return part(a[0], 0, a.int(1)), nil
		}
		pieces := Args{unit, part(unit, 0, missing%length(unit))}
		padding, err := repeat(b, pieces.text(0), missing/length(unit))
		return sameKind(a[0], join(a.text(0), padding+pieces.text(1))), err
	}
	return []Variant{
		fallible("text STRING, length INTEGER, padding STRING? -> STRING", pad),
		fallible("data BYTES, length INTEGER, padding BYTES -> BYTES", pad),
	}
}

func repeat(b *Budget, s string, count int) (string, error) {
	if err := b.fits(len(s) * count); err != nil {
		return "", err
	}
	return strings.Repeat(s, count), nil
}

func character(a Args) any {
	if r := a[0].(int32); utf8.ValidRune(r) {
		return string(r)
	}
	return nil
}

func unescape(a Args) any {
	const escapeSize = len(`\u0000`)
	var units []uint16
	s := a.text(0)
	for ; len(s) >= escapeSize && strings.HasPrefix(s, `\u`); s = s[escapeSize:] {
		unit, err := strconv.ParseUint(s[2:escapeSize], 16, 16)
		if err != nil {
			return nil
		}
		units = append(units, uint16(unit))
	}
	if units == nil {
		return nil
	}
	return string(utf16.Decode(units)) + s
}
