package function

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/sql/pgtext"
	"moldau.dev/moldau/internal/sql/types"
)

func postgresText() []*Function {
	substrings := []Variant{
		fallible("text STRING, start INTEGER, length INTEGER? -> STRING", postgresSubstring),
		fallible("data BYTES, start INTEGER, length INTEGER? -> BYTES", postgresSubstring),
	}
	return []*Function{
		postgres("UPPER", mapText(strings.ToUpper)),
		postgres("INITCAP", mapText(postgresInitCap)),
		postgres("TRIM BTRIM", postgresTrim(strings.TrimFunc)),
		postgres("LTRIM", postgresTrim(strings.TrimLeftFunc)),
		postgres("RTRIM", postgresTrim(strings.TrimRightFunc)),
		postgres("SUBSTR", substrings...),
		postgres("SUBSTRING", append(slices.Clip(substrings),
			posixVariant("text STRING, pattern STRING -> STRING", -1, (*posixMatcher).extract))...),
		postgres("LEFT", simple("text STRING, count INTEGER -> STRING", func(a Args) any {
			return part(a[0], 0, keptLength(a))
		})),
		postgres("RIGHT", simple("text STRING, count INTEGER -> STRING", func(a Args) any {
			return part(a[0], length(a[0])-keptLength(a), math.MaxInt32)
		})),
		postgres("LPAD", postgresPad(Lookup("LPAD"))),
		postgres("RPAD", postgresPad(Lookup("RPAD"))),
		postgres("CHR", fallible("code INTEGER -> STRING", func(_ *Budget, a Args) (any, error) {
			if code := a[0].(int32); code == 0 || !utf8.ValidRune(code) {
				return nil, invalid("the number is not the code of a character")
			}
			return character(a), nil
		})),
		postgres("STRPOS", simple("text STRING, part STRING -> INTEGER", func(a Args) any {
			if before, _, found := strings.Cut(a.text(0), a.text(1)); found {
				return int32(length(before) + 1)
			}
			return int32(0)
		})),
		postgres("REPLACE", fallible("text STRING, old STRING, new STRING -> STRING", postgresReplace)),
		postgres("ENCODE", fallible("data BYTES, format STRING -> STRING", postgresEncode)),
		postgres("DECODE", fallible("text STRING, format STRING -> BYTES", postgresDecode)),
		postgres("JSON_ARRAY_LENGTH", fallible("json STRING -> INTEGER", postgresJSONLength)),
		postgres("JSON_BUILD_OBJECT", prepared("pairs ANY... -> STRING", bindJSONObject).withNulls()),
	}
}

func postgresInitCap(s string) string {
	startsWord := true
	return strings.Map(func(r rune) rune {
		converted := unicode.ToLower(r)
		if startsWord {
			converted = unicode.ToUpper(r)
		}
		startsWord = !unicode.IsLetter(r) && (r < '0' || r > '9')
		return converted
	}, s)
}

// withArguments returns a variant that passes the result of change to the implementation of v.
func (v Variant) withArguments(change func(Args) Args) Variant {
	prepare := v.prepare
	v.prepare = func(c *Call) error {
		err := prepare(c)
		eval := c.Eval
		c.Eval = func(b *Budget, a Args) (any, error) { return eval(b, change(a)) }
		return err
	}
	return v
}

// postgresTrim removes only spaces by default.
func postgresTrim(trim func(string, func(rune) bool) string) Variant {
	return trimVariant(trim).withArguments(func(a Args) Args { return Args{a[0], optional(a, 1, " ")} })
}

// postgresPad treats a negative length as 0. With an empty padding, it only cuts the text.
func postgresPad(f *Function) Variant {
	return f.Variants[0].withArguments(func(a Args) Args {
		n, padding := max(a.int(1), 0), optional(a, 2, " ")
		if padding == "" {
			n, padding = min(n, length(a[0])), " "
		}
		return Args{a[0], int32(n), padding}
	})
}

// postgresSubstring counts the positions before the start of the text towards the length.
func postgresSubstring(_ *Budget, a Args) (any, error) {
	start, end := a.int(1)-1, math.MaxInt32
	if len(a) > 2 {
		if a.int(2) < 0 {
			return nil, invalid("the length must not be negative")
		}
		end = start + a.int(2)
	}
	start = max(start, 0)
	return part(a[0], start, max(end-start, 0)), nil
}

// keptLength returns the length of the result of LEFT or RIGHT. A negative count is the number to remove.
func keptLength(a Args) int {
	if a.int(1) < 0 {
		return max(length(a[0])+a.int(1), 0)
	}
	return min(length(a[0]), a.int(1))
}

func postgresReplace(b *Budget, a Args) (any, error) {
	if a.text(1) == "" {
		return a[0], nil
	}
	return replace(b, a)
}

func postgresEncode(_ *Budget, a Args) (any, error) {
	switch data := a[0].([]byte); strings.ToLower(a.text(1)) {
	case "hex":
		return hex.EncodeToString(data), nil
	case "base64":
		const bytesPerLine = 57
		var text []byte
		for line := range slices.Chunk(data, bytesPerLine) {
			text = base64.StdEncoding.AppendEncode(text, line)
			if len(line) == bytesPerLine {
				text = append(text, '\n')
			}
		}
		return string(text), nil
	}
	return nil, invalid("the format must be hex or base64")
}

func postgresDecode(_ *Budget, a Args) (any, error) {
	decode := hex.DecodeString
	if format := strings.ToLower(a.text(1)); format == "base64" {
		decode = base64.StdEncoding.DecodeString
	} else if format != "hex" {
		return nil, invalid("the format must be hex or base64")
	}
	data, err := decode(a.text(0))
	if err != nil {
		return nil, invalid("the text is not valid %s", a.text(1))
	}
	return data, nil
}

func postgresJSONLength(b *Budget, a Args) (any, error) {
	isComplete := json.Valid([]byte(a.text(0))) // readJSON ignores any text after the first value.
	n, err := readJSON(b, a.text(0), func(n jsontree.Node) any {
		if n.Kind() != jsontree.Array || !isComplete {
			return nil
		}
		return int32(n.Len())
	})
	if n == nil && err == nil {
		err = invalid("the text is not a JSON array")
	}
	return n, err
}

// bindJSONObject takes the names and the values in turn. SQLAlchemy calls the function when it lists columns.
func bindJSONObject(c *Call) error {
	for i, t := range c.Parameters {
		isValue := i%2 == 1 && (t.IsNumeric() || t.Kind == types.BooleanKind || t.Kind == types.NullKind)
		if t.Kind != types.StringKind && !isValue || len(c.Parameters)%2 == 1 {
			return types.ErrInvalid.Errorf("JSON_BUILD_OBJECT needs pairs of a name and a text, number or boolean").
				WithHint("cast other values to text")
		}
	}
	c.Eval = func(_ *Budget, a Args) (any, error) {
		text, separator := []byte("{"), ""
		for i := 0; i < len(a); i += 2 {
			if a[i] == nil {
				return nil, invalid("a name must not be NULL")
			}
			text = append(jsontree.AppendString(append(text, separator...), a.text(i)), " : "...)
			if f, ok := a[i+1].(float64); ok && isFinite(f) {
				text = pgtext.Append(text, types.Double, f)
			} else {
				text = types.AppendJSON(text, c.Parameters[i+1], a[i+1])
			}
			separator = ", "
		}
		return string(text) + "}", nil
	}
	return nil
}

func postgresJoining() []*Function {
	return []*Function{
		postgres("CONCAT", joiningVariant("first ANY, parts ANY... -> STRING", 0)),
		postgres("CONCAT_WS", joiningVariant("separator STRING, first ANY, parts ANY... -> STRING", 1)),
		postgres("ARRAY_TO_STRING", prepared("array ARRAY<T>, delimiter STRING, null_text STRING? -> STRING",
			bindArrayToString).withNulls()),
		postgres("STRING_TO_ARRAY", fallible("text STRING, delimiter STRING -> ARRAY<STRING>",
			func(b *Budget, a Args) (any, error) {
				switch {
				case a[0] == nil:
					return nil, nil
				case a[0] == "":
					return []any{}, nil
				case a[1] == "":
					return []any{a[0]}, nil
				}
				return split(b, a) // A delimiter that is NULL splits into characters.
			}).withNulls()),
	}
}

// joiningVariant joins the arguments from the index first. If first is 1, the argument before them is the separator.
func joiningVariant(signature string, first int) Variant {
	return prepared(signature, func(c *Call) error {
		c.Eval = func(b *Budget, a Args) (any, error) {
			if first > 0 && a[0] == nil {
				return nil, nil
			}
			texts, err := outputTexts(b, a[first:], func(i int) *types.Type { return c.Parameters[first+i] }, nil)
			if err != nil {
				return nil, err
			}
			return join(b, texts, optional(a[:first], 0, ""))
		}
		return nil
	}).withNulls()
}

func bindArrayToString(c *Call) error {
	elem := c.Parameters[0].Elem
	if elem.IsCompound() {
		return types.ErrInvalid.Errorf("cannot join elements of type %s", elem).WithHint("cast the array to text[]")
	}
	c.Eval = func(b *Budget, a Args) (any, error) {
		if hasNull(a[:2]) {
			return nil, nil
		}
		texts, err := outputTexts(b, a.array(0), func(int) *types.Type { return elem }, optional[any](a, 2, nil))
		if err != nil {
			return nil, err
		}
		return join(b, texts, a.text(1))
	}
	return nil
}

// outputTexts returns each value as a client would receive it, and nullText in place of NULL.
func outputTexts(b *Budget, values []any, typeAt func(int) *types.Type, nullText any) (_ Args, err error) {
	texts := make(Args, len(values))
	for i, v := range values {
		texts[i] = nullText
		if v == nil {
			continue
		}
		if texts[i], err = render(pgtext.Append, typeAt(i), v); err != nil {
			return nil, err
		}
		if err := b.Allocate(len(texts.text(i))); err != nil {
			return nil, err
		}
	}
	return texts, nil
}
