// Package jdk reproduces the methods of Java's standard library whose results are visible in Kafka's data and output.
package jdk

import (
	"bytes"
	"math"
	"strconv"
)

// FormatFloat is like AppendFloat, but returns a string.
func FormatFloat(f float64, bitSize int) string { return string(AppendFloat(nil, f, bitSize)) }

// AppendFloat appends a number with 32 or 64 bits as Float.toString or Double.toString does since Java 19, for example
// 1.0, 1.0E7 or NaN. Older versions write more digits than necessary for a few numbers.
func AppendFloat(dst []byte, f float64, bitSize int) []byte {
	switch magnitude := math.Abs(f); {
	case math.IsNaN(f):
		return append(dst, "NaN"...)
	case math.IsInf(f, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(f, -1):
		return append(dst, "-Infinity"...)
	case magnitude >= 1e7 || magnitude < 1e-3 && f != 0:
		return appendScientific(dst, f, bitSize)
	case f == math.Trunc(f):
		return strconv.AppendFloat(dst, f, 'f', 1, bitSize)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bitSize)
}

func appendScientific(dst []byte, f float64, bitSize int) []byte {
	var buffer [32]byte
	text := strconv.AppendFloat(buffer[:0], f, 'E', -1, bitSize)
	if bytes.IndexByte(text, '.') < 0 {
		text = strconv.AppendFloat(buffer[:0], f, 'E', 1, bitSize)
	}
	end := bytes.IndexByte(text, 'E') + 1
	exponent, _ := strconv.Atoi(string(text[end:]))
	return strconv.AppendInt(append(dst, text[:end]...), int64(exponent), 10)
}
