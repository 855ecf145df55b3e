package config

import "strings"

// afterKey is what people put behind a key, rightly or not.
const afterKey = "=: \t\r\n\"'"

// CutSetting splits key=value, and trims the key. It is not ok if the first = comes behind something
// that is no key, and so may be inside the value. Errors show such a text only by WithoutValue.
func CutSetting(text string) (key, value string, ok bool) {
	key, value, ok = strings.Cut(text, "=")
	key = javaTrim(key)
	return key, value, ok && key != "" && !strings.ContainsAny(key, afterKey)
}

// WithoutValue gives what was meant to be key=value with dots for the value, which may be a password.
func WithoutValue(text string) string {
	text = javaTrim(text)
	if end := strings.IndexAny(text, afterKey); end >= 0 {
		return text[:end+1] + "..."
	}
	return text
}
