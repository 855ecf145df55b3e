package kafkascripts

import (
	"math"
	"testing"
)

func TestFloatsArePrintedAsInJava(t *testing.T) {
	for x, want := range map[float64]string{
		0: "0.0", 3: "3.0", -0.001: "-0.001", 0.00012: "1.2E-4", 9999999.5: "9999999.5", 1e7: "1.0E7",
		math.Inf(-1): "-Infinity",
	} {
		if got := javaFloat(x, 64); got != want {
			t.Errorf("javaFloat(%v) = %s, want %s", x, got, want)
		}
	}
}
