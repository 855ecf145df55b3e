//go:build e2e

package platform

import (
	"slices"
	"strings"
	"testing"
)

// The platform test is only as strict as its comparison.
func TestComparisonPermitsOnlyReportedLosses(t *testing.T) {
	version := func(n int) record { return record{"n": n} }
	b := &batch{t: t, losses: []span{{2, 4}}, history: map[string]map[string][]change{"t": {
		"1": {{1, version(1)}, {2, version(2)}, {3, nil}},
		"2": {{4, version(4)}},
		"3": {{5, version(5)}},
	}}}
	for _, c := range []struct {
		got  rows
		want string
	}{
		{rows{"2": {"{n=4}"}, "3": {"{n=5}"}}, ""},
		{rows{"1": {"{n=2}"}, "3": {"{n=5}"}}, ""},
		{rows{"1": {"{n=1}"}, "3": {"{n=5}"}}, "1 is wrong"},
		{rows{"2": {"{n=4}", "{n=4}"}, "3": {"{n=5}"}}, "2 is repeated"},
		{rows{}, "3 is missing"},
		{rows{"3": {"{n=5}"}, "4": {"{n=6}"}}, "4 is unexpected"},
	} {
		err := compare(c.got, b.copyOf("t"))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("the comparison of %v returns %v, want %q", c.got, err, c.want)
		}
	}
}

func TestFirstSeedsHaveEveryFault(t *testing.T) {
	kinds := allFaults()
	count := faultsToCover(kinds, 2)
	planned := namesOf(slices.Concat(schedule(kinds, 1, count), schedule(kinds, 2, count)))
	for _, f := range kinds {
		if !slices.Contains(planned, f.name) {
			t.Errorf("the first two seeds lack %s", f.name)
		}
	}
}
