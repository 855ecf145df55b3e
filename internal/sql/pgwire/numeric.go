package pgwire

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/shopspring/decimal"
)

// A binary numeric has four 16-bit fields: the number of digits, the weight of the first digit, the sign and the
// decimal scale. The digits follow. Each has 16 bits and the base 10000, so it is a group of four decimal digits.
const (
	numericHeaderSize = 8
	numericNegative   = 0x4000
	groupLength       = 4
	// maxNumericLength bounds the digits and the exponent of a parameter.
	maxNumericLength = 1000
)

func appendNumeric(dst []byte, v decimal.Decimal) []byte {
	scale := max(-v.Exponent(), 0)
	fractionGroups := (scale + groupLength - 1) / groupLength
	text := v.Abs().Shift(fractionGroups * groupLength).BigInt().String()
	groups := (len(text) + groupLength - 1) / groupLength
	text = strings.Repeat("0", groups*groupLength-len(text)) + text
	weight, sign := groups-int(fractionGroups)-1, 0
	for strings.HasSuffix(text, "0000") {
		text = text[:len(text)-groupLength]
	}
	if v.IsNegative() {
		sign = numericNegative
	} else if v.IsZero() {
		weight = 0
	}
	for _, field := range []int{len(text) / groupLength, weight, sign, int(scale)} {
		dst = binary.BigEndian.AppendUint16(dst, uint16(field))
	}
	for ; text != ""; text = text[groupLength:] {
		group, _ := strconv.Atoi(text[:groupLength]) // The text has only digits.
		dst = binary.BigEndian.AppendUint16(dst, uint16(group))
	}
	return dst
}

func decodeNumeric(data []byte) (string, error) {
	field := func(index int) int { return int(int16(binary.BigEndian.Uint16(data[2*index:]))) }
	if len(data) < numericHeaderSize || len(data) != numericHeaderSize+2*field(0) {
		return "", errMalformed
	}
	groups, weight, sign, scale := field(0), field(1), field(2), field(3)
	if sign != 0 && sign != numericNegative || scale < 0 || scale > maxNumericLength {
		return "", errOutOfRange
	}
	text := []byte("0")
	if sign == numericNegative {
		text = []byte("-0")
	}
	for i := range groups {
		text = fmt.Appendf(text, "%04d", field(numericHeaderSize/2+i))
	}
	v, err := parseNumeric(fmt.Sprintf("%se%d", text, (weight+1-groups)*groupLength))
	return v.StringFixed(int32(scale)), err
}

func parseNumeric(text string) (decimal.Decimal, error) {
	if len(text) > maxNumericLength {
		return decimal.Decimal{}, errOutOfRange
	}
	v, err := decimal.NewFromString(text)
	if v.Exponent() > maxNumericLength || v.Exponent() < -maxNumericLength {
		return decimal.Decimal{}, errOutOfRange
	}
	return v, err
}
