package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// StopMirrorRequest selects the topics of a promotion or a failover.
type StopMirrorRequest struct {
	mirrortag.Selection
	// DryRun returns the report that the operation would have now, and leaves the mirror running.
	DryRun bool
	// IgnoreConsumers lets a promotion proceed while groups still consume the topics in the source.
	IgnoreConsumers bool
	// KeepRecords is as in mirrortag.StopArgs.
	KeepRecords bool
}

// failoverStatusTimeout limits how long the status of the mirror can delay a failover.
const failoverStatusTimeout = 3 * time.Second

// FailoverMirror makes topics writable without contacting the source, and reports what may be missing. It can be
// repeated. If ctx ends after the brokers have accepted the failover, they still complete it.
func (cl *Client) FailoverMirror(ctx context.Context, req StopMirrorRequest) (_ *MirrorReport, err error) {
	defer convertError(&err)
	// The problems of a mirror are not part of the stored report.
	statusCtx, cancel := context.WithTimeout(ctx, failoverStatusTimeout)
	before, statusErr := cl.DescribeMirror(statusCtx, mirrortag.DescribeArgs{Selection: req.Selection})
	cancel()
	report, err := cl.stopMirror(ctx, req)
	if err != nil {
		return nil, err
	}
	if statusErr != nil {
		cl.warnf("the report lacks the topics and groups that the mirror could not copy: %v", statusErr)
		return report, nil
	}
	report.AlreadyStopped = stoppedTopics(before)
	report.Problems = selectedProblems(before, req.Topics)
	if len(req.Topics) == 0 && !before.IsStopped {
		report.Unselected = before.Sync.Unselected
		if report.Unselected == nil {
			cl.warnf("it is unknown whether the source has other topics and groups, " +
				"because the coordinator of the mirror has not reached it")
		}
	}
	return report, nil
}

func stoppedTopics(m *mirrortag.Mirror) (names []string) {
	for _, t := range m.Topics {
		if t.State == mirrortag.Stopped {
			names = append(names, t.Name)
		}
	}
	return names
}

func (cl *Client) stopMirror(ctx context.Context, req StopMirrorRequest) (*MirrorReport, error) {
	if !req.DryRun {
		args := mirrortag.StopArgs{Selection: req.Selection, KeepRecords: req.KeepRecords}
		if _, err := callMirror(ctx, cl, mirrortag.Stop, args); err != nil {
			return nil, err
		}
		if err := cl.awaitMirrorState(ctx, req.Selection, mirrortag.Stopped); err != nil {
			return nil, withHint(err, "the brokers continue to make the topics writable; repeat the command to wait")
		}
	}
	report, err := cl.reportOutcomes(ctx, req.Selection)
	if err == nil && req.DryRun && req.KeepRecords {
		for i, o := range report.Topics {
			report.Topics[i].ExceedsRetention = o.ExceedsRetention && o.State.HasStopped()
		}
	}
	return report, err
}

// PromoteMirror waits until the source is idle and everything has been copied, and then makes the topics writable. If
// ctx ends during that wait, the mirror keeps running. PromoteMirror can be repeated.
//
// Nothing can stop the producers of the source, so PromoteMirror checks the source again afterwards. If it has new
// records or does not respond, PromoteMirror returns the report together with an error of kind ErrPartial. A dry run
// does not wait, and returns the obstacles in MirrorReport.Readiness.
func (cl *Client) PromoteMirror(ctx context.Context, req StopMirrorRequest) (_ *MirrorReport, err error) {
	defer convertError(&err)
	before, err := cl.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: req.Selection})
	if err != nil {
		return nil, err
	}
	var readiness mirrortag.Readiness
	if needsSync(before, req.Selection) {
		if readiness, err = cl.awaitReadiness(ctx, req); err != nil {
			return nil, err
		}
	}
	report, err := cl.stopMirror(ctx, req)
	if err != nil {
		return nil, err
	}
	report.AlreadyStopped = stoppedTopics(before)
	if len(req.Topics) == 0 {
		report.Unselected = readiness.Unselected
	}
	if req.DryRun {
		report.Readiness = &readiness
		return report, nil
	}
	return report, cl.checkPromotion(ctx, req.Selection, before, report)
}

// needsSync reports whether the mirror can still copy something for the selected topics.
func needsSync(m *mirrortag.Mirror, sel mirrortag.Selection) bool {
	return len(sel.Topics) == 0 && !m.IsStopped || len(m.Topics) < len(sel.Topics) ||
		slices.ContainsFunc(m.Topics, func(t mirrortag.Topic) bool { return !t.State.HasStopped() })
}

// awaitReadiness waits until a promotion would lose nothing. In a dry run, it returns the first result.
func (cl *Client) awaitReadiness(ctx context.Context, req StopMirrorRequest) (mirrortag.Readiness, error) {
	defer cl.progressDone()
	cl.progressf("checking that the source is idle")
	for {
		readiness, err := cl.checkReadiness(ctx, req.Selection)
		if req.IgnoreConsumers {
			readiness.Consumers = nil
		}
		obstacles := slices.Concat(readiness.Waiting, readiness.Consumers)
		switch {
		case err != nil || req.DryRun:
			return readiness, err
		case len(readiness.Blocked) > 0:
			return readiness, blockedError(readiness.Blocked)
		case len(obstacles) == 0:
			return readiness, nil
		}
		cl.progressf("waiting: %s", describeObstacles(obstacles))
		if err := pause.For(ctx, 2*pollInterval); err != nil {
			return readiness, err
		}
	}
}

// checkReadiness compares the logs, and then checks that the source is idle. That order keeps the time between the
// second check and the promotion short.
func (cl *Client) checkReadiness(ctx context.Context, sel mirrortag.Selection) (mirrortag.Readiness, error) {
	m, err := cl.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: sel})
	if err != nil {
		return mirrortag.Readiness{}, err
	}
	differences, compareErr := cl.compareCopies(ctx, m)
	r, err := callMirror(ctx, cl, mirrortag.Sync, sel)
	if err != nil || len(r.Blocked) > 0 {
		return r, err
	}
	if compareErr != nil {
		message := "the logs could not be compared with the source: " + compareErr.Error()
		r.Waiting = append(r.Waiting, mirrortag.Problem{Message: message})
	}
	for _, d := range differences {
		p := mirrortag.Problem{Topic: d.Topic, Message: unprovenReason(&d)}
		if d.Verdict.Result == verdict.Disproven && d.State == mirrortag.Mirroring {
			p.Hint = "'moldau mirrors resync " + sel.Mirror + "' repairs the copy"
			r.Blocked = append(r.Blocked, p)
		} else if !d.Verdict.IsProven() {
			r.Waiting = append(r.Waiting, p)
		}
	}
	return r, nil
}

// compareCopies compares the topics of a mirror that follow the source, or are about to.
func (cl *Client) compareCopies(ctx context.Context, m *mirrortag.Mirror) ([]mirrortag.Difference, error) {
	sel := mirrortag.Selection{Mirror: m.Spec.Name}
	for _, t := range m.Topics {
		if t.State == mirrortag.Mirroring || t.State == mirrortag.Truncating {
			sel.Topics = append(sel.Topics, t.Name)
		}
	}
	if len(sel.Topics) == 0 {
		return nil, nil
	}
	return callMirror(ctx, cl, mirrortag.Compare, mirrortag.CompareArgs{Selection: sel})
}

// unprovenReason tells why a topic is not proven to be a copy. Older brokers return no verdict.
func unprovenReason(d *mirrortag.Difference) string {
	return cmp.Or(d.Verdict.Reason, "the brokers are too old to compare "+d.Topic+" completely; upgrade them")
}

// describeObstacles prefers an obstacle with a hint, because the user must act to remove it.
func describeObstacles(obstacles []mirrortag.Problem) string {
	i := max(slices.IndexFunc(obstacles, func(p mirrortag.Problem) bool { return p.Hint != "" }), 0)
	text := obstacles[i].Message
	if hint := obstacles[i].Hint; hint != "" {
		text += "; " + hint
	}
	if len(obstacles) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(obstacles)-1)
	}
	return text
}

func blockedError(blocked []mirrortag.Problem) error {
	var failed failures
	for _, p := range FirstMirrorProblems(blocked) {
		err := errors.New(p.Message)
		if p.Hint != "" {
			err = withHint(err, "%s", p.Hint)
		}
		failed.add(err, "cannot promote")
	}
	return failed.fatalError()
}

// LateRecords are the offsets from Start up to End that a partition of the source received after a promotion.
type LateRecords struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Start     int64  `json:"start"`
	End       int64  `json:"end"`
}

// checkPromotion sets report.Late. A problem that concerns only topics that were stopped before is a warning, because
// the source may since have been shut down or reused.
func (cl *Client) checkPromotion(
	ctx context.Context, sel mirrortag.Selection, before *mirrortag.Mirror, report *MirrorReport,
) error {
	defer cl.progressDone()
	cl.progressf("the topics are writable; checking that the source has no new records")
	topics := mirrorTopicsByName(before)
	isNew := func(topic string) bool { return topics[topic].State != mirrortag.Stopped }
	var isFailure bool
	differences, err := callMirror(ctx, cl, mirrortag.Compare, mirrortag.CompareArgs{Selection: sel})
	report.Late = findLateRecords(report.Topics, differences)
	if err != nil {
		err = withHint(fmt.Errorf("the source could not be checked for new records: %w", err),
			"repeat the command to check again")
		isFailure = slices.ContainsFunc(report.Topics, func(o mirrortag.Outcome) bool { return isNew(o.Topic) })
	} else if len(report.Late) > 0 {
		err = lateRecordsError(report.Late)
		cl.warnOfLateDeliveries(ctx, report.Late)
		isFailure = slices.ContainsFunc(report.Late, func(l LateRecords) bool { return isNew(l.Topic) })
	}
	var failed failures
	if isFailure {
		failed.add(err, "the topics are writable, but the promotion may have lost records")
	} else if err != nil {
		cl.warnf("%v", err)
	}
	return failed.partialError()
}

// warnOfLateDeliveries names the topics whose late records can come from a delay topic that now runs in both clusters.
func (cl *Client) warnOfLateDeliveries(ctx context.Context, late []LateRecords) {
	topics, _ := cl.ListDelayTopics(ctx) // The late records are reported even if this fails.
	for _, t := range topics {
		if slices.ContainsFunc(late, func(l LateRecords) bool { return l.Topic == t.Topic || l.Topic == t.Target }) {
			cl.warnf("do not copy the new records of %s and %s, because both clusters deliver the waiting records; "+
				"a failback in the source saves the records of producers separately", t.Target, t.Topic)
		}
	}
}

func findLateRecords(outcomes []mirrortag.Outcome, differences []mirrortag.Difference) (late []LateRecords) {
	ends := map[kafka.TopicPartition]int64{}
	for _, o := range outcomes {
		for _, p := range o.Partitions {
			ends[kafka.TopicPartition{Topic: o.Topic, Partition: p.Partition}] = p.End
		}
	}
	for _, d := range differences {
		for _, p := range d.Partitions {
			end, ok := ends[kafka.TopicPartition{Topic: d.Topic, Partition: p.Partition}]
			// Common is beyond the end if the source already mirrors this cluster.
			if start := max(end, p.Common, p.SourceStart); ok && p.SourceEnd > start {
				late = append(late, LateRecords{d.Topic, p.Partition, start, p.SourceEnd})
			}
		}
	}
	return late
}

func lateRecordsError(late []LateRecords) error {
	var total int64
	var places []string
	for _, l := range late {
		total += l.End - l.Start
		places = append(places, fmt.Sprintf("%s from offset %d", partitionName(l.Topic, l.Partition), l.Start))
	}
	err := fmt.Errorf("the source has %s that the mirror did not copy: %s",
		human.Count(total, "record"), someOf(places))
	// The first command has no single quotes, because callers add this cluster's address to such commands.
	return withHint(err, "stop the producers of the source; then, for each partition, pipe a command like "+
		`"moldau consume %s -b SOURCE -p %d --from %d --to end --isolation read_committed -o json" `+
		"into 'moldau produce -i json'", late[0].Topic, late[0].Partition, late[0].Start)
}
