// Package verdict has the result of a check: proven, disproven or unknown.
//
// A check that lacks evidence has not passed. A timeout, a denied request, an empty response and a partition that was
// not read all give Unknown. Code must never show Unknown as 0, "ok" or green, and must never delete data because of
// it. A command that checks whether a step is safe exits with 0 only for Proven.
package verdict

import (
	"fmt"
	"slices"
	"time"
)

// Result is the outcome of checking a claim. In JSON it is "unknown", "proven" or "disproven".
type Result int8

// These are the results. The zero value is Unknown.
const (
	Unknown Result = iota
	Proven
	Disproven
)

var names = []string{Unknown: "unknown", Proven: "proven", Disproven: "disproven"}

func (r Result) String() string { return names[r] }

// MarshalText implements encoding.TextMarshaler.
func (r Result) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. A name from a later version becomes Unknown.
func (r *Result) UnmarshalText(text []byte) error {
	*r = Result(max(slices.Index(names, string(text)), 0))
	return nil
}

// Verdict is the result of checking a claim. The zero value is unknown.
type Verdict struct {
	Result Result `json:"result"`
	// Reason tells why the claim is false, or why it could not be checked.
	Reason string `json:"reason,omitempty"`
	// AtMs is the Unix time of the evidence, or 0 if there is none.
	AtMs int64 `json:"atMs,omitempty"`
}

// Prove returns the verdict that a claim was true at a time.
func Prove(at time.Time) Verdict { return Verdict{Result: Proven, AtMs: at.UnixMilli()} }

// Disprove returns the verdict that a claim was false at a time.
func Disprove(at time.Time, format string, args ...any) Verdict {
	return Verdict{Result: Disproven, Reason: fmt.Sprintf(format, args...), AtMs: at.UnixMilli()}
}

// Unknownf returns the verdict that a claim could not be checked.
func Unknownf(format string, args ...any) Verdict {
	return Verdict{Reason: fmt.Sprintf(format, args...)}
}

// IsProven reports whether the claim was shown to be true.
func (v Verdict) IsProven() bool { return v.Result == Proven }

// And returns the verdict that both claims hold. That is the first disproven verdict, or else the first unknown one, or
// else the one with the older evidence.
func (v Verdict) And(other Verdict) Verdict {
	switch {
	case v.Result == Disproven:
		return v
	case other.Result == Disproven, v.IsProven() && (!other.IsProven() || other.AtMs < v.AtMs):
		return other
	}
	return v
}
