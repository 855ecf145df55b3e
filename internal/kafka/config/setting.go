package config

import "strings"

// keyDelimiters are the characters that may follow a key in a well-formed or malformed setting.
const keyDelimiters = "=: \t\r\n\"'"

// CutSetting splits key=value and trims the key. It returns false if the text before the first "=" is not a valid key,
// because that "=" may be part of the value. Error messages must pass such text through WithoutValue.
func CutSetting(text string) (key, value string, ok bool) {
	key, value, ok = strings.Cut(text, "=")
	key = javaTrim(key)
	return key, value, ok && key != "" && !strings.ContainsAny(key, keyDelimiters)
}

// WithoutValue replaces the value in a possibly malformed key=value with "...", because the value may be a password.
func WithoutValue(text string) string {
	text = javaTrim(text)
	if end := strings.IndexAny(text, keyDelimiters); end >= 0 {
		return text[:end+1] + "..."
	}
	return text
}
