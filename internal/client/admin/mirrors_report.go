package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// MirrorReport describes topics at the moment at which their mirroring stopped, or would stop now.
type MirrorReport struct {
	Mirror string              `json:"mirror"`
	Topics []mirrortag.Outcome `json:"topics"`
	// Problems lists what the mirror could not copy. Only FailoverMirror and ReportMirror set it.
	Problems []mirrortag.Problem `json:"problems,omitempty"`
	// Unselected names what stays in the source. Only FailoverMirror and PromoteMirror set it, and only if it is known.
	Unselected *mirrortag.Unselected `json:"unselected,omitempty"`
	// AlreadyStopped names the topics that were writable before the call of FailoverMirror or PromoteMirror.
	AlreadyStopped []string `json:"alreadyStopped,omitempty"`
	// Readiness is set only by a dry run of PromoteMirror.
	Readiness *mirrortag.Readiness `json:"readiness,omitempty"`
	// Late is set only by PromoteMirror.
	Late []LateRecords `json:"late,omitempty"`
}

// ReportMirror returns the stored report of each stopped topic, and for other topics that of a failover now.
func (cl *Client) ReportMirror(ctx context.Context, sel mirrortag.Selection) (_ *MirrorReport, err error) {
	defer convertError(&err)
	report, err := cl.reportOutcomes(ctx, sel)
	if err != nil {
		return nil, err
	}
	m, err := cl.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: sel})
	if err != nil {
		return nil, err
	}
	report.Problems = selectedProblems(m, sel.Topics)
	return report, nil
}

// reportOutcomes returns a report that has only Mirror and Topics.
func (cl *Client) reportOutcomes(ctx context.Context, sel mirrortag.Selection) (*MirrorReport, error) {
	outcomes, err := callMirror(ctx, cl, mirrortag.Report, sel)
	if err != nil {
		return nil, err
	}
	return &MirrorReport{Mirror: sel.Mirror, Topics: nonNil(outcomes)}, nil
}

// selectedProblems returns a mirror's problems without those of other topics. If topics is empty, it returns all.
func selectedProblems(m *mirrortag.Mirror, topics []string) []mirrortag.Problem {
	return slices.DeleteFunc(slices.Clone(m.Sync.Problems), func(p mirrortag.Problem) bool {
		return len(topics) > 0 && p.Topic != "" && !slices.Contains(topics, p.Topic)
	})
}

// NumPartitions returns the number of partitions in the report.
func (r *MirrorReport) NumPartitions() (n int) {
	for _, o := range r.Topics {
		n += len(o.Partitions)
	}
	return n
}

// Findings returns sentences about everything that may be missing. Their number and length do not grow with the number
// of partitions.
func (r *MirrorReport) Findings(now time.Time) []string {
	findings := slices.Concat(r.recordFindings(now), r.DeletionFindings(), r.offsetFindings(now),
		r.TransactionFindings())
	for _, p := range FirstMirrorProblems(r.Problems) {
		findings = append(findings, "Not copied: "+strings.TrimSuffix(p.Message, ".")+".")
	}
	return append(findings, r.UnselectedFindings()...)
}

// UnselectedFindings returns the sentences of Findings about the topics and groups that the mirror does not select.
func (r *MirrorReport) UnselectedFindings() []string {
	if r.Unselected == nil {
		return nil
	}
	findings := appendFinding(nil, "These topics are not selected, and stay in the source: %s.", r.Unselected.Topics)
	return appendFinding(findings, "These groups are not selected, and stay in the source: %s.", r.Unselected.Groups)
}

// unselectedNames returns the names in u, which may be nil, with their kinds.
func unselectedNames(u *mirrortag.Unselected) (names []string) {
	if u == nil {
		return nil
	}
	for _, topic := range u.Topics {
		names = append(names, "topic "+topic)
	}
	for _, group := range u.Groups {
		names = append(names, "group "+group)
	}
	return names
}

func (r *MirrorReport) recordFindings(now time.Time) (findings []string) {
	if len(r.Topics) == 0 {
		return []string{"The mirror has copied no topic that you may describe."}
	}
	var missing int64
	var completeAt []int64
	var behind, undated, unlisted, halted []string
	for _, o := range r.Topics {
		// A topic or a partition that the source has added later has no copy. Older brokers set only SyncedAtMs.
		listedAtMs := cmp.Or(o.ListedAtMs, o.SyncedAtMs)
		if listedAtMs == 0 {
			unlisted = append(unlisted, o.Topic)
		}
		for _, p := range o.Partitions {
			name := partitionName(o.Topic, p.Partition)
			if p.End != mirrortag.Unknown && p.SourceEnd > p.End {
				missing += p.SourceEnd - p.End
				behind = append(behind, fmt.Sprintf("%s from offset %d", name, p.End))
			}
			if p.CompleteAtMs > 0 {
				completeAt = append(completeAt, min(p.CompleteAtMs, cmp.Or(listedAtMs, p.CompleteAtMs)))
			} else {
				undated = append(undated, name)
			}
			if p.Halt != "" {
				halted = append(halted, fmt.Sprintf("%s (%s)", name, p.Halt))
			}
		}
	}
	findings = appendFinding(findings, "Known to be missing: "+human.Count(missing, "record")+", in %s.", behind)
	if missing == 0 {
		findings = append(findings, "It is unknown whether records are missing.")
	}
	if len(completeAt) > 0 {
		findings = append(findings, fmt.Sprintf("Records that the source received after %s may be missing.",
			timeAndAge(slices.Min(completeAt), now)))
	}
	findings = appendFinding(findings, "Records of any age may be missing in %s.", undated)
	findings = appendFinding(findings, "It is unknown whether the source has added topics, or partitions to %s.",
		unlisted)
	return appendFinding(findings, "Halted partitions, which differ from the source: %s.", halted)
}

// DeletionFindings returns the sentences of Findings about the records that the source has deleted too early, and about
// those that expire when the mirroring stops.
func (r *MirrorReport) DeletionFindings() []string {
	var skipped, expiring []string
	for _, o := range r.Topics {
		if o.ExceedsRetention {
			expiring = append(expiring, o.Topic)
		}
		for _, p := range o.Partitions {
			if p.Skipped > 0 {
				skipped = append(skipped, fmt.Sprintf("%d in %s", p.Skipped, partitionName(o.Topic, p.Partition)))
			}
		}
	}
	findings := appendFinding(nil, "The source deleted records before they were copied: %s.", skipped)
	return appendFinding(findings, "The retention deletes old records as soon as these topics are writable: %s.",
		expiring)
}

func (r *MirrorReport) offsetFindings(now time.Time) (findings []string) {
	var syncedAt []int64
	var undated []string
	for _, o := range r.Topics {
		if o.SyncedAtMs > 0 {
			syncedAt = append(syncedAt, o.SyncedAtMs)
		} else {
			undated = append(undated, o.Topic)
		}
	}
	if len(syncedAt) > 0 {
		findings = append(findings, fmt.Sprintf(
			"The group offsets are from %s. Records consumed since then are delivered again.",
			timeAndAge(slices.Min(syncedAt), now)))
	}
	findings = appendFinding(findings, "The age of the group offsets is unknown for %s.", undated)
	if slices.ContainsFunc(r.Topics, func(o mirrortag.Outcome) bool { return o.OffsetsAhead }) {
		findings = append(findings, "The group offsets are ahead of the records. "+
			"An application may have committed input whose output is missing.")
	}
	return findings
}

// TransactionFindings returns the sentences of Findings that are about transactions.
func (r *MirrorReport) TransactionFindings() (findings []string) {
	var aborted, partial, uncertain []string
	for _, o := range r.Topics {
		for _, t := range o.Aborted {
			part := fmt.Sprintf("producer %d in %s from offset %d",
				t.ProducerID, partitionName(o.Topic, t.Partition), t.FirstOffset)
			if len(t.CommittedIn) > 0 {
				partial = append(partial, fmt.Sprintf("%s (aborted, but committed in %s)", part, someOf(t.CommittedIn)))
			} else {
				aborted = append(aborted, part)
			}
		}
		for _, producer := range o.UncertainProducers {
			uncertain = append(uncertain, fmt.Sprintf("producer %d in %s", producer, o.Topic))
		}
	}
	findings = appendFinding(findings, "Open transactions are aborted: %s.", aborted)
	findings = appendFinding(findings, "Transactions have arrived in part: %s.", partial)
	return appendFinding(findings, "Transactions may have arrived in part: %s.", uncertain)
}

// appendFinding formats some of the items and appends the result, unless there are no items.
func appendFinding(findings []string, format string, items []string) []string {
	if len(items) == 0 {
		return findings
	}
	return append(findings, fmt.Sprintf(format, someOf(items)))
}

func timeAndAge(ms int64, now time.Time) string {
	age := time.Duration(max(now.UnixMilli()-ms, 0)) * time.Millisecond
	return fmt.Sprintf("%s (%s ago)", human.Timestamp(ms), human.Duration(age))
}

// FirstMirrorProblems shortens a long list for display. The last item of a shortened list counts the omitted ones.
func FirstMirrorProblems(problems []mirrortag.Problem) []mirrortag.Problem {
	const shown = 5
	if len(problems) <= shown+1 {
		return problems
	}
	rest := mirrortag.Problem{Message: fmt.Sprintf("%d more problems", len(problems)-shown)}
	return append(problems[:shown:shown], rest)
}
