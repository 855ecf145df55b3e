package syslog

import (
	"strings"
	"testing"
	"time"
)

const validHeader = "<34>Oct 11 22:14:15 "

func TestRFC3164Timestamps(t *testing.T) {
	for header, want := range map[string]string{
		"<0>Oct  1 22:14:15":             "0000-10-01T22:14:15Z",
		"<191>Oct 01 22:14:15":           "0000-10-01T22:14:15Z",
		"<1>  Feb 29 00:00:00.123456":    "0000-02-29T00:00:00.123456Z",
		"<1>2025-10-11T22:14:15Z":        "2025-10-11T22:14:15Z",
		"<1>2025-10-11T22:14:15.5-07:00": "2025-10-11T22:14:15.5-07:00",
		"<192>Oct 11 22:14:15":           "rejected",
		"<01>Oct 11 22:14:15":            "rejected",
		"Oct 11 22:14:15":                "rejected",
		"<1>OCT 11 22:14:15":             "rejected",
		"<1>Oct 1 22:14:15":              "rejected",
		"<1>Feb 30 22:14:15":             "rejected",
		"<1>Oct 11 24:00:00":             "rejected",
		"<1>Oct 11 22:14:15.1234567":     "rejected",
		"<1>2025-10-11T22:14:15":         "rejected",
		"<1>2025-10-11T22:14:15.5+24:00": "rejected",
	} {
		got := "rejected"
		if m := parseRFC3164(header + " text"); m != nil {
			got = m.Timestamp.Format(time.RFC3339Nano)
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", header, got, want)
		}
	}
}

func TestRFC3164Fields(t *testing.T) {
	longTag, longHostname := strings.Repeat("t", maxTag+1), strings.Repeat("h", maxHostname+1)
	// The fields are the hostname, the application, the process ID and the message.
	for rest, want := range map[string]string{
		"db su[12]: failed":      "db|su|12|failed",
		"  db  su: failed":       "db|su||failed",
		"su[12]: no hostname":    "|su|12|no hostname",
		"su[12] no hostname":     "|su|12|su[12] no hostname",
		"db no tag: here":        "db|||no tag: here",
		"- -[-]: placeholders":   "|||placeholders",
		"gw[10.0.0.1] su[7]: a":  "gw[10.0.0.1]|su|7|a",
		"gw[fe80::1] su: a":      "gw[fe80::1]|su||a",
		"word":                   "|||word",
		"db su:  two\n\tlines\n": "db|su|| two\n\tlines\n",
		"db su: \xff":            "db|su||\xff",
		"db su: ":                "db|su||su: ",
		"db su:no space":         "db|su||su:no space",
		"db su[12] no colon":     "db|su|12|su[12] no colon",
		"db su[12: unclosed":     "db|su||su[12: unclosed",
		"db " + longTag + ": a":  "db|||" + longTag + ": a",
		longHostname + " a":      "|||" + longHostname + " a",
		"db su: \x00":            "rejected",
		"":                       "rejected",
	} {
		got := "rejected"
		if m := parseRFC3164(validHeader + rest); m != nil {
			fields := make([]string, 4)
			for i, field := range []*string{m.Hostname, m.Appname, m.ProcID, m.Message} {
				if field != nil {
					fields[i] = *field
				}
			}
			got = strings.Join(fields, "|")
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", rest, got, want)
		}
	}
}

func FuzzRFC3164(f *testing.F) {
	f.Add(validHeader + "db su[12]: failed")
	f.Add("<1>2025-10-11T22:14:15.5-07:00  a[ ")
	f.Fuzz(func(t *testing.T, text string) {
		m := parseRFC3164(text)
		if m != nil && (*m.Message == "" || !strings.HasSuffix(text, *m.Message) || *m.Priority > maxPriority) {
			t.Errorf("%q has the priority %d and the message %q", text, *m.Priority, *m.Message)
		}
	})
}
