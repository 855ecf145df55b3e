package cmdline

import (
	"bytes"
	"strings"
	"testing"
)

func TestTableAlignsColumns(t *testing.T) {
	var out bytes.Buffer
	table := NewTable(testEnv(&out), "~TOPIC", ">RECORDS", "STATUS")
	table.Row("orders", 12345, "ok")
	table.Row("größe-日本", 7)
	if err := table.Write(); err != nil {
		t.Fatal(err)
	}
	want := "TOPIC       RECORDS  STATUS\norders        12345  ok\ngröße-日本        7  -\n"
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}

func TestTableColorFollowsColorFlag(t *testing.T) {
	for mode, want := range map[colorMode]bool{colorAuto: false, colorAlways: true, colorNever: false} {
		var out bytes.Buffer
		env := testEnv(&out)
		env.color = mode
		table := NewTable(env, "STATE", "NEXT")
		table.Row(env.Good("ok"), "x")
		if err := table.Write(); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(out.String(), "\x1b[32mok"); got != want {
			t.Errorf("%s: colored = %v in %q", mode, got, &out)
		}
		if want && !strings.Contains(out.String(), "ok\x1b[0m     x") {
			t.Errorf("color codes were counted in the column width: %q", &out)
		}
		if strings.Contains(out.String(), " \x1b[0m\n") {
			t.Errorf("a line ends with colored spaces: %q", &out)
		}
	}
}

func TestTableTruncatesShrinkableColumns(t *testing.T) {
	table := NewTable(testEnv(new(bytes.Buffer)), "~A", ">B", "~C")
	table.Row(strings.Repeat("a", 40), "12345", strings.Repeat("c", 20))
	table.shrink(50)
	got := table.rows[0]
	if got[0] != strings.Repeat("a", 20)+"…" || got[1] != "12345" || got[2] != strings.Repeat("c", 20) {
		t.Errorf("got %q", got)
	}
	table.shrink(5)
	if got := table.rows[0]; len([]rune(got[0])) != minTruncatedWidth || len([]rune(got[2])) != minTruncatedWidth ||
		got[1] != "12345" {
		t.Errorf("got %q", got)
	}
}

func TestConfirmationPromptAcceptsOnlyYes(t *testing.T) {
	for text, want := range map[string]bool{
		"y\n":   true,
		"Yes\n": true,
		"y":     true,
		"\n":    false,
		"n\n":   false,
		"":      false,
		"yep\n": false,
	} {
		if got := readConfirmation(strings.NewReader(text)) == nil; got != want {
			t.Errorf("%q: %v", text, got)
		}
	}
}
