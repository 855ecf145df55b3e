package human

import "testing"

func TestSizeFlagParsing(t *testing.T) {
	for text, want := range map[string]Size{
		"0":       0,
		"100":     100,
		"100B":    100,
		"64k":     64 << 10,
		"64KiB":   64 << 10,
		"1.5 MiB": 3 << 19,
		"2GB":     2e9,
		"2g":      2 << 30,
		"1TiB":    1 << 40,
	} {
		var s Size
		if err := s.Set(text); err != nil || s != want {
			t.Errorf("%s: %d, %v; want %d", text, s, err, want)
		}
	}
	for _, text := range []string{"", "x", "-1", "1 XB", "KiB", "9999999TiB", "NaN", "Inf"} {
		var s Size
		if err := s.Set(text); err == nil {
			t.Errorf("Set(%q) parsed %d, want an error", text, s)
		}
	}
}
