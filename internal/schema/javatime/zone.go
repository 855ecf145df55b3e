package javatime

import (
	"fmt"
	"path"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // The container image has no time zone database. The embedded one takes 450 kB.

	lru "github.com/hashicorp/golang-lru/v2"
)

// zones caches named time zones, because a name may come from each record and loading a zone reads a file.
var zones = sync.OnceValue(func() *lru.Cache[string, *time.Location] {
	cache, _ := lru.New[string, *time.Location](2048) // It fails only if the size is not positive.
	return cache
})

// Zone returns the location with a Java zone ID, such as UTC, Europe/Prague, +02:00 or GMT-5.
func Zone(id string) (*time.Location, error) {
	if id == "UTC" || id == "Z" {
		return time.UTC, nil
	}
	if seconds, rest, ok := cutOffset(id); ok && rest == "" {
		return time.FixedZone(id, seconds), nil
	}
	if location, ok := zones().Get(id); ok {
		return location, nil
	}
	id = strings.Clone(id) // The cache must not keep the surrounding text in memory.
	location, err := time.LoadLocation(id)
	if err != nil || id != path.Clean(id) || id == "Local" {
		return nil, fmt.Errorf("unknown time zone %q. Use a name such as UTC or Europe/Prague, or an offset such as "+
			"+02:00", id)
	}
	zones().Add(id, location)
	return location, nil
}

// cutOffset removes an offset such as Z, GMT, +02, -0530 or GMT+5:30 from the start of text.
func cutOffset(text string) (seconds int, rest string, ok bool) {
	for _, name := range []string{"GMT", "UTC", "Z", "z"} {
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
	seconds = hours*3600 + minutes*60
	if text[0] == '-' {
		seconds = -seconds
	}
	return seconds, rest, ok && hours < 24 && minutes < 60
}

// cutAbbreviation removes a common abbreviation of a time zone from the start of text. In the dialect JavaTime, the
// name of a standard time stands for its region, so PST in July has the offset of PDT.
func (d Dialect) cutAbbreviation(text string) (_ *time.Location, rest string, ok bool) {
	for _, zone := range []struct {
		name    string
		minutes int
		region  string
	}{
		{"EST", -300, "America/New_York"},
		{"EDT", -240, ""},
		{"CST", -360, "America/Chicago"},
		{"CDT", -300, ""},
		{"MST", -420, "America/Denver"},
		{"MDT", -360, ""},
		{"PST", -480, "America/Los_Angeles"},
		{"PDT", -420, ""},
		{"WET", 0, "Europe/Lisbon"},
		{"WEST", 60, ""},
		{"BST", 60, ""},
		{"CET", 60, "Europe/Paris"},
		{"CEST", 120, ""},
		{"EET", 120, "Europe/Bucharest"},
		{"EEST", 180, ""},
		{"JST", 540, ""},
		{"KST", 540, ""},
		{"AEST", 600, "Australia/Sydney"},
		{"AEDT", 660, ""},
	} {
		switch rest, ok := strings.CutPrefix(text, zone.name); {
		case ok && d == JavaTime && zone.region != "":
			location, err := Zone(zone.region)
			return location, rest, err == nil
		case ok:
			return time.FixedZone("", zone.minutes*60), rest, true
		}
	}
	return time.UTC, text, false
}
