package ksql

import (
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

var (
	testsDir    = flag.String("tests", "testdata", "the `directory` with the JSON files of the cases")
	filePattern = flag.String("file", ".*", "run only the files whose whole name, without .json, matches this `regexp`")
	casePattern = flag.String("case", "", "run only the cases whose name contains this `regexp`")
)

func TestCases(t *testing.T) {
	files, names := regexp.MustCompile("^("+*filePattern+")$"), regexp.MustCompile(*casePattern)
	counts := map[string]int{}
	for _, c := range readCases(t, *testsDir) {
		if !files.MatchString(c.file) || !names.MatchString(c.Name) || c.isDisabled() || c.needsTestFunction() {
			continue
		}
		err := c.run(t.Context())
		counts[fmt.Sprintf("error=%v/passed=%v", c.ExpectedException != nil, err == nil)]++
		if err != nil && testing.Verbose() {
			t.Errorf("%s: %v\n%s", c.id(), err, strings.Join(c.Statements, "\n"))
		} else if err != nil {
			t.Errorf("%s: %.300s", c.id(), strings.Join(strings.Fields(err.Error()), " "))
		}
	}
	t.Log(counts)
}
