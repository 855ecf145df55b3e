package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// Position is a line of a file. The zero value stands for no position, as for a resource that is pruned.
type Position struct {
	File string
	Line int
}

func (p Position) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d", p.File, p.Line)
}

// Problem is one mistake in a manifest. [client.Hint] returns its hint, if it has one.
type Problem struct {
	Position Position
	Err      error
}

func (p *Problem) Error() string {
	if p.Position == (Position{}) {
		return p.Err.Error()
	}
	return fmt.Sprintf("%v: %v", p.Position, p.Err)
}

// Unwrap returns the cause.
func (p *Problem) Unwrap() error { return p.Err }

// Problems is the error for a manifest that cannot be applied. Nothing has been changed.
type Problems []*Problem

func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, problem := range p {
		lines[i] = problem.Error()
	}
	return strings.Join(lines, "\n")
}

// add records err. It ignores a nil error.
func (p *Problems) add(at Position, err error) {
	if err != nil {
		*p = append(*p, &Problem{at, err})
	}
}

func (p *Problems) addf(at Position, format string, args ...any) {
	p.add(at, fmt.Errorf(format, args...))
}

// hint attaches advice to the problem that was added last.
func (p *Problems) hint(format string, args ...any) {
	last := (*p)[len(*p)-1]
	last.Err = client.WithHint(last.Err, format, args...)
}

// asError returns the problems in the order of their positions and without duplicates, or nil if there are none. A
// mistake in a YAML anchor would otherwise be reported for each alias.
func (p *Problems) asError() error {
	if len(*p) == 0 {
		return nil
	}
	sorts.SortStableFunc(*p, func(a, b *Problem) int {
		return cmp.Or(cmp.Compare(a.Position.File, b.Position.File), cmp.Compare(a.Position.Line, b.Position.Line))
	})
	return slices.CompactFunc(*p, func(a, b *Problem) bool { return a.Error() == b.Error() })
}

// withSuggestion adds a hint to the error about an unknown name. The hint is the most similar known name, or the list
// of all of them.
func withSuggestion(err error, name string, known []string) error {
	if near, ok := spelling.Nearest(name, known); ok {
		return client.WithHint(err, "did you mean %s?", near)
	}
	return client.WithHint(err, "use %s", strings.Join(known, ", "))
}

// plainMessage removes the protocol's error code from the error of a check that brokers share with this package.
func plainMessage(err error) error {
	if coded, ok := errors.AsType[*kafka.Error](err); ok {
		return errors.New(coded.Message)
	}
	return err
}

// isAny reports whether err matches one of the targets.
func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
