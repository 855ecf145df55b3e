package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

const sampleExpectations = `# A comment.

differs: The reason has
two lines.
- core/FooTest#testDiffers
- core/FooTest#testOneCase groupProtocol=consumer

flaky: It is a race.
- core/FooTest#testRace

not applicable: It mocks the log.
- core/Mock*
- core/FooTest#testThreads
  fails with: no threads

differs: It fails in a known way.
- core/FooTest#testKnown
  fails with: another text

vacuous: It sends no request.
- core/FooTest#testNothing

fails on Kafka: It needs Docker.
- core/FooTest#testDocker
`

func sampleResult(name, caseName string, s status) result {
	class, name, _ := strings.Cut(name, "#")
	c := testCase{ID: "1", Name: caseName, Status: s, Detail: "found no threads"}
	return result{method: method{"core", "kafka.server." + class, name}, Cases: []testCase{c}}
}

func TestResultsAreComparedWithExpectations(t *testing.T) {
	expected, err := parseExpectations(sampleExpectations)
	must.OK(t, err)
	for _, c := range []struct {
		method, caseName string
		status           status
		surprising       bool
		counted          string
	}{
		{"FooTest#testOther", "", passed, false, "1 passed"},
		{"FooTest#testOther", "", failed, true, "1 failed"},
		{"FooTest#testOther", "", internal, true, "1 failed"},
		{"FooTest#testOther", "", disabled, false, "1 not run"},
		{"FooTest#testOther", "", noCluster, false, "no cluster"},
		{"FooTest#testDiffers", "", failed, false, "1 failed"},
		{"FooTest#testDiffers", "", passed, true, "1 passed"},
		{"FooTest#testOneCase", "groupProtocol=consumer", failed, false, "1 failed"},
		{"FooTest#testOneCase", "groupProtocol=classic", failed, true, "1 failed"},
		{"FooTest#testRace", "", passed, false, "1 passed"},
		{"FooTest#testRace", "", failed, false, "1 failed"},
		{"MockTest#testAny", "", internal, false, "1 not applicable"},
		{"MockTest#testAny", "", passed, true, "1 passed"},
		{"FooTest#testDocker", "", failed, false, "1 not run"},
		{"FooTest#testKnown", "", failed, true, "1 failed"},
		{"FooTest#testThreads", "", failed, false, "1 not applicable"},
		{"MockTest#testAny", "", failed, true, "1 failed"},
		{"MockTest#testAny", "", lost, true, "1 failed"},
		{"FooTest#testDiffers", "", lost, true, "1 failed"},
		{"FooTest#testRace", "", panicked, true, "1 failed"},
		{"FooTest#testNothing", "", passed, false, "1 not applicable"},
		{"FooTest#testNothing", "", failed, true, "1 failed"},
	} {
		r := sampleResult(c.method, c.caseName, c.status)
		surprises, counted := expected.surprises(r), expected.count(r).String()
		if len(surprises) > 0 != c.surprising || counted != c.counted {
			t.Errorf("%+v: surprises %q, counted as %s", c, surprises, counted)
		}
	}
}

func TestRetryLosesNoFailure(t *testing.T) {
	one := func(id string, s status) testCase { return testCase{ID: id, Status: s} }
	for name, c := range map[string]struct {
		first, again []testCase
		counted      string
	}{
		"passes":      {[]testCase{one("1", failed)}, []testCase{one("1", passed)}, "1 passed, 1 retried"},
		"is skipped":  {[]testCase{one("1", failed)}, []testCase{one("1", disabled)}, "1 failed"},
		"has no node": {[]testCase{one("1", failed)}, []testCase{one("1", noCluster)}, "1 failed"},
		"JVM ended":   {[]testCase{one("", lost)}, []testCase{one("1", passed)}, "1 passed, 1 retried"},
		"panicked":    {[]testCase{one("1", panicked), one("", failed)}, []testCase{one("1", passed)}, "2 failed"},
		"is omitted": {
			[]testCase{one("1", failed), one("2", failed)},
			[]testCase{one("1", passed)},
			"1 passed, 1 failed, 1 retried",
		},
	} {
		r := &run{options: options{attempts: 2}}
		cases, err := r.retry(method{}, c.first, func([]string) ([]testCase, error) { return c.again, nil })
		must.OK(t, err)
		if counted := r.expected.count(result{Cases: cases}).String(); counted != c.counted {
			t.Errorf("%s: counted as %s, want %s", name, counted, c.counted)
		}
	}
}

func TestEntryNeedsKindReasonAndTests(t *testing.T) {
	for _, text := range []string{"- core\n", "differs:\n- core\n", "odd: Why.\n- core\n", "differs: Why.\n"} {
		if _, err := parseExpectations(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestJournalKeepsTheLastResultOfEachMethod(t *testing.T) {
	dir := t.TempDir()
	for _, s := range []status{failed, passed} {
		j, err := openJournal(dir)
		must.OK(t, err)
		must.OK(t, j.add(sampleResult("FooTest#testOther", "", s)))
		j.close()
	}
	j, err := openJournal(dir)
	must.OK(t, err)
	defer j.close()
	r := &run{journal: j}
	if m := sampleResult("FooTest#testOther", "", passed).method; !r.isAsExpected(m) ||
		j.results[m].Cases[0].Retries != 1 {
		t.Errorf("the journal has %+v, want a case that passed in the second attempt", j.results[m])
	}
	if r.isAsExpected(sampleResult("FooTest#testNeverRun", "", passed).method) {
		t.Error("a method without a result would be skipped")
	}
}

func TestResumeDoesNotReplaceAPanic(t *testing.T) {
	j := &journal{results: map[method]result{}}
	crash := sampleResult("FooTest#testOther", "", panicked)
	j.keep(crash)
	j.keep(sampleResult("FooTest#testOther", "", passed))
	if got := j.results[crash.method].Cases[0].Status; got != panicked {
		t.Errorf("the status is %q after a second run of the same build, want %q", got, panicked)
	}
}

func TestLastPassRepeatsFailuresButNoPanics(t *testing.T) {
	r := &run{journal: &journal{results: map[method]result{}}}
	failure := sampleResult("FooTest#testFails", "", failed)
	var methods []method
	for _, result := range []result{
		sampleResult("FooTest#testPasses", "", passed), failure, sampleResult("FooTest#testPanics", "", panicked),
	} {
		r.journal.keep(result)
		methods = append(methods, result.method)
	}
	if got := r.worthRepeating(methods); len(got) != 1 || got[0] != failure.method {
		t.Errorf("the last pass runs %v, want only %v", got, failure.method)
	}
}

func TestPublishKeepsEarlierResultsAndRefusesUnexplainedFailures(t *testing.T) {
	path := filepath.Join(t.TempDir(), tableFile)
	first, second := sampleResult("FooTest#testFirst", "", passed), sampleResult("FooTest#testSecond", "", passed)
	failure := sampleResult("FooTest#testThird", "", failed)
	catalog := []method{first.method, second.method, failure.method}
	for _, r := range []result{first, second, failure} {
		r.Build = r.Name
		err := publish(path, catalog, map[method]result{r.method: r}, nil)
		if (err != nil) != (r.Name == failure.Name) {
			t.Errorf("publishing %s returned %v", r.Name, err)
		}
	}
	rows, err := readTable(path)
	must.OK(t, err)
	if total := sum(rows); total != (counts{passed: 2, notRun: 1}) || !strings.Contains(rows[1].run, second.Name) {
		t.Errorf("the table has %+v, want two passed cases from two runs and one that was not run", rows)
	}
}

func TestShardsAndBatchesCoverEveryMethodOnce(t *testing.T) {
	catalog := publishedMethods(t)
	var covered []method
	for shard := range 3 {
		for _, batch := range batches(shardOf(catalog, shard, 3)) {
			if batch[0].Class != batch[len(batch)-1].Class {
				t.Errorf("batch %v mixes classes", batch)
			}
			covered = append(covered, batch...)
		}
	}
	byName := func(a, b method) int { return strings.Compare(a.Class+a.String(), b.Class+b.String()) }
	slices.SortFunc(catalog, byName)
	slices.SortFunc(covered, byName)
	if !slices.Equal(covered, catalog) {
		t.Errorf("the shards have %d methods, want the %d of the catalog", len(covered), len(catalog))
	}
}
