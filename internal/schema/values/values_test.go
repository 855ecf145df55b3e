package values

import (
	"testing"
)

// test/interop/connect/data compares this package with Java.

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
