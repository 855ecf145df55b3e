package row

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

// ParseDecimal converts a number such as "-12.5" or "1e3" to the value of a decimal with the given precision and
// scale. It returns an error if that would require rounding, or if the result has too many digits. The work does not
// depend on the exponent.
func ParseDecimal(text string, precision, scale int) (*big.Int, error) {
	mantissa, exponentText, hasExponent := strings.Cut(strings.ToLower(text), "e")
	var exponent int64
	if hasExponent {
		var err error
		if exponent, err = strconv.ParseInt(exponentText, 10, 32); err != nil {
			return nil, errors.New("the number has an invalid exponent")
		}
	}
	mantissa, negative := strings.CutPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := whole + fraction
	if digits == "" || strings.Trim(digits, "0123456789") != "" {
		return nil, errors.New("the value is not a decimal number")
	}
	digits = strings.TrimLeft(digits, "0")
	significant := strings.TrimRight(digits, "0")
	zeros := int64(len(digits)-len(significant)-len(fraction)+scale) + exponent
	switch {
	case significant == "":
		return new(big.Int), nil
	case zeros < 0:
		return nil, fmt.Errorf("the number has more than %d digits after the decimal point", scale)
	case int64(len(significant))+zeros > int64(precision):
		return nil, fmt.Errorf("the number has more than %d digits before the decimal point", precision-scale)
	}
	unscaled, _ := new(big.Int).SetString(significant+strings.Repeat("0", int(zeros)), 10)
	if negative {
		unscaled.Neg(unscaled)
	}
	return unscaled, nil
}

// FormatDecimal returns the value of a decimal as text with exactly scale digits after the decimal point.
func FormatDecimal(unscaled *big.Int, scale int) string {
	digits, negative := strings.CutPrefix(unscaled.String(), "-")
	if scale > 0 {
		digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	}
	if negative {
		return "-" + digits
	}
	return digits
}

// hasAtMostDigits reports whether n has at most the given number of decimal digits.
func hasAtMostDigits(n *big.Int, digits int) bool {
	// A decimal digit takes between 3 and 4 bits, so the bit length usually decides. Format the number and count its
	// digits only if it is near the limit.
	bits := n.BitLen()
	return bits <= 3*digits || bits <= 4*digits && len(strings.TrimPrefix(n.String(), "-")) <= digits
}
