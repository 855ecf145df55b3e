package examples

import (
	"strings"
	"testing"

	"moldau.dev/moldau/examples/hello/greetings"
	"moldau.dev/moldau/moldautest"
)

func TestHelloProducesAndConsumesRecords(t *testing.T) {
	b := moldautest.Start(t)
	var out strings.Builder
	if err := greetings.Run(t.Context(), b.Addr(), &out); err != nil {
		t.Fatal(err)
	}
	if want := "offset 0: Dobrý den\noffset 1: Grüß Gott\noffset 2: Hello\n"; out.String() != want {
		t.Errorf("unexpected output %q", out.String())
	}
}
