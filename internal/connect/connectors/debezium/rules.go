package debezium

import (
	"crypto"
	_ "crypto/md5"  //nolint:gosec // The user chooses the algorithm of column.mask.hash.
	_ "crypto/sha1" //nolint:gosec // As above.
	_ "crypto/sha256"
	_ "crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
)

// columnRule masks, truncates or annotates columns. Only the first rule that matches a column applies to it.
type columnRule struct {
	names patterns
	// matchesType is true if the names end with the column's type instead of its name.
	matchesType bool
	apply       columnMapper
}

// columnMapper returns the parameters to add to a column's schema, and the function that changes its values. Both may
// be nil.
type columnMapper func(Column) ([]connect.Parameter, func(any) any)

func parseColumnRules(settings *connect.Config) (rules []columnRule, _ error) {
	var errs []error
	for _, family := range []struct {
		prefix string
		parse  func(rest string) (columnMapper, error)
	}{{"column.truncate.to.", parseTruncation}, {"column.mask.with.", parseMask}, {"column.mask.hash.", parseHash}} {
		lists := settings.WithPrefix(family.prefix)
		for _, rest := range sorts.SortedKeys(lists) {
			mapper, err := family.parse(rest)
			if err != nil {
				errs = append(errs, &connect.SettingError{Name: family.prefix + rest, Err: err})
			}
			names, err := compilePatterns(family.prefix+rest, splitExpressions(lists[rest]))
			rules, errs = append(rules, columnRule{names: names, apply: mapper}), append(errs, err)
		}
	}
	for _, kind := range []string{"column", "datatype"} {
		names, err := settingPatterns(settings, kind+".propagate.source.type")
		rules, errs = append(rules, columnRule{names, kind == "datatype", describeType}), append(errs, err)
	}
	return rules, errors.Join(errs...)
}

// parseLength parses the end of a key such as column.mask.with.12.chars.
func parseLength(rest string) (int, error) {
	length, err := strconv.ParseUint(strings.TrimSuffix(rest, ".chars"), 10, 24)
	if err != nil {
		return 0, errors.New("the key must end with a length and .chars, such as 12.chars")
	}
	return int(length), nil
}

func parseTruncation(rest string) (columnMapper, error) {
	length, err := parseLength(rest)
	return func(c Column) ([]connect.Parameter, func(any) any) {
		if 0 <= c.Length && c.Length <= length {
			return nil, nil
		}
		return []connect.Parameter{{Name: "truncateLength", Value: strconv.Itoa(length)}}, func(value any) any {
			switch value := value.(type) {
			case string:
				if chars := javaChars(value); len(chars) > length {
					return string(utf16.Decode(chars[:length]))
				}
			case []byte:
				if c.Schema.Name == "" { // Decimals are bytes too.
					return value[:min(len(value), length)]
				}
			}
			return value
		}
	}, err
}

// masked returns the result of a columnMapper that masks a column. As in Debezium, other columns than text get the
// parameter, but keep their values.
func masked(c Column, mask func(any) any) ([]connect.Parameter, func(any) any) {
	if !c.IsText {
		mask = nil
	}
	return []connect.Parameter{{Name: "masked", Value: "true"}}, mask
}

func parseMask(rest string) (columnMapper, error) {
	length, err := parseLength(rest)
	return func(c Column) ([]connect.Parameter, func(any) any) {
		var mask any = strings.Repeat("*", length)
		return masked(c, func(any) any { return mask })
	}, err
}

// parseHash parses the end of a key such as column.mask.hash.v2.SHA-256.with.salt.pepper.
func parseHash(rest string) (columnMapper, error) {
	rest, isV2 := strings.CutPrefix(rest, "v2.")
	name, salt, _ := strings.Cut(rest, ".with.salt.")
	algorithms := []crypto.Hash{crypto.MD5, crypto.SHA1, crypto.SHA224, crypto.SHA256, crypto.SHA384, crypto.SHA512}
	i := slices.IndexFunc(algorithms, func(h crypto.Hash) bool { return strings.EqualFold(h.String(), name) })
	if i < 0 || salt == "" {
		return nil, errors.New("the key must end with ALGORITHM.with.salt.SALT. " +
			"The algorithms are MD5, SHA-1, SHA-224, SHA-256, SHA-384 and SHA-512")
	}
	return func(c Column) ([]connect.Parameter, func(any) any) {
		return masked(c, func(value any) any {
			text, ok := value.(string)
			if !ok {
				return nil
			}
			if !isV2 {
				text = javaSerialized(text)
			}
			hash := algorithms[i].New()
			hash.Write([]byte(salt + text))
			digest := hex.EncodeToString(hash.Sum(nil))
			if c.Length > 0 {
				return digest[:min(len(digest), c.Length)]
			}
			return digest
		})
	}, nil
}

// javaSerialized returns what java.io.ObjectOutputStream writes for a string: a header, and modified UTF-8.
func javaSerialized(text string) string {
	var encoded []byte
	for _, c := range javaChars(text) {
		switch {
		case 0 < c && c < 0x80:
			encoded = append(encoded, byte(c))
		case c < 0x800:
			encoded = append(encoded, 0xc0|byte(c>>6), 0x80|byte(c&0x3f))
		default:
			encoded = append(encoded, 0xe0|byte(c>>12), 0x80|byte(c>>6&0x3f), 0x80|byte(c&0x3f))
		}
	}
	const magic = "\xac\xed\x00\x05"
	header := binary.BigEndian.AppendUint16([]byte(magic+"t"), uint16(len(encoded)))
	if len(encoded) > math.MaxUint16 {
		header = binary.BigEndian.AppendUint64([]byte(magic+"|"), uint64(len(encoded)))
	}
	return string(header) + string(encoded)
}

func describeType(c Column) (parameters []connect.Parameter, _ func(any) any) {
	add := func(name, value string, isKnown bool) {
		if isKnown {
			parameters = append(parameters, connect.Parameter{Name: "__debezium.source.column." + name, Value: value})
		}
	}
	add("type", strings.ToUpper(c.TypeName), true)
	add("length", strconv.Itoa(c.Length), c.Length != Unknown)
	add("scale", strconv.Itoa(c.Scale), c.Scale != Unknown)
	add("comment", c.Comment, c.Comment != "")
	add("name", c.Name, true)
	return parameters, nil
}
