package syslog

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	gosyslog "github.com/leodido/go-syslog/v4"
	"github.com/leodido/go-syslog/v4/rfc5424"

	"moldau.dev/moldau/connect"
)

// elementBytes approximates the memory of an element or a parameter of structured data.
const elementBytes = 256

// message is a received message. One that could not be parsed has the format "unknown", and all its text in Message.
type message struct {
	gosyslog.Base
	format      string
	structured  map[string]map[string]string
	sender      string
	isTruncated bool
}

// parser is not safe for concurrent use.
type parser struct {
	modern gosyslog.Machine
	zone   *time.Location
}

func newParser(zone *time.Location) *parser {
	return &parser{modern: rfc5424.NewMachine(), zone: zone}
}

func (p *parser) parse(text []byte, now time.Time) *message {
	if m := p.parseStandard(text, now); m != nil {
		return m
	}
	m := &message{format: "unknown", Base: gosyslog.Base{Message: new(string(text))}}
	// Many devices send a priority, but no valid header after it.
	if rest, ok := bytes.CutPrefix(text, []byte("<")); ok {
		digits, _, isClosed := bytes.Cut(rest[:min(len(rest), len("191>"))], []byte(">"))
		priority, err := strconv.ParseUint(string(digits), 10, 8)
		if isClosed && err == nil && priority <= maxPriority {
			m.ComputeFromPriority(uint8(priority))
		}
	}
	return m
}

// parseStandard returns nil for a message that follows neither RFC.
func (p *parser) parseStandard(text []byte, now time.Time) *message {
	// The machine returns neither a message nor an error for some incomplete texts, so only the message is checked.
	parsed, _ := p.modern.Parse(text)
	if modern, ok := parsed.(*rfc5424.SyslogMessage); ok {
		m := &message{Base: modern.Base, format: "rfc5424"}
		if modern.StructuredData != nil {
			m.structured = *modern.StructuredData
		}
		if m.Message != nil {
			*m.Message = strings.TrimPrefix(*m.Message, "\uFEFF")
		}
		return m
	}
	m := parseRFC3164(string(text))
	if m != nil && m.Timestamp.Year() == 0 {
		*m.Timestamp = p.complete(*m.Timestamp, now)
	}
	return m
}

// complete sets the time zone of an RFC 3164 timestamp, and the latest year in which it is at most a month after now.
func (p *parser) complete(t, now time.Time) time.Time {
	limit := now.AddDate(0, 1, 0)
	for year := limit.Year(); ; year-- {
		completed := time.Date(year, t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), p.zone)
		if !completed.After(limit) {
			return completed
		}
	}
}

// host returns the name of the machine that has logged the message, or else the address of the sender.
func (m *message) host() string {
	if m.Hostname != nil {
		return validText(*m.Hostname)
	}
	return m.sender
}

// elements counts the elements and parameters of the structured data.
func (m *message) elements() (count int) {
	for _, parameters := range m.structured {
		count += 1 + len(parameters)
	}
	return count
}

func messageSchema() *connect.Schema {
	text := &connect.Schema{Type: connect.TypeString}
	optional := text.AsOptional()
	parameters := &connect.Schema{Type: connect.TypeMap, Key: text, Elem: text}
	return &connect.Schema{Type: connect.TypeStruct, Name: "moldau.connect.SyslogMessage", Fields: []connect.Field{
		{Name: "timestamp", Schema: connect.TimestampSchema().AsOptional()},
		{Name: "facility", Schema: optional},
		{Name: "severity", Schema: optional},
		{Name: "hostname", Schema: optional},
		{Name: "app_name", Schema: optional},
		{Name: "proc_id", Schema: optional},
		{Name: "msg_id", Schema: optional},
		{
			Name:   "structured_data",
			Schema: &connect.Schema{Type: connect.TypeMap, Optional: true, Key: text, Elem: parameters},
		},
		{Name: "message", Schema: optional},
		{Name: "format", Schema: text},
		{Name: "truncated", Schema: &connect.Schema{Type: connect.TypeBoolean}},
		{Name: "sender", Schema: text},
	}}
}

// data returns the message as a value of messageSchema.
func (m *message) data(schema *connect.Schema) connect.Data {
	var timestamp any
	if m.Timestamp != nil {
		timestamp = m.Timestamp.UnixMilli()
	}
	return connect.Data{Schema: schema, Value: connect.NewStruct(schema,
		timestamp, optionalText(m.FacilityLevel()), optionalText(m.SeverityShortLevel()), optionalText(m.Hostname),
		optionalText(m.Appname), optionalText(m.ProcID), optionalText(m.MsgID), m.structuredData(),
		optionalText(m.Message), m.format, m.isTruncated, m.sender)}
}

func (m *message) structuredData() any {
	if m.structured == nil {
		return nil
	}
	elements := make(map[string]any, len(m.structured))
	for id, parameters := range m.structured {
		values := make(map[string]any, len(parameters))
		for name, value := range parameters {
			values[name] = validText(value)
		}
		elements[id] = values
	}
	return elements
}

func optionalText(s *string) any {
	if s == nil {
		return nil
	}
	return validText(*s)
}

func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
