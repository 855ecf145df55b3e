package record

import "fmt"

// NoPosition is the Position of a CorruptError that does not refer to a specific byte.
const NoPosition int64 = -1

// CorruptError reports that bytes are not a well-formed batch. It has no protocol error code. Validation converts it to
// the protocol error that the client receives.
type CorruptError struct {
	// Reason is a short description of the problem, without the position.
	Reason string
	// Position is the byte position relative to the start of the input, or NoPosition.
	Position int64
}

func (e *CorruptError) Error() string {
	if e.Position == NoPosition {
		return "corrupt record batch: " + e.Reason
	}
	return fmt.Sprintf("corrupt record batch at byte %d: %s", e.Position, e.Reason)
}

func corruptf(position int64, format string, args ...any) error {
	return &CorruptError{Reason: fmt.Sprintf(format, args...), Position: position}
}
