//go:build e2e

package platform

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/client/doctor"
)

// watchDoctor requires that "moldau doctor" has no warning, except about the records that a restore has lost. It skips
// the checks that are about the test's machine and its lack of automatic backups.
func watchDoctor(p *platform) {
	p.addStatus("doctor", func(ctx context.Context) error {
		skipped := "temporary-data,disk-space,skew,backups"
		if p.operator.hasRestored {
			skipped += ",connectors,tables" // They report the loss. Their own statuses cover all other problems.
		}
		line := fmt.Sprintf("doctor -o json --fail-on critical --skip %s %s", skipped, p.cluster.serviceFlags())
		output, err := p.cluster.tryCommand(ctx, line, "")
		if err != nil {
			return err
		}
		var report doctor.Report
		problems := []error{json.Unmarshal(output, &report)}
		for _, f := range report.Findings {
			isPermitted := f.Check == "skipped-records" &&
				!slices.ContainsFunc(f.Affected, func(item string) bool { return !p.namesLossOfRestore(item) })
			if f.Severity != doctor.Info && !isPermitted {
				problems = append(problems, fmt.Errorf("%s: %s: %q", f.Check, f.Summary, f.Affected))
			}
		}
		return errors.Join(problems...)
	})
}

// namesLossOfRestore reports whether an item of a finding names only reasons or an alert that a restore causes. The
// item has the form "NAME: 3 REASON, 1 REASON (last at TIME)" or "NAME, task 0: ALERT at TIME: MESSAGE".
func (p *platform) namesLossOfRestore(item string) bool {
	_, details, _ := strings.Cut(item, ": ")
	counts, _, hasCounts := strings.Cut(details, " (last at ")
	if !hasCounts {
		alert, _, _ := strings.Cut(details, " ")
		return p.isAboutRestore(alert)
	}
	for count := range strings.SplitSeq(counts, ", ") {
		// The reason lost counts the records that a query or an application had processed before a topic lost them.
		if _, reason, _ := strings.Cut(count, " "); reason != "lost" && !p.isAboutRestore(reason) {
			return false
		}
	}
	return p.operator.hasRestored
}
