package values

import (
	"math"
	"testing"
)

// test/interop/connect/data compares this package with Java. These tests cover values that JSON cannot carry there.

func TestAppendFloat(t *testing.T) {
	special := map[string]float64{"NaN": math.NaN(), "-Infinity": math.Inf(-1), "-0.0": math.Copysign(0, -1)}
	for want, f := range special {
		if got := string(AppendFloat(nil, f, 64)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	seeds := []string{`{"a":[1,2.5],"b":[]}`, `[[1],["a"]]`, `{1:2023-11-14,2:12:00:00.000Z}`, "1e99999", `["\`}
	for _, seed := range seeds {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		data := Parse(text)
		if err := data.Schema.Validate(data.Value); err != nil {
			t.Fatal(err)
		}
		Format(data)
		ToString(data)
	})
}
