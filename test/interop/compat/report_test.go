//go:build e2e

package compat

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/human"
)

// writeReport writes the results as a Markdown page of the documentation.
func writeReport(file string, results []result, covered coverage) error {
	var b strings.Builder
	b.WriteString("# Responses compared with Apache Kafka\n\n")
	b.WriteString("`make compat` generates this page by running `test/interop/compat`. The test sends the same " +
		"requests to Moldau and to\n" + "Apache Kafka 4.4.0 and compares every field of the responses. It then stops " +
		"both brokers cleanly and compares the files\n" + "in their data directories byte by byte.\n\n")
	b.WriteString("| scenario | requests | result |\n|---|---|---|\n")
	requests, same := 0, 0
	for _, r := range results {
		requests += r.requests
		outcome := "same"
		switch {
		case r.skipped:
			outcome = "not compared: Moldau does not advertise the API"
		case len(r.deviations) > 0:
			var reasons []string
			for _, d := range r.deviations {
				reasons = append(reasons, d.reason)
			}
			slices.Sort(reasons) // Sort the reasons so that the page is the same in every run.
			outcome = fmt.Sprintf("%d differ intentionally: ", len(r.deviatingSteps)) + strings.Join(reasons, "; ")
		default:
			same++
		}
		fmt.Fprintf(&b, "| %s | %d | %s |\n", r.name, r.requests, outcome)
	}
	fmt.Fprintf(&b, "\nThe test sent %d requests in %d scenarios. In %d scenarios, every field is identical.\n",
		requests, len(results), same)
	b.WriteString("\n## Coverage\n\n" + "Every API version that Moldau advertises is tested with requests that " +
		"succeed on Apache Kafka and with requests that\n" +
		"fail there. A request fails if the response has an error code or the broker closes the connection.\n\n")
	b.WriteString(covered.table())
	b.WriteString("\n## Masked values\n\nThe following values cannot be equal on both brokers, so the test " +
		"normalizes them before the comparison.\n\n")
	for _, m := range masks {
		item := human.Wrap(fmt.Sprintf("**%s.** %s", m.what, m.why), 120, "  ")
		b.WriteString("-" + item[1:] + "\n")
	}
	return os.WriteFile(file, []byte(b.String()), 0o644)
}
