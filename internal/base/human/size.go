package human

import (
	"fmt"
	"strconv"
	"strings"
)

// Size is a command-line flag value that holds a number of bytes, with an optional unit.
type Size int64

// sizeUnits lists the accepted suffixes. KiB and K are powers of 1024, and KB is a power of 1000.
var sizeUnits = []struct {
	name  string
	bytes int64
}{
	{"kib", 1 << 10},
	{"mib", 1 << 20},
	{"gib", 1 << 30},
	{"tib", 1 << 40},
	{"kb", 1e3},
	{"mb", 1e6},
	{"gb", 1e9},
	{"tb", 1e12},
	{"k", 1 << 10},
	{"m", 1 << 20},
	{"g", 1 << 30},
	{"t", 1 << 40},
	{"b", 1},
}

// Set parses a size such as "100", "64KiB" or "2GB".
func (s *Size) Set(text string) error {
	number, factor := strings.ToLower(strings.ReplaceAll(text, " ", "")), int64(1)
	for _, unit := range sizeUnits {
		if stem, ok := strings.CutSuffix(number, unit.name); ok {
			number, factor = stem, unit.bytes
			break
		}
	}
	n, err := strconv.ParseFloat(number, 64)
	const maxSize = 1 << 62
	if err != nil || !(n >= 0 && n*float64(factor) <= maxSize) {
		// The range check is written as a negation so that it also rejects NaN.
		return fmt.Errorf("want a size such as 100, 64KiB or 2GB")
	}
	*s = Size(n * float64(factor))
	return nil
}

func (s *Size) String() string {
	if *s == 0 {
		return ""
	}
	return strings.ReplaceAll(strings.Replace(Bytes(int64(*s)), ".0 ", " ", 1), " ", "")
}

// Type returns the name of the flag's value type for help output.
func (s *Size) Type() string { return "size" }
