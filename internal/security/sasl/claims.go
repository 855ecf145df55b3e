package sasl

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"strings"
	"time"
)

// claims holds the header or the payload of a JSON Web Token (RFC 7519). Its methods treat a JSON field of the wrong
// type as missing.
type claims map[string]any

func parseClaims(text []byte) claims {
	var c claims
	if json.Unmarshal(text, &c) != nil {
		return nil
	}
	return c
}

// splitToken parses a JSON Web Token without verifying it. A malformed header or payload is returned as nil.
func splitToken(token string) (header, payload claims, signature string) {
	parts := strings.SplitN(token, ".", 3)
	if len(parts) < 3 {
		return nil, nil, ""
	}
	decode := func(part string) claims {
		// Ignore invalid Base64, because the partly decoded text then fails to parse as JSON.
		text, _ := decodeBase64(part)
		return parseClaims(text)
	}
	return decode(parts[0]), decode(parts[1]), parts[2]
}

// PeekToken returns a string claim and the expiry of a JSON Web Token without verifying the token. Either is zero if
// the token does not have it.
func PeekToken(token, claim string) (value string, expires time.Time) {
	_, payload, _ := splitToken(token)
	return payload.text(claim), payload.time("exp")
}

// decodeBase64 accepts what jose4j accepts: the URL and the standard alphabet, any padding, and white space.
func decodeBase64(text string) ([]byte, error) {
	return base64.RawURLEncoding.DecodeString(strings.Map(func(r rune) rune {
		switch r {
		case '+':
			return '-'
		case '/':
			return '_'
		case '=', ' ', '\t': // Drop padding, spaces and tabs. The Base64 decoder skips line breaks itself.
			return -1
		}
		return r
	}, text))
}

// bytes decodes a required JSON field that holds Base64 text.
func (c claims) bytes(name string) ([]byte, error) {
	value, err := decodeBase64(c.text(name))
	if err != nil {
		return nil, fmt.Errorf("its member %s is not Base64: %w", name, err)
	}
	if len(value) == 0 {
		return nil, fmt.Errorf("its member %s is missing", name)
	}
	return value, nil
}

// integers decodes two required JSON fields, each of which holds an unsigned big-endian integer in Base64.
func (c claims) integers(first, second string) (a, b *big.Int, err error) {
	x, errFirst := c.bytes(first)
	y, errSecond := c.bytes(second)
	return new(big.Int).SetBytes(x), new(big.Int).SetBytes(y), cmp.Or(errFirst, errSecond)
}

func (c claims) text(name string) string {
	text, _ := c[name].(string)
	return text
}

// list returns the strings of an array claim. A single string is treated as an array with one element.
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
	const latest = 1 << 37 // Time claims are capped at this Unix time, which is in the year 6325.
	seconds, ok := c[name].(float64)
	if !ok {
		return time.Time{}
	}
	return time.UnixMilli(int64(min(max(seconds, 0), latest) * 1000)).UTC()
}
