package jdk

import (
	"math"
	"slices"
	"testing"
)

func TestFormatFloatMatchesJava(t *testing.T) {
	for f, want := range map[float64]string{
		0:                           "0.0",
		math.Copysign(0, -1):        "-0.0",
		1:                           "1.0",
		0.5:                         "0.5",
		0.001:                       "0.001",
		0.0001:                      "1.0E-4",
		1e7:                         "1.0E7",
		9999999:                     "9999999.0",
		math.MaxFloat64:             "1.7976931348623157E308",
		1.25e-10:                    "1.25E-10",
		math.SmallestNonzeroFloat64: "4.9E-324",
		math.NaN():                  "NaN",
		-2.5:                        "-2.5",
		math.Inf(1):                 "Infinity",
		math.Inf(-1):                "-Infinity",
	} {
		if got := FormatFloat(f, 64); got != want {
			t.Errorf("%v: %s, want %s", f, got, want)
		}
	}
}

func TestHashCodeMatchesJava(t *testing.T) {
	// The expected values come from java.lang.String.hashCode.
	for s, want := range map[string]int32{
		"":                 0,
		"a":                97,
		"group":            98629247,
		"grüße":            98768023,
		"😀":                1772899,
		"consumer-group-1": 147483020,
	} {
		if got := HashCode(s); got != want {
			t.Errorf("HashCode(%q) = %d, want %d", s, got, want)
		}
	}
}

func TestListsAreSortedLikeAJavaHashMap(t *testing.T) {
	names := []string{"apple", "banana", "cherry"}
	SortAsHashMap(names, func(name string) string { return name })
	if want := []string{"banana", "apple", "cherry"}; !slices.Equal(names, want) {
		t.Errorf("got %v, want %v", names, want)
	}
}
