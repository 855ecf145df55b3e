package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// tableFile has the published result of every method. The page docs/reference/kafka-tests.md is generated from it.
const tableFile = "results.tsv"

// counts are numbers of cases. Retried counts the passed cases that needed more than one attempt.
type counts struct {
	passed, failed, notApplicable, notRun, retried int
}

// count classifies the cases of a result. Cases that started no cluster are left out.
func (all expectations) count(r result) counts {
	var n counts
	for _, c := range r.Cases {
		kind := all.kindOf(r.method, c)
		switch {
		case c.Status == noCluster:
		case c.Status == passed:
			n.passed++
			n.retried += min(c.Retries, 1)
		case c.Status == disabled || kind == failsOnKafka:
			n.notRun++
		case kind == notApplicable:
			n.notApplicable++
		default:
			n.failed++
		}
	}
	return n
}

func (n *counts) add(other counts) {
	n.passed += other.passed
	n.failed += other.failed
	n.notApplicable += other.notApplicable
	n.notRun += other.notRun
	n.retried += other.retried
}

func (n counts) String() string {
	var parts []string
	labels := []string{"passed", "failed", "not applicable", "not run", "retried"}
	for i, count := range []int{n.passed, n.failed, n.notApplicable, n.notRun, n.retried} {
		if count > 0 {
			parts = append(parts, fmt.Sprint(count, " ", labels[i]))
		}
	}
	if len(parts) == 0 {
		return string(noCluster)
	}
	return strings.Join(parts, ", ")
}

const (
	runPrefix   = "# run: "
	tableHeader = "# module\tclass\tmethod\tpassed\tfailed\tnot applicable\tnot run\tretried\n"
	rowFormat   = "%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\n"
)

// publish writes the results to a table. A method without a result counts as one case that was not run.
func publish(path string, catalog []method, results map[method]result, expected expectations) error {
	runs := map[string]bool{}
	var rows bytes.Buffer
	var sum counts
	for _, m := range catalog {
		n := counts{notRun: 1}
		if r, ok := results[m]; ok {
			if surprises := expected.surprises(r); len(surprises) > 0 {
				return fmt.Errorf("%s has an unexpected result, so fix it or update %s: %s", m, expectedFile, surprises[0])
			}
			n = expected.count(r)
			runs[fmt.Sprintf("%s%s, %s, %s\n", runPrefix, r.Time.Format(time.DateOnly), r.Build, r.Machine)] = true
		}
		sum.add(n)
		fmt.Fprintf(&rows, rowFormat, m.Module, m.Class, m.Name, n.passed, n.failed, n.notApplicable, n.notRun, n.retried)
	}
	fmt.Printf("%d methods (%s). Run make generate to update the page.\n", len(catalog), sum)
	header := strings.Join(slices.Sorted(maps.Keys(runs)), "") + tableHeader
	return os.WriteFile(path, append([]byte(header), rows.Bytes()...), 0o644)
}
