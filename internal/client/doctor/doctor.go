// Package doctor checks a cluster for risks, and suggests a remedy for each. It serves 'moldau doctor' and the console.
//
// [Gather] reads the [Facts] from the cluster. [Examine] is a pure function from the facts to a [Report]. Each check
// states what it could not verify, for example because a node is down, runs Apache Kafka, or denies a request. Such a
// check is never reported as passed.
//
// The names of the checks, the severities and the JSON form of the report are a public interface. A healthy production
// cluster must cause no finding, so a check needs a threshold that normal operation does not reach.
//
// Apache Kafka has no equivalent.
package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// Severity is the urgency of a finding.
type Severity string

const (
	// Critical means that data or availability is lost now, or will be without another failure.
	Critical Severity = "critical"
	// Warning means that a single failure, a routine operation or the passing of time would cause harm.
	Warning Severity = "warning"
	// Info marks a finding that needs no action, or none on a development machine.
	Info Severity = "info"
)

// Severities returns the severities from the most to the least urgent.
func Severities() []Severity { return []Severity{Critical, Warning, Info} }

func (s Severity) rank() int { return slices.Index(Severities(), s) }

// Finding is one risk.
type Finding struct {
	// Check is the name of the check that has found the risk.
	Check    string   `json:"check"`
	Severity Severity `json:"severity"`
	// Summary states the fact, and Risk its consequence.
	Summary string `json:"summary"`
	Risk    string `json:"risk"`
	// Affected lists all affected topics, partitions, nodes or listeners, unless Summary names them.
	Affected []string `json:"affected"`
	// Hint tells the operator what to do, and Command is a shell command for the first step.
	Hint    string `json:"hint"`
	Command string `json:"command"`
}

// Status is the outcome of a check.
type Status string

const (
	// Passed means that the check has run completely and has found nothing.
	Passed Status = "passed"
	// Found means that the check has findings. It may also have left something unchecked.
	Found Status = "found"
	// Incomplete means that the check has no findings, but could not run for all or part of the cluster.
	Incomplete Status = "incomplete"
	// Skipped means that the caller has excluded the check.
	Skipped Status = "skipped"
)

// Check describes a check and its outcome.
type Check struct {
	Name        string `json:"name"`
	Description string `json:"description"`
	Status      Status `json:"status"`
	// Unchecked tells what the check could not verify, and why.
	Unchecked []string `json:"unchecked"`
}

// Report is the result of Examine.
type Report struct {
	ClusterID string `json:"clusterId"`
	// Local is true if no node accepts connections from other machines. Such a cluster is taken for a development
	// cluster, and its lack of redundancy has the severity Info.
	Local bool `json:"local"`
	// Findings is sorted by severity, and then in the order of Checks.
	Findings []Finding `json:"findings"`
	Checks   []Check   `json:"checks"`
}

// CountAtLeast returns the number of findings that have the given severity or a more urgent one.
func (r *Report) CountAtLeast(severity Severity) (n int) {
	for _, f := range r.Findings {
		if f.Severity.rank() <= severity.rank() {
			n++
		}
	}
	return n
}

// Incomplete returns the names of the checks that have left something unchecked.
func (r *Report) Incomplete() (names []string) {
	for _, c := range r.Checks {
		if len(c.Unchecked) > 0 {
			names = append(names, c.Name)
		}
	}
	return names
}

// RewriteCommands replaces each command that the report suggests with the result of rewrite. Callers use it to add the
// cluster's address.
func (r *Report) RewriteCommands(rewrite func(command string) string) {
	for i := range r.Findings {
		f := &r.Findings[i]
		f.Hint, f.Command = client.RewriteCommands(f.Hint, rewrite), rewrite(f.Command)
	}
}

const queriesCheck, skipsCheck = "queries", "skipped-records"

type check struct {
	name, description string
	run               func(*examination)
}

func allChecks() []check {
	return []check{
		{"health", "All nodes are up and all replicas are in sync", checkHealth},
		{"damaged-data", "The brokers know of no damaged records", checkDamage},
		{"replication", "Every partition has more than one replica", checkReplication},
		{"min-isr", "min.insync.replicas protects writes and allows restarts", checkMinISR},
		{"unclean-election", "No topic allows unclean leader elections", checkUncleanElection},
		{"quorum", "The controller quorum tolerates a failure", checkQuorum},
		{"racks", "Replicas and voters are spread over the racks", checkRacks},
		{"temporary-data", "The data directories are on durable storage", checkTemporaryData},
		{"disk-space", "No disk is nearly full or about to fill", checkDiskSpace},
		{"store", "The object store, if there is one, works and is intact", checkStore},
		{"backups", "Periodic backups, if they are enabled, are up to date", checkBackups},
		{"diskless", "Diskless topics, if there are any, work and keep their traffic within racks", checkDiskless},
		{"mirrors", "The mirrors, if there are any, keep up with their sources", checkMirrors},
		{"tables", "The Iceberg tables, if there are any, keep up with their topics", checkTables},
		{"delays", "The delay topics, if there are any, deliver on time and are backed up", checkDelays},
		{"connectors", "No connector has failed or has raised an alert", checkConnectors},
		{queriesCheck, "No SQL query fails, waits for another one, or is paused with work to do", checkQueries},
		{skipsCheck, "No records have been skipped unexpectedly in the last week", checkSkips},
		{"certificates", "No certificate is about to expire", checkCertificates},
		{"open-listeners", "Remote clients are authenticated and authorized", checkListeners},
		{"skew", "The brokers have similar numbers of replicas, leaders and bytes", checkSkew},
		{"versions", "All nodes run the same version", checkVersions},
		{"features", "The feature levels are finalized", checkFeatures},
		{"moves", "No partition move is stalled", checkMoves},
		{"decommissions", "No decommission is stalled", checkDecommissions},
	}
}

// CheckNames returns the names of all checks, in the order in which they run.
func CheckNames() (names []string) {
	for _, c := range allChecks() {
		names = append(names, c.name)
	}
	return names
}

// Examine runs all checks except the named ones.
func Examine(facts *Facts, skip []string) *Report {
	c := newCluster(facts)
	report := &Report{ClusterID: facts.ClusterID, Local: c.local, Findings: []Finding{}}
	for _, next := range allChecks() {
		result := Check{Name: next.name, Description: next.description, Status: Skipped, Unchecked: []string{}}
		if !slices.Contains(skip, next.name) {
			e := &examination{cluster: c, check: next.name}
			next.run(e)
			result.Status, result.Unchecked = e.outcome()
			report.Findings = append(report.Findings, e.findings...)
		}
		report.Checks = append(report.Checks, result)
	}
	sorts.SortStableFunc(report.Findings, func(a, b Finding) int {
		return cmp.Compare(a.Severity.rank(), b.Severity.rank())
	})
	return report
}

// examination is one run of one check.
type examination struct {
	*cluster
	check    string
	findings []Finding
	gaps     []gap
}

// gap lists the nodes or topics that a check has left out for the same reason. noun is empty if the reason concerns the
// whole cluster.
type gap struct {
	noun, reason string
	names        []string
}

func (e *examination) report(f Finding) {
	f.Check = e.check
	if f.Affected == nil {
		f.Affected = []string{}
	}
	e.findings = append(e.findings, f)
}

// omit records that the check could not verify the named node or topic.
func (e *examination) omit(noun, name, reason string) {
	i := slices.IndexFunc(e.gaps, func(g gap) bool { return g.noun == noun && g.reason == reason })
	if i < 0 {
		i = len(e.gaps)
		e.gaps = append(e.gaps, gap{noun: noun, reason: reason})
	}
	e.gaps[i].names = append(e.gaps[i].names, name)
}

func (e *examination) omitNode(id int32, reason string) { e.omit("node", fmt.Sprint(id), reason) }

// omitAll records a gap that concerns the whole cluster.
func (e *examination) omitAll(reason string) { e.omit("", "", reason) }

func (e *examination) outcome() (_ Status, unchecked []string) {
	unchecked = []string{}
	for _, g := range e.gaps {
		if g.noun == "" {
			unchecked = append(unchecked, g.reason)
		} else {
			unchecked = append(unchecked, named(g.noun, g.names)+": "+g.reason)
		}
	}
	switch {
	case len(e.findings) > 0:
		return Found, unchecked
	case len(unchecked) > 0:
		return Incomplete, unchecked
	default:
		return Passed, unchecked
	}
}
