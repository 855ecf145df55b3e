package config

import "strings"

// keyDelimiters are the characters that end the key of a key=value string. They include characters that users type by
// mistake instead of "=".
const keyDelimiters = "=: \t\r\n\"'"

// CutSetting splits key=value at the first "=" and trims the key. It returns false if the key is malformed, as in
// "password abc=def". Such text may contain a secret, so pass it through WithoutValue before putting it in an error
// message.
func CutSetting(text string) (key, value string, ok bool) {
	key, value, ok = strings.Cut(text, "=")
	key = javaTrim(key)
	return key, value, ok && key != "" && !strings.ContainsAny(key, keyDelimiters)
}

// WithoutValue returns a key=value string with the value replaced by "...", because the value may be a password. It
// also handles strings with a wrong separator.
func WithoutValue(text string) string {
	text = javaTrim(text)
	if end := strings.IndexAny(text, keyDelimiters); end >= 0 {
		return text[:end+1] + "..."
	}
	return text
}
