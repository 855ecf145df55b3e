package client

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// MaxListedPartitions is the maximum number of partitions that a list such as "0,3-5" may expand to. It prevents a
// short input from allocating a lot of memory.
const MaxListedPartitions = 100_000

// ParsePartitions parses a comma-separated list of partitions and ranges, such as "0,3-5". The result is sorted and
// has no duplicates.
func ParsePartitions(text string) ([]int32, error) {
	var partitions []int32
	for item := range strings.SplitSeq(text, ",") {
		first, last, isRange := strings.Cut(item, "-")
		if !isRange {
			last = first
		}
		begin, errBegin := strconv.ParseInt(first, 10, 32)
		end, errEnd := strconv.ParseInt(last, 10, 32)
		if errBegin != nil || errEnd != nil || begin > end {
			return nil, fmt.Errorf("%q is neither a partition nor a range such as 0-3", item)
		}
		if int64(len(partitions))+end-begin >= MaxListedPartitions {
			return nil, fmt.Errorf("with %q, the list has more than %d partitions", item, MaxListedPartitions)
		}
		for n := begin; n <= end; n++ {
			partitions = append(partitions, int32(n))
		}
	}
	sorts.Sort(partitions)
	return slices.Compact(partitions), nil
}

// CompileNamePattern compiles a regular expression that must match a whole name, as in Kafka's tools.
func CompileNamePattern(expression string) (*regexp.Regexp, error) {
	// Compile the expression on its own before anchoring it with ^(?:...)$. Syntax errors then quote only the user's
	// text, and an expression with an unbalanced ")" is rejected.
	if _, err := regexp.Compile(expression); err != nil {
		return nil, PatternError(expression, err)
	}
	return regexp.MustCompile("^(?:" + expression + ")$"), nil
}

// PatternError turns the error from compiling a regular expression into a message for the user.
func PatternError(expression string, err error) error {
	if syntaxErr, ok := errors.AsType[*syntax.Error](err); ok {
		return fmt.Errorf("%q is not a regular expression: %s in %q", expression, syntaxErr.Code, syntaxErr.Expr)
	}
	return err
}
