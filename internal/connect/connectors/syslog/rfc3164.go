package syslog

import (
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	maxPriority = 191
	// maxHostname and maxTag are lengths in bytes. RFC 3164 limits a tag to 32 bytes, but some devices send more.
	maxHostname, maxTag = 255, 48
)

// bsdHeader matches the priority and the timestamp of an RFC 3164 message. Unlike the RFC, it allows spaces after the
// priority, a day with a leading zero, fractions of a second, and the timestamps of RFC 3339.
var bsdHeader = sync.OnceValue(func() *regexp.Regexp {
	const clock = `\d\d:\d\d:\d\d(?:\.\d{1,6})?`
	const stamp = `[A-Z][a-z]{2} [ \d]\d ` + clock
	const rfc3339 = `\d{4}-\d\d-\d\dT` + clock + `(?:Z|[+-](?:[01]\d|2[0-3]):[0-5]\d)`
	return regexp.MustCompile(`^<(0|[1-9]\d{0,2})> *(` + stamp + `|` + rfc3339 + `) `)
})

// parseRFC3164 parses a message such as "<34>Oct 11 22:14:15 host su[7]: text", in which the hostname and the tag are
// optional. It returns nil if text has another form. A timestamp without a year gets the year 0.
func parseRFC3164(text string) *message {
	header := bsdHeader().FindStringSubmatch(text)
	if header == nil {
		return nil
	}
	layout := time.Stamp
	if strings.Contains(header[2], "-") {
		layout = time.RFC3339
	}
	timestamp, err := time.Parse(layout, header[2])
	priority, _ := strconv.Atoi(header[1])
	rest := text[len(header[0]):]
	if err != nil || priority > maxPriority || rest == "" || strings.ContainsFunc(rest, isForbiddenControl) {
		return nil
	}
	m := &message{format: "rfc3164"}
	m.ComputeFromPriority(uint8(priority))
	m.Timestamp = &timestamp
	rest = skipSpaces(rest)
	hostname, after, ok := cutHostname(rest)
	if ok && len(hostname) <= maxHostname && strings.HasPrefix(after, " ") {
		m.Hostname = optionalField(hostname)
		if len(after) > 1 {
			rest = skipSpaces(after[1:])
		}
	}
	m.Message = new(m.cutTag(rest))
	return m
}

// cutHostname splits s after its first word, and reports whether that word can be a hostname. A name with brackets is a
// tag, as in "su[7]", unless the brackets hold an IP address, as in "gw[10.0.0.1]".
func cutHostname(s string) (hostname, rest string, ok bool) {
	word, rest := cutWord(s, "")
	_, bracketed, _ := strings.Cut(word, "[")
	if address, isClosed := strings.CutSuffix(bracketed, "]"); isClosed {
		if _, err := netip.ParseAddr(address); err == nil {
			return word, rest, true
		}
	}
	word, rest = cutWord(s, ":")
	return word, rest, strings.Index(word, "[") <= 0
}

// cutTag sets the application and the process ID from a prefix of content such as "su[7]: ", and returns the text after
// that prefix. If the prefix is incomplete or no text follows, cutTag sets what it finds and returns all of content.
func (m *message) cutTag(content string) string {
	tag, rest := cutWord(content, ":[")
	if tag == "" || len(tag) > maxTag || strings.IndexAny(rest, ":[") != 0 {
		return content
	}
	m.Appname = optionalField(tag)
	if bracketed, ok := strings.CutPrefix(rest, "["); ok {
		id, after, isClosed := strings.Cut(bracketed, "]")
		if !isClosed || strings.Contains(id, "[") {
			return content
		}
		m.ProcID = optionalField(id)
		rest = after
	}
	if text, ok := strings.CutPrefix(rest, ": "); ok && text != "" {
		return text
	}
	return content
}

// cutWord splits s before the first byte that is a separator or is not a visible ASCII character.
func cutWord(s, separators string) (word, rest string) {
	end := strings.IndexFunc(s, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(separators, r) })
	if end < 0 {
		return s, ""
	}
	return s[:end], s[end:]
}

// skipSpaces removes leading spaces, but keeps the last byte of s, because a message is never empty.
func skipSpaces(s string) string {
	for len(s) > 1 && s[0] == ' ' {
		s = s[1:]
	}
	return s
}

func isForbiddenControl(r rune) bool {
	return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == 0x7f
}

// optionalField returns nil for an empty field, and for the placeholder "-".
func optionalField(s string) *string {
	if s == "" || s == "-" {
		return nil
	}
	return &s
}
