package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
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

// row is the published result of a method.
type row struct {
	method
	counts
	run string // run describes the day, the build and the machine. It is empty if the method has not run.
}

// The table starts with one numbered line for each run. The last column of a row has that number, or 0.
const (
	runPrefix   = "# run "
	tableHeader = "# module\tclass\tmethod\tpassed\tfailed\tnot applicable\tnot run\tretried\trun\n"
	rowFormat   = "%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\n"
)

// publish replaces the rows of the methods that have a result. A method that has never run counts as one case.
func publish(path string, catalog []method, results map[method]result, expected expectations) error {
	published, err := readTable(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var rows []row
	for _, m := range catalog {
		next := row{method: m, counts: counts{notRun: 1}}
		if r, ok := results[m]; ok {
			if surprises := expected.surprises(r); len(surprises) > 0 {
				return fmt.Errorf("fix %s or update %s first: %s", m, expectedFile, surprises[0])
			}
			next = row{m, expected.count(r), fmt.Sprintf("%s, %s, %s", r.Time.Format(time.DateOnly), r.Build, r.Machine)}
		} else if i := slices.IndexFunc(published, func(r row) bool { return r.method == m }); i >= 0 {
			next = published[i]
		}
		rows = append(rows, next)
	}
	fmt.Printf("%d methods (%s). Run make generate to update the page.\n", len(rows), sum(rows))
	return writeTable(path, rows)
}

func writeTable(path string, rows []row) error {
	var text bytes.Buffer
	runs := runsOf(rows)
	for i, run := range runs {
		fmt.Fprintf(&text, "%s%d: %s\n", runPrefix, i+1, run)
	}
	text.WriteString(tableHeader)
	for _, r := range rows {
		fmt.Fprintf(&text, rowFormat, r.Module, r.Class, r.Name,
			r.passed, r.failed, r.notApplicable, r.notRun, r.retried, slices.Index(runs, r.run)+1)
	}
	return os.WriteFile(path, text.Bytes(), 0o644)
}

func readTable(path string) ([]row, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	runs := []string{""}
	var rows []row
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, runPrefix) {
			_, run, _ := strings.Cut(strings.TrimSpace(line), ": ")
			runs = append(runs, run)
		} else if line != tableHeader {
			var r row
			var run uint
			_, err := fmt.Sscanf(line, rowFormat, &r.Module, &r.Class, &r.Name,
				&r.passed, &r.failed, &r.notApplicable, &r.notRun, &r.retried, &run)
			if err != nil || run >= uint(len(runs)) {
				return nil, fmt.Errorf("%s has an invalid line: %q", path, line)
			}
			r.run = runs[run]
			rows = append(rows, r)
		}
	}
	return rows, nil
}

// runsOf returns the distinct runs of the rows, oldest day first.
func runsOf(rows []row) []string {
	runs := map[string]bool{}
	for _, r := range rows {
		runs[r.run] = true
	}
	delete(runs, "")
	return slices.Sorted(maps.Keys(runs))
}

func sum(rows []row) counts {
	var total counts
	for _, r := range rows {
		total.add(r.counts)
	}
	return total
}
