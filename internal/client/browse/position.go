package browse

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
)

// Position is a place in every partition at once, as --from and --to name it. The zero
// value is the start.
type Position struct {
	kind positionKind
	// n is the offset, or how many records before the end.
	n int64
	// at is the timestamp.
	at time.Time
}

type positionKind int

const (
	// atStart is the log start offset.
	atStart positionKind = iota
	// atEnd is the end of what a consumer of its isolation level can read.
	atEnd
	// atOffset is an offset, the same in each partition.
	atOffset
	// beforeEnd is n records before the end of each partition.
	beforeEnd
	// atTime is the first record whose timestamp is not before a time.
	atTime
)

// PositionHelp lists, in lines, what ParsePosition reads.
const PositionHelp = `start, end, an offset (12), a number before the end of each partition (-5),
how long ago (10m, 2h30m, 7d), a time (2026-01-31T18:00:00Z, "2026-01-31 18:00",
18:00) or @ and milliseconds since 1970`

// ParsePosition reads a position; now and its time zone complete what the text
// leaves out.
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

// End is the end of what can be read.
func End() Position { return Position{kind: atEnd} }

// Since is the first record whose timestamp is not before a time.
func Since(t time.Time) Position { return Position{kind: atTime, at: t} }

// Time returns the time of a position that is one.
func (p Position) Time() (time.Time, bool) { return p.at, p.kind == atTime }

// String is the position for messages.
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

// ForGroup is the position as the client takes it for partitions of a group
// without committed offsets.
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
