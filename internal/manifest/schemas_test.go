package manifest

import (
	"strings"
	"testing"
)

func TestExportIndentsSchemasUnlessThatInflatesThem(t *testing.T) {
	if got, want := indent(registeredSchema{Text: `{"type":"int"}`}), "{\n  \"type\": \"int\"\n}\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	deep := `{"type":"int","x":[1e999,` + strings.Repeat("[", 400) + strings.Repeat("0,", 1000) + "0" +
		strings.Repeat("]", 401) + "}"
	if got := indent(registeredSchema{Text: deep}); got != deep {
		t.Errorf("a schema of %d bytes is exported with %d bytes", len(deep), len(got))
	}
}
