package pgcatalog

import (
	"slices"
	"strings"
	"sync"

	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// keywords returns, in alphabetical order, the keywords of PostgreSQL 15 that cannot be names in every place.
var keywords = sync.OnceValue(func() []string {
	return strings.Fields(`all analyse analyze and any array as asc asymmetric authorization between bigint binary bit
		boolean both case cast char character check coalesce collate collation column concurrently constraint create
		cross current_catalog current_date current_role current_schema current_time current_timestamp current_user dec
		decimal default deferrable desc distinct do else end except exists extract false fetch float for foreign freeze
		from full grant greatest group grouping having ilike in initially inner inout int integer intersect interval
		into is isnull join lateral leading least left like limit localtime localtimestamp national natural nchar none
		normalize not notnull null nullif numeric offset on only or order out outer overlaps overlay placing position
		precision primary real references returning right row select session_user setof similar smallint some substring
		symmetric table tablesample then time timestamp to trailing treat trim true union unique user using values
		varchar variadic verbose when where window with xmlattributes xmlconcat xmlelement xmlexists xmlforest
		xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable`)
})

// quoteName adds quotes to a name if PostgreSQL or Moldau needs them.
func quoteName(name string) string {
	_, isKeyword := slices.BinarySearch(keywords(), name)
	isPlain := strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
	if upper := strings.ToUpper(name); isPlain && !isKeyword && syntax.QuoteName(upper) == upper {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

func quoteIdent(_ *Catalog, args []any) (any, error) {
	return quoteName(args[0].(string)), nil
}

// listKeywords returns the rows of pg_get_keywords, which has the keywords of Moldau's grammar.
func listKeywords(*Catalog, []any) (any, error) {
	var rows []any
	for _, word := range syntax.Keywords() {
		rows = append(rows, types.StructValue{strings.ToLower(word)})
	}
	return rows, nil
}

// parseIdent splits a qualified name into its parts.
func parseIdent(_ *Catalog, args []any) (any, error) {
	const maxLength = 4096
	text, _ := args[0].(string)
	var parts []any
	isValid, wantsName := len(text) <= maxLength, true
	for token := range syntax.Tokens(text) {
		switch {
		case !isValid:
		case !wantsName:
			isValid = token.Text == "."
		case token.Kind == syntax.WordToken && token.Text[0] > '9':
			parts = append(parts, strings.ToLower(token.Text))
		default:
			parts, isValid = append(parts, token.Value), token.Text[0] == '"' && token.Kind == syntax.QuotedToken
		}
		wantsName = !wantsName
	}
	if !isValid || wantsName || slices.Contains(parts, "") {
		return nil, types.ErrData.Errorf("the text is not a valid name").WithHint(`write it as in public."Page views"`)
	}
	return parts, nil
}

// format implements %s, %I and %%.
func format(_ *Catalog, args []any) (any, error) {
	for _, v := range args {
		if _, isText := v.(string); !isText && v != nil {
			return nil, types.ErrData.Errorf("the arguments of format must be text").WithHint("cast them with ::text")
		}
	}
	var result strings.Builder
	for pattern, values := args[0].(string), args[1:]; ; {
		plain, rest, found := strings.Cut(pattern, "%")
		result.WriteString(plain)
		if !found {
			return result.String(), nil
		}
		switch verb := rest[:min(1, len(rest))]; {
		case verb == "%":
			result.WriteByte('%')
		case verb == "s" && len(values) > 0:
			text, _ := values[0].(string)
			result.WriteString(text)
			values = values[1:]
		case verb == "I" && len(values) > 0 && values[0] != nil:
			result.WriteString(quoteName(values[0].(string)))
			values = values[1:]
		default:
			return nil, types.ErrData.Errorf("the pattern of format is not supported, or an argument is missing").
				WithHint("use %%s or %%I with one argument for each, and %%%% for a percent sign")
		}
		pattern = rest[1:]
	}
}
