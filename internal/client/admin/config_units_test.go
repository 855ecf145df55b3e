package admin

import "testing"

func TestExpandUnitsAcceptsPrintedNotations(t *testing.T) {
	for _, test := range []struct{ key, value, want string }{
		{"retention.ms", "7d", "604800000"},
		{"retention.ms", "3d4h", "273600000"},
		{"retention.ms", "1.5s", "1500"},
		{"retention.ms", "250ms", "250"},
		{"retention.ms", "1.5 d", "129600000"},
		{"retention.ms", "30 min", "1800000"},
		{"retention.ms", "604800000 (7d)", "604800000"},
		{"retention.bytes", "1.5 GiB", "1610612736"},
		{"segment.bytes", "2MB", "2000000"},
		{"segment.bytes", "1048576 (1.0 MiB)", "1048576"},
	} {
		if got := ExpandUnits(test.key, test.value); got != test.want {
			t.Errorf("%s=%s becomes %s, want %s", test.key, test.value, got, test.want)
		}
	}
	for key, values := range map[string][]string{
		"retention.ms":        {"-1", "", "1.5", "6M", "1GiB", "500us", "604800000 (1d)", "99999999999d"},
		"retention.bytes":     {"-1", "1.5", "7d", "9223372036854775807"},
		"log.retention.hours": {"7d"},
	} {
		for _, value := range values {
			if got := ExpandUnits(key, value); got != value {
				t.Errorf("%s=%s becomes %s, want it unchanged", key, value, got)
			}
		}
	}
}
