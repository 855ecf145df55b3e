package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// markedSection matches a generated section of a page. It captures the opening comment, the section's name, and the
// closing comment. The section of README.md has no name.
var markedSection = regexp.MustCompile(`(?s)(<!-- make bench: begin ?([a-z-]*) -->\n).*?(<!-- make bench: end -->)`)

// writePages updates the pages below the repository's root from the result files in the directory results.
func writePages(root, results string) error {
	files, err := renderPages(root, results)
	if err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// renderPages returns the text of each page by its path relative to root.
func renderPages(root, results string) (map[string]string, error) {
	runs, err := readResults(results)
	if err != nil {
		return nil, err
	}
	p := &pages{runs: runs}
	texts := map[string]string{
		"machines": p.machines(), "nexmark": p.nexmarkTable(), "growth": p.growthTable(),
		"many-clients": p.clientsTable(),
	}
	for _, section := range sections {
		texts[section.name] = formatResults(outcomes(section.rows, runs), section.rival)
	}
	files := map[string]string{}
	for name, texts := range map[string]map[string]string{
		"README.md": {"": p.summary()}, "docs/performance.md": texts,
	} {
		page, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		if files[name], err = fillSections(string(page), texts); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return files, nil
}

// fillSections replaces the content of each marked section by the text with its name. It returns an error unless the
// sections and the texts have the same names, so that no result can be left off the page.
func fillSections(page string, texts map[string]string) (string, error) {
	var errs []error
	filled := map[string]bool{}
	page = markedSection.ReplaceAllStringFunc(page, func(section string) string {
		match := markedSection.FindStringSubmatch(section)
		name := match[2]
		if texts[name] == "" {
			errs = append(errs, fmt.Errorf("there are no results for the section %q", name))
		}
		filled[name] = true
		return match[1] + "\n" + texts[name] + "\n" + match[3]
	})
	for name := range texts {
		if !filled[name] {
			errs = append(errs, fmt.Errorf("the section %q is missing: add the comments that match %s", name,
				markedSection))
		}
	}
	return page, errors.Join(errs...)
}

// pages formats the stored results.
type pages struct {
	// runs are ordered from the oldest to the newest.
	runs []*runResults
}

// newestRun returns the newest run with a metric that begins with prefix, or an empty run if there is none.
func (p *pages) newestRun(prefix string) *runResults {
	matches := func(m measurement) bool { return strings.HasPrefix(m.Metric, prefix) }
	for _, run := range slices.Backward(p.runs) {
		if slices.ContainsFunc(run.Measurements, matches) {
			return run
		}
	}
	return &runResults{}
}

// nexmarkTable returns the results of all queries in the newest complete run of Nexmark.
func (p *pages) nexmarkTable() string {
	run := p.newestRun("nexmark-mean")
	var b strings.Builder
	fmt.Fprintf(&b, "| Query | Title | Moldau | Flink %s | Result | Difference from Nexmark's definition |\n"+
		"|---|---|--:|--:|---|---|\n", run.Versions["flink"])
	for _, q := range slices.Concat(nexmark.Queries, []nexmarkQuery{{Name: "mean", Title: "**Geometric mean**"}}) {
		o := outcomes([]row{{metric: "nexmark-" + q.Name, unit: "1/s"}}, []*runResults{run})[0]
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", strings.TrimPrefix(q.Name, "mean"), q.Title,
			formatSpread(o.ours, o.ourRounds, false), formatSpread(o.theirs, o.theirRounds, false), o.difference(),
			q.Note)
	}
	return b.String()
}

// summary returns the section of README.md.
func (p *pages) summary() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| On the same two cores ([method and all results](docs/performance.md)) "+
		"| Moldau | %s | Difference |\n|---|--:|--:|---|\n", p.newestRun(groupProduction).Versions[kafka])
	for _, r := range summaryRows {
		o := outcomes([]row{rowOf(r.metric)}, p.runs)[0]
		fmt.Fprintf(&b, "| [%s](docs/performance.md#%s) | **%s** | %s | %s |\n", r.title, r.anchor,
			o.withUnit(o.ours.Median), o.withUnit(o.theirs.Median), o.difference())
	}
	return b.String()
}

// usedRuns returns the runs from which the pages take results, oldest first.
func (p *pages) usedRuns() []*runResults {
	isUsed := map[*runResults]bool{}
	for _, o := range outcomes(allRows(), p.runs) {
		isUsed[o.run] = true
	}
	for _, brokers := range p.growthSizes() {
		isUsed[p.newestRun(growthMetric(brokers, ""))] = true
	}
	return slices.DeleteFunc(slices.Clone(p.runs), func(run *runResults) bool { return !isUsed[run] })
}

// machines lists the different machines of the used runs.
func (p *pages) machines() (text string) {
	for _, run := range p.usedRuns() {
		m := run.Machine
		item := fmt.Sprintf("- %s, %d CPUs, %d GiB, %s\n", m.CPU, m.Processors, m.MemoryGiB, m.FileSystem)
		if !strings.Contains(text, item) {
			text += item
		}
	}
	return text
}
