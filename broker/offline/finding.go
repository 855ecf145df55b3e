package offline

import (
	"fmt"
	"strings"
)

// Severity indicates how serious a Finding is.
type Severity string

// The severities are listed from most to least serious.
const (
	// Error means that data is lost, unreadable or inconsistent.
	Error Severity = "error"
	// Warning means that the node repairs the problem at startup, or that the state may be intentional.
	Warning Severity = "warning"
	// Info marks an informational finding that is not a problem.
	Info Severity = "info"
)

// Finding is a problem or an informational note about a log directory.
type Finding struct {
	Type     string   `json:"type"` // Type identifies the kind of entry in JSON output and is always "finding".
	Severity Severity `json:"severity"`
	// Code is the stable identifier of the kind of finding. See [Code].
	Code string `json:"code"`
	// Partition has the form topic-partition. It is empty for files directly in a log directory.
	Partition string `json:"partition,omitempty"`
	// File is the path of the file or directory.
	File string `json:"file"`
	// Position is the byte position in the file, or nil if the finding applies to the entire file.
	Position *int64 `json:"position,omitempty"`
	// Offset is the offset of the affected record or batch, or nil if there is none.
	Offset *int64 `json:"offset,omitempty"`
	// Problem describes what is wrong, Cause states the usual reason, and Hint describes the fix.
	Problem string `json:"problem"`
	Cause   string `json:"cause"`
	Hint    string `json:"hint"`
}

// String formats the finding as one line, without the cause and hint.
func (f *Finding) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s: %s", f.Severity, f.Code, f.File)
	if f.Position != nil {
		fmt.Fprintf(&b, " at byte %d", *f.Position)
	}
	if f.Offset != nil {
		fmt.Fprintf(&b, ", offset %d", *f.Offset)
	}
	return b.String() + ": " + f.Problem
}

func (f *Finding) entry() {}

// withPosition sets the finding's byte position and returns the finding.
func (f *Finding) withPosition(position int64) *Finding {
	f.Position = &position
	return f
}

// withOffset sets the offset of the affected record or batch and returns the finding.
func (f *Finding) withOffset(offset int64) *Finding {
	f.Offset = &offset
	return f
}

// withSeverity overrides the default severity of the finding's code and returns the finding.
func (f *Finding) withSeverity(s Severity) *Finding {
	f.Severity = s
	return f
}

// withTailSeverity sets the severity of a finding about a torn batch or zeros at the end of a file. The severity is
// Warning if the node truncates those bytes at startup, and Error otherwise. The node truncates them in the last
// segment after an unclean shutdown.
func (f *Finding) withTailSeverity(truncatedAtStartup bool) *Finding {
	switch f.Code {
	case codeZeros.Name, codeBatchTorn.Name:
		if truncatedAtStartup {
			return f.withSeverity(Warning)
		}
		return f.withSeverity(Error)
	default:
		return f
	}
}

// newChecksumFinding returns the finding for a batch whose checksum does not match.
func newChecksumFinding(file string, b *batch) *Finding {
	return newFinding(codeBatchCRC, file, "the stored checksum is %d, but the computed checksum is %d",
		b.stored, b.computed).withPosition(b.position).withOffset(int64(b.Offset))
}

// newFinding returns a finding with the given code and a formatted problem description.
func newFinding(code *Code, file, format string, args ...any) *Finding {
	return &Finding{
		Type: "finding", Severity: code.Severity, Code: code.Name, File: file,
		Problem: fmt.Sprintf(format, args...), Cause: code.Cause, Hint: code.Hint,
	}
}

// maxPerKind is the maximum number of findings with the same code that are reported for one file.
const maxPerKind = 20

// reporter passes the findings of one partition to emit. It reports at most maxPerKind findings with the same code for
// each file.
type reporter struct {
	partition string
	emit      func(*Finding) error
	counts    map[string]int
	err       error
}

func newReporter(partition string, emit func(*Finding) error) *reporter {
	return &reporter{partition: partition, emit: emit, counts: map[string]int{}}
}

// report emits a finding, unless maxPerKind findings with the same code were already reported for its file. It emits
// nothing after emit has returned an error.
func (r *reporter) report(f *Finding) {
	key := f.Code + " " + f.File
	r.counts[key]++
	if r.counts[key] > maxPerKind || r.err != nil {
		return
	}
	f.Partition = r.partition
	if r.counts[key] == maxPerKind {
		f.Problem += fmt.Sprintf(" (there may be more: only the first %d findings of each kind are reported per file)",
			maxPerKind)
	}
	r.err = r.emit(f)
}
