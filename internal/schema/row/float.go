package row

import (
	"strconv"
	"strings"
)

// IsRoundedInteger reports whether a JSON number is an integer that a float64 would change, such as an ID above 2^53.
// That is never true of the text of a float64, which has either its exact digits, or the fewest digits that identify
// it, followed by zeros.
func IsRoundedInteger(number string) bool {
	const safeDigits = 15
	if len(number) <= safeDigits || strings.ContainsAny(number, ".eE") {
		return false
	}
	f, err := strconv.ParseFloat(number, 64)
	return err == nil && number != strconv.FormatFloat(f, 'f', 0, 64) && number != strconv.FormatFloat(f, 'f', -1, 64)
}
