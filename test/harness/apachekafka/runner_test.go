package apachekafka

import (
	"bytes"
	"testing"
)

// If the JVM dies within a response, the partial output must not be mistaken for the tool's result.
func TestTruncatedStringIsAnError(t *testing.T) {
	encoded := appendString(nil, "output")
	if s, err := readString(bytes.NewReader(encoded)); s != "output" || err != nil {
		t.Errorf("complete: got %q, %v", s, err)
	}
	if s, err := readString(bytes.NewReader(encoded[:len(encoded)-1])); err == nil {
		t.Errorf("truncated: got %q without an error", s)
	}
}
