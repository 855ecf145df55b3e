package javatime

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // The container image has no time zone database. The embedded one takes 450 kB.
)

// Zone returns the location with a Java zone ID, such as UTC, Europe/Prague, +02:00 or GMT-5.
func Zone(id string) (*time.Location, error) {
	if id == "UTC" || id == "Z" {
		return time.UTC, nil
	}
	if seconds, rest, ok := cutOffset(id); ok && rest == "" {
		return time.FixedZone(id, seconds), nil
	}
	location, err := time.LoadLocation(id)
	if err != nil || id == "" || id == "Local" {
		return nil, fmt.Errorf("unknown time zone %q. Use a name such as UTC or Europe/Prague, or an offset such as "+
			"+02:00", id)
	}
	return location, nil
}

// cutOffset removes an offset such as Z, GMT, +02, -0530 or GMT+5:30 from the start of text.
func cutOffset(text string) (seconds int, rest string, ok bool) {
	for _, name := range []string{"GMT", "UTC", "Z"} {
		if text, ok = strings.CutPrefix(text, name); ok {
			break
		}
	}
	if text == "" || text[0] != '+' && text[0] != '-' {
		return 0, text, ok
	}
	hours, rest, ok := cutNumber(text[1:], 2)
	minutes, afterMinutes, hasMinutes := cutNumber(strings.TrimPrefix(rest, ":"), 2)
	if hasMinutes {
		rest = afterMinutes
	}
	if seconds = hours*3600 + minutes*60; text[0] == '-' {
		seconds = -seconds
	}
	return seconds, rest, ok && hours < 24 && minutes < 60
}

// cutAbbreviation removes a common abbreviation of a time zone from the start of text.
func cutAbbreviation(text string) (seconds int, rest string, ok bool) {
	for _, zone := range []struct {
		name    string
		minutes int
	}{
		{"EST", -300},
		{"EDT", -240},
		{"CST", -360},
		{"CDT", -300},
		{"MST", -420},
		{"MDT", -360},
		{"PST", -480},
		{"PDT", -420},
		{"WET", 0},
		{"WEST", 60},
		{"BST", 60},
		{"CET", 60},
		{"CEST", 120},
		{"EET", 120},
		{"EEST", 180},
		{"JST", 540},
		{"KST", 540},
		{"AEST", 600},
		{"AEDT", 660},
	} {
		if rest, ok := strings.CutPrefix(text, zone.name); ok {
			return zone.minutes * 60, rest, true
		}
	}
	return 0, text, false
}
