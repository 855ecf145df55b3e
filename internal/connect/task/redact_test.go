package task

import "testing"

func TestRedact(t *testing.T) {
	for _, tc := range []struct {
		secrets    []string
		text, want string
	}{
		{[]string{"abc", "abcdef", ""}, "1 abcdef 2 abc", "1 [hidden] 2 [hidden]"},
		{[]string{"abcd", "cdef"}, "1 abcdef 2", "1 [hidden] 2"},
		// If the replacement were searched again, each further secret could double the text.
		{[]string{"secret", "hid", "den", "idd"}, "secret", "[hidden]"},
	} {
		if got := (&Spec{Secrets: tc.secrets}).Redact(tc.text); got != tc.want {
			t.Errorf("%q without %q is %q, want %q", tc.text, tc.secrets, got, tc.want)
		}
	}
}
