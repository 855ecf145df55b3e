package sasl

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
)

// claims are the header or the payload of a JSON Web Token (RFC 7519). What is not of the type that
// is asked for counts as missing.
type claims map[string]any

func parseClaims(text []byte) claims {
	var c claims
	if json.Unmarshal(text, &c) != nil {
		return nil
	}
	return c
}

// splitToken reads a token without checking it. What cannot be read has no claims.
func splitToken(token string) (header, payload claims, signature string) {
	parts := strings.SplitN(token, ".", 3)
	if len(parts) < 3 {
		return nil, nil, ""
	}
	decode := func(part string) claims {
		text, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(part, "=")) // A part of it is no JSON.
		return parseClaims(text)
	}
	return decode(parts[0]), decode(parts[1]), parts[2]
}

func (c claims) text(name string) string {
	text, _ := c[name].(string)
	return text
}

// list also takes a single text.
func (c claims) list(name string) []string {
	values, ok := c[name].([]any)
	if !ok {
		values = []any{c[name]}
	}
	var texts []string
	for _, value := range values {
		if text, ok := value.(string); ok {
			texts = append(texts, text)
		}
	}
	return texts
}

func (c claims) time(name string) time.Time {
	const latest = 1 << 37 // In the year 6325.
	seconds, ok := c[name].(float64)
	if !ok {
		return time.Time{}
	}
	return time.UnixMilli(int64(min(max(seconds, 0), latest) * 1000)).UTC()
}
