package apachekafka

import "testing"

// TestDumpDetectsProblems checks that the messages which DumpLogSegments prints for corrupt files are recognized, and
// that harmless warnings are ignored.
func TestDumpDetectsProblems(t *testing.T) {
	for _, stderr := range []string{
		"Mismatches in :/d/a-0/00000000000000000000.index\n", "Found timestamp mismatch in :/d/a-0/0.timeindex\n",
		"Non-consecutive offsets in /d/a-0/00000000000000000000.log\n  4 is followed by 6\n",
		"Exception in thread \"main\" java.lang\n",
	} {
		if !problemPattern.MatchString(withoutExpectedGaps(stderr, nil)) {
			t.Errorf("problem not detected: %s", stderr)
		}
	}
	for _, stderr := range []string{
		"Non-consecutive offsets in /d/a-0/00000000000000000042.log\n  -1 is followed by 42\n", "",
		"Non-consecutive offsets in /d/compacted-0/00000000000000000000.log\n  4 is followed by 6\n",
	} {
		if problemPattern.MatchString(withoutExpectedGaps(stderr, []string{"compacted"})) {
			t.Errorf("harmless output reported as a problem: %s", stderr)
		}
	}
}
