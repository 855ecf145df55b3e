package function

import (
	"net/url"
	"strconv"
	"strings"
)

func urlFunctions() []*Function {
	const example = `('https://example.com:8443/a/b?q=x%20y#top'`
	return []*Function{
		define("URL_EXTRACT_PROTOCOL", "Returns the scheme, or NULL.", `URL_EXTRACT_PROTOCOL`+example+`)`, `"https"`,
			urlPart(func(u *url.URL) any { return nullIfEmpty(u.Scheme) })),
		define("URL_EXTRACT_HOST", "Returns the host, or NULL.", `URL_EXTRACT_HOST`+example+`)`, `"example.com"`,
			urlPart(func(u *url.URL) any { return nullIfEmpty(strings.TrimSuffix(u.Host, ":"+u.Port())) })),
		define("URL_EXTRACT_PORT", "Returns the port, or NULL.", `URL_EXTRACT_PORT`+example+`)`, `8443`,
			urlVariant("url STRING -> INTEGER", urlPort)),
		define("URL_EXTRACT_PATH", "Returns the decoded path.", `URL_EXTRACT_PATH`+example+`)`, `"/a/b"`,
			urlPart(func(u *url.URL) any { return u.Path })),
		define("URL_EXTRACT_QUERY", "Returns the decoded query, or NULL.", `URL_EXTRACT_QUERY`+example+`)`, `"q=x y"`,
			urlPart(func(u *url.URL) any { return nullIfEmpty(decodePercent(u.RawQuery)) })),
		define("URL_EXTRACT_FRAGMENT", "Returns the decoded fragment, or NULL.",
			`URL_EXTRACT_FRAGMENT`+example+`)`, `"top"`,
			urlPart(func(u *url.URL) any { return nullIfEmpty(u.Fragment) })),
		define("URL_EXTRACT_PARAMETER", "Returns the first value of a query parameter, or NULL.",
			`URL_EXTRACT_PARAMETER`+example+`, 'q')`, `"x y"`,
			urlVariant("url STRING, name STRING -> STRING", urlParameter)),
		define("URL_ENCODE_PARAM", "Escapes a string for use in a query.", `URL_ENCODE_PARAM('a b&c')`, `"a+b%26c"`,
			mapText(func(s string) string {
				// HTML forms differ from RFC 3986 in two characters.
				return strings.ReplaceAll(strings.ReplaceAll(url.QueryEscape(s), "%2A", "*"), "~", "%7E")
			})),
		define("URL_DECODE_PARAM", "Reverses URL_ENCODE_PARAM.", `URL_DECODE_PARAM('a+b%26c')`, `"a b&c"`,
			fallible("text STRING -> STRING", func(_ *Budget, a Args) (any, error) {
				text, err := url.QueryUnescape(a.text(0))
				if err != nil {
					return nil, invalid("a percent sign is not followed by two hexadecimal digits")
				}
				return strings.ToValidUTF8(text, "\ufffd"), nil
			})),
	}
}

func urlVariant(signature string, extract func(*url.URL, Args) any) Variant {
	return fallible(signature, func(_ *Budget, a Args) (any, error) {
		u, err := url.Parse(a.text(0))
		if err != nil || strings.ContainsAny(a.text(0), " \"<>\\^`{|}") {
			return nil, invalid("the text is not a valid URL")
		}
		part := extract(u, a)
		if text, ok := part.(string); ok {
			return detach(strings.ToValidUTF8(text, "\ufffd")), nil
		}
		return part, nil
	})
}

func urlPart(extract func(*url.URL) any) Variant {
	return urlVariant("url STRING -> STRING", func(u *url.URL, _ Args) any { return extract(u) })
}

func urlPort(u *url.URL, _ Args) any {
	if port, err := strconv.ParseInt(u.Port(), 10, 32); err == nil {
		return int32(port)
	}
	return nil
}

func urlParameter(u *url.URL, a Args) any {
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		if name, value, _ := strings.Cut(parameter, "="); decodePercent(name) == a.text(1) {
			return decodePercent(value)
		}
	}
	return nil
}

// decodePercent leaves plus signs and malformed text unchanged.
func decodePercent(s string) string {
	if decoded, err := url.PathUnescape(s); err == nil {
		return decoded
	}
	return s
}

func nullIfEmpty(s string) any {
	if s == "" {
		return nil
	}
	return s
}
