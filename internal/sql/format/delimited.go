package format

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/sql/types"
)

// delimitedEncoding is the format DELIMITED: one line of CSV, in which an empty field is NULL. It follows Apache
// Commons CSV 1.4. Package encoding/csv quotes other fields, and changes the line breaks inside a field.
type delimitedEncoding struct {
	columns   []types.Field
	delimiter string
	// terminators holds the characters that end a field without quotes.
	terminators string
}

func newDelimitedEncoding(p Part) (encoding, error) {
	delimiter := cmp.Or(p.Format.Delimiter, ",")
	switch {
	case delimiter == "TAB":
		delimiter = "\t"
	case delimiter == "SPACE":
		delimiter = " "
	case utf8.RuneCountInString(delimiter) != 1 || strings.ContainsAny(delimiter, "\"\r\n\uFFFD"):
		return nil, types.ErrInvalid.Errorf("%q is not a valid %s", delimiter, p.property("DELIMITER")).
			WithHint("use TAB, SPACE, or one character other than a double quote or a line break")
	}
	return &delimitedEncoding{columns: p.Columns, delimiter: delimiter, terminators: delimiter + "\r\n"}, nil
}

func (e *delimitedEncoding) append(dst []byte, value any) (_ []byte, err error) {
	for i, field := range value.(types.StructValue) {
		if i > 0 {
			dst = append(dst, e.delimiter...)
		}
		if field == nil {
			continue
		}
		start := len(dst)
		if dst, err = appendScalar(dst, e.columns[i].Type, field); err != nil {
			return nil, row.InField(e.columns[i].Name, err)
		}
		if text := dst[start:]; e.needsQuotes(text, i) {
			dst = fmt.Appendf(dst[:start], `"%s"`, bytes.ReplaceAll(text, []byte(`"`), []byte(`""`)))
		}
	}
	return dst, nil
}

func (e *delimitedEncoding) needsQuotes(text []byte, column int) bool {
	if len(text) == 0 {
		return column == 0
	}
	c := text[0]
	isAlphanumeric := '0' <= c && c <= '9' || 'A' <= c && c <= 'Z' || 'a' <= c && c <= 'z'
	return column == 0 && !isAlphanumeric || c <= '#' || text[len(text)-1] <= ' ' ||
		bytes.ContainsAny(text, e.terminators) || bytes.ContainsRune(text, '"')
}

func (e *delimitedEncoding) decode(data []byte, fields []any) (_ any, err error) {
	if !utf8.Valid(data) {
		return nil, errInvalidText
	}
	rest := strings.TrimLeft(string(data), "\r\n")
	n := 0
	for hasMore := true; hasMore; n++ {
		var text string
		if text, rest, err = e.cutField(rest); err != nil {
			return nil, err
		}
		if n < len(fields) && text != "" {
			if fields[n], err = parseScalar(e.columns[n].Type, text); err != nil {
				return nil, row.InField(e.columns[n].Name, err)
			}
		}
		rest, hasMore = strings.CutPrefix(rest, e.delimiter)
	}
	if n != len(fields) {
		return nil, fmt.Errorf("the line has %d fields for %d columns", n, len(fields))
	}
	return types.StructValue(fields), nil
}

// cutField returns the first field of a line. The rest is empty or starts with a terminator.
func (e *delimitedEncoding) cutField(line string) (field, rest string, _ error) {
	if !strings.HasPrefix(line, `"`) {
		field, rest = e.cutPlain(line)
		return field, rest, nil
	}
	end := 0
	for strings.HasPrefix(line[end:], `"`) {
		size := strings.IndexByte(line[end+1:], '"')
		if size < 0 {
			return "", "", errors.New("a field has no closing quote")
		}
		end += size + 2
	}
	trailing, rest := e.cutPlain(line[end:])
	if strings.TrimSpace(trailing) != "" {
		return "", "", errors.New("a field has text after its closing quote")
	}
	return strings.ReplaceAll(line[1:end-1], `""`, `"`), rest, nil
}

func (e *delimitedEncoding) cutPlain(line string) (field, rest string) {
	if end := strings.IndexAny(line, e.terminators); end >= 0 {
		return line[:end], line[end:]
	}
	return line, ""
}
