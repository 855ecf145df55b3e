package browse

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
)

// Position identifies an offset in every partition of a topic, as given by --from or --to. The zero value is the log
// start.
type Position struct {
	kind positionKind
	// n is the offset for atOffset, or the number of records for beforeEnd.
	n int64
	// at is the timestamp for atTime.
	at time.Time
}

type positionKind int

const (
	// atStart is the log start offset.
	atStart positionKind = iota
	// atEnd is the high watermark, or the last stable offset with read_committed.
	atEnd
	// atOffset is an absolute offset that applies to every partition.
	atOffset
	// beforeEnd is n records before the end of each partition.
	beforeEnd
	// atTime is the first record whose timestamp is at or after a given time.
	atTime
)

// PositionHelp is the multi-line help text for the syntax of ParsePosition.
const PositionHelp = `start, end, an offset (12), a number before the end of each partition (-5),
how long ago (10m, 2h30m, 7d), a time (2026-01-31T18:00:00Z, "2026-01-31 18:00",
18:00) or @ and milliseconds since 1970`

// ParsePosition parses a position. Relative times, and times without a date or time zone, are interpreted relative to
// now.
func ParsePosition(s string, now time.Time) (Position, error) {
	switch s {
	case "start", "beginning", "earliest":
		return Position{kind: atStart}, nil
	case "end", "latest":
		return Position{kind: atEnd}, nil
	}
	if ms, ok := strings.CutPrefix(s, "@"); ok {
		if n, err := strconv.ParseInt(ms, 10, 64); err == nil && n >= 0 {
			return Position{kind: atTime, at: time.UnixMilli(n)}, nil
		}
		at, err := human.ParseInstant(ms, now)
		if err != nil {
			return Position{}, fmt.Errorf("after the @: %w", err)
		}
		return Position{kind: atTime, at: at}, nil
	}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		switch {
		case strings.HasPrefix(s, "-") && n == 0:
			return Position{kind: atEnd}, nil
		case n < 0:
			return Position{kind: beforeEnd, n: -n}, nil
		}
		return Position{kind: atOffset, n: n}, nil
	}
	at, err := human.ParseInstant(s, now)
	if err != nil {
		return Position{}, fmt.Errorf("%q is not a position: want %s", s, strings.ReplaceAll(PositionHelp, "\n", " "))
	}
	return Position{kind: atTime, at: at}, nil
}

// End returns the Position at the end of each partition: the high watermark, or the last stable offset with
// read_committed.
func End() Position { return Position{kind: atEnd} }

// Since returns the position of the first record whose timestamp is at or after t.
func Since(t time.Time) Position { return Position{kind: atTime, at: t} }

// Time returns the timestamp of p and reports whether p is a time-based position.
func (p Position) Time() (time.Time, bool) { return p.at, p.kind == atTime }

// String formats the position for messages.
func (p Position) String() string {
	switch p.kind {
	case atStart:
		return "start"
	case atEnd:
		return "end"
	case beforeEnd:
		return strconv.FormatInt(-p.n, 10)
	case atTime:
		return human.Time(p.at)
	default:
		return strconv.FormatInt(p.n, 10)
	}
}

// ForGroup converts p to a franz-go start offset for a consumer group. The group uses it for partitions that have no
// committed offset.
func (p Position) ForGroup() kgo.Offset {
	switch p.kind {
	case atEnd:
		return kgo.NewOffset().AtEnd()
	case atOffset:
		return kgo.NewOffset().At(p.n)
	case beforeEnd:
		return kgo.NewOffset().AtEnd().Relative(-p.n)
	case atTime:
		return kgo.NewOffset().AfterMilli(p.at.UnixMilli())
	default:
		return kgo.NewOffset().AtStart()
	}
}
