package expr

import (
	"strings"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/pgtext"
	"moldau.dev/moldau/internal/sql/types"
)

// isZoned reports whether t is a timestamp with a time zone, or an array of them.
func isZoned(t *types.Type) bool {
	return t.Equal(types.Timestamp) || t.Kind == types.ArrayKind && isZoned(t.Elem)
}

// CheckTimeZone returns an error if PostgreSQL would convert between two types in the session's time zone, and that
// zone is not UTC.
func (s *Scope) CheckTimeZone(from, to *types.Type) error {
	isNull := from.Kind == types.NullKind || from.Kind == types.ArrayKind && from.Elem.Kind == types.NullKind
	if s.TimeZone == "" || isNull || isZoned(from) == isZoned(to) {
		return nil
	}
	return pgtext.NeedsUTC(s.TimeZone)
}

// checkTimeZoneOfCall is like CheckTimeZone for a call. The functions that PostgreSQL lacks always use UTC.
func (s *Scope) checkTimeZoneOfCall(name string, args []Compiled, result *types.Type) error {
	if s.TimeZone == "" || s.Function(name) == function.Lookup(name) {
		return nil
	}
	hasZoned, hasOther := isZoned(result), result.Kind == types.StringKind
	for _, arg := range args {
		// A day or a month is shorter or longer when the clocks change.
		shift, isShift := arg.value.(types.IntervalValue)
		isFixed := isShift && (shift.Months == 0 && shift.Days == 0 || name == "DATE_BIN")
		hasZoned = hasZoned || isZoned(arg.Type)
		hasOther = hasOther || !isZoned(arg.Type) && !isFixed && arg.Type.Kind != types.NullKind
	}
	switch name {
	case "TIMEZONE":
		hasZoned, hasOther = true, args[1].Type.Kind != types.TimestampKind && args[1].Type.Kind != types.NullKind
	case "TO_TIMESTAMP":
		hasOther = len(args) > 1
	case "DATE_TRUNC", "DATE_PART", "EXTRACT":
		field, _ := args[0].value.(string)
		hasOther = !strings.EqualFold(field, "epoch") && !strings.EqualFold(field, "second") &&
			(!strings.EqualFold(field, "minute") || name != "DATE_TRUNC") || args[1].Type.Kind == types.DateKind
	}
	if hasZoned && hasOther {
		return pgtext.NeedsUTC(s.TimeZone)
	}
	return nil
}

// InexactTimestamp compiles a text with microseconds, and reports whether the text is such a timestamp. No value can
// represent it, so its evaluation fails. A comparison instead uses the nearest millisecond that has the same result.
func InexactTimestamp(t *types.Type, text string) (Compiled, bool) {
	if t.Kind != types.TimestampKind {
		return Compiled{}, false
	}
	truncated, micros := pgtext.CutMicroseconds(text)
	floor, err := pgtext.Parse(t, truncated)
	if micros == "" || err != nil {
		return Compiled{}, false
	}
	x := New(t, func([]any) (any, error) { return nil, pgtext.TooPrecise() })
	x.floor = floor
	return x, true
}

// rounding is the number of milliseconds to add to the floor of an inexact timestamp.
type rounding = types.TimestampValue

const roundDown, roundUp rounding = 0, 1

// roundBounds replaces inexact timestamps with constants, in place. The first operand is compared with each of the
// others. directions has the indexes of the operands that may be rounded.
func (c compiler) roundBounds(operands []Compiled, directions map[int]rounding) (err error) {
	var t *types.Type
	for _, x := range operands {
		if x.Type.Kind == types.TimestampKind && (t == nil || t.IsLocal) {
			t = x.Type
		}
	}
	// Two rounded values must not be compared with each other.
	hasRounded := false
	for i := len(operands) - 1; i >= 0 && t != nil; i-- {
		direction, ok := directions[i]
		if !ok || i == 0 && hasRounded {
			continue
		}
		if operands[i], err = c.AdaptLiteral(operands[i], t); err != nil {
			return err
		}
		if floor, ok := operands[i].floor.(types.TimestampValue); ok {
			operands[i], hasRounded = Constant(operands[i].Type, floor+direction), true
		}
	}
	return nil
}
