package lag

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// maxEvidence limits the partitions and events that are listed as evidence.
const maxEvidence = 4

func (q *analysis) retentionFinding(ps []*Partition) Finding {
	sorts.SortStableFunc(ps, func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(b.lostOffsets(), a.lostOffsets()),
			cmp.Compare(a.Retention.Time-a.UnreadAge, b.Retention.Time-b.UnreadAge))
	})
	p := ps[0]
	f := Finding{Cause: Retention, Hint: "Increase the retention until the group has caught up."}
	switch left := p.Retention.Time - p.UnreadAge; {
	case p.lostOffsets() > 0:
		f.Summary = fmt.Sprintf("%s of %s were deleted before the group had committed them.",
			human.Count(p.lostOffsets(), "offset"), p)
		f.Evidence = []string{
			fmt.Sprintf("%s starts at offset %d; the group has committed %d", p, p.LogStartOffset, p.Committed),
		}
		f.Hint = "The records are lost. With auto.offset.reset=latest, members would also skip the remaining " +
			"records. Reset the group to the earliest offset, and increase the retention."
		f.Command = fmt.Sprintf("moldau groups reset %s -t %s:%d --to-earliest",
			human.ShellQuote(q.Name), p.Topic, p.Index)
		if q.Share {
			// Do not suggest an offset reset for a share group, because the group would then receive acknowledged
			// records again.
			f.Hint = "The records are lost, and the group continues with the remaining ones. Increase the retention."
			f.Command = ""
		}
	case p.expiresByTime():
		when := "at any moment"
		if left > 0 {
			when = "in " + formatDuration(left)
		}
		f.Summary = fmt.Sprintf("Retention may delete unread records of %s %s.", p, when)
		f.Evidence = []string{
			fmt.Sprintf("the first unread record, at offset %d, is %s old; retention.ms is %s",
				p.Unread, formatDuration(p.UnreadAge), formatDuration(p.Retention.Time)),
		}
		f.Command = fmt.Sprintf("moldau topics alter %s -c retention.ms=%d",
			p.Topic, 2*max(p.Retention.Time, p.UnreadAge).Milliseconds())
	default:
		f.Summary = fmt.Sprintf(
			"Retention is about to delete unread records of %s: they fill most of retention.bytes.", p)
		f.Evidence = []string{
			fmt.Sprintf("about %s are unread; retention.bytes is %s",
				human.Bytes(int64(p.unreadBytes())), human.Bytes(p.Retention.Bytes)),
		}
		f.Command = fmt.Sprintf("moldau topics alter %s -c retention.bytes=%d",
			p.Topic, 2*max(p.Retention.Bytes, p.Retention.SizeBytes))
	}
	if len(ps) > 1 {
		f.Evidence = append(f.Evidence, "also at risk: "+human.Count(len(ps)-1, "other partition"))
	}
	return f
}

func (*analysis) unavailableFinding(ps []*Partition) Finding {
	f := Finding{
		Cause: Unavailable, Summary: fmt.Sprintf("The lag in %s is unknown.", formatPartitions(ps)),
		Evidence: partitionEvidence(ps, func(p *Partition) string { return p.Problem }),
		Hint:     "Restart the brokers that host the replicas.", Command: "moldau cluster status",
	}
	if !slices.ContainsFunc(ps, func(p *Partition) bool { return !p.IsUnreadUnknown }) {
		f.Hint, f.Command = "Check that the group's consumers are running. They skip the aborted batches.", ""
	}
	return f
}

// HiddenTopicsReason tells why the totals of a group with hidden topics are unknown.
const HiddenTopicsReason = "you may not describe all topics of the group"

func hiddenTopicsFinding() Finding {
	return Finding{
		Cause: Unavailable, Summary: "The lag is unknown, because " + HiddenTopicsReason + ".",
		Evidence: []string{"the coordinator has omitted at least one topic"},
		Hint:     "Ask an administrator for Read on all topics of the group.",
	}
}

// notReadyFinding returns the finding for a streams group that gets no tasks because the topics do not match its
// topology.
func (q *analysis) notReadyFinding() Finding {
	f := Finding{
		Cause: NotReady, Summary: "No member gets tasks: the topics do not fit the topology.",
		Evidence: append([]string{"the group is NotReady"}, eventEvidence(q.Events)...),
		Hint: "The application's log names the topic. Source topics must exist, joined topics need the same " +
			"number of partitions, and the application needs permission to create its internal topics.",
	}
	if len(q.Missing) > 0 {
		f.Summary = "No member gets tasks: the topology needs " + printable(strings.Join(q.Missing, ", ")) +
			", which the cluster does not have."
	}
	return f
}

func (q *analysis) poisonRecordFinding(ps []*Partition) Finding {
	p, member := ps[0], formatClient(q.readersStartedAtCommit(ps[0])[0].Client)
	f := Finding{
		Cause:   PoisonRecord,
		Summary: fmt.Sprintf("Record %d of %s, or one soon after it, stops %s each time.", p.Unread, p, member),
		Evidence: append(partitionEvidence(ps, func(p *Partition) string {
			return fmt.Sprintf("reading began %d times at offset %d; %s",
				countStarts(q.readersStartedAtCommit(p)), p.position(), q.commitEvidence(p))
		}), eventEvidence(q.departures)...),
		Hint: "Check the record and the member's log, and fix the consumer. " +
			"Alternatively, stop the members and skip the record.",
		Command: fmt.Sprintf("moldau groups reset %s -t %s:%d --to-offset %d",
			human.ShellQuote(q.Name), p.Topic, p.Index, p.Unread+1),
	}
	// A crashing consumer stalls all its partitions, so if several are stuck, it is unknown which one holds the poison
	// record. Do not suggest skipping a record in that case, because it could be a valid one.
	if len(ps) > 1 {
		var suspects []string
		for _, p := range ps[:min(len(ps), maxEvidence)] {
			suspects = append(suspects, fmt.Sprintf("%d of %s", p.Unread, p))
		}
		if len(ps) > maxEvidence {
			suspects = append(suspects, "the next of "+human.Count(len(ps)-maxEvidence, "other partition"))
		}
		f.Summary = fmt.Sprintf("One record stops %s each time: %s, or one soon after it.",
			member, strings.Join(suspects, ", or "))
		f.Hint = "The member's log shows which record it is. " +
			"Fix the consumer, or stop the members and skip that record with 'moldau groups reset'."
		f.Command = ""
	}
	return f
}

func (q *analysis) rebalancesFinding(ps []*Partition) Finding {
	f := Finding{
		Cause: Rebalances, Command: "moldau groups members " + human.ShellQuote(q.Name),
		Summary:  fmt.Sprintf("A rebalance has been waiting for a member for %s.", formatDuration(q.InState)),
		Evidence: append(eventEvidence(q.Events), q.lagEvidence(ps)),
		Hint:     "A member takes too long between two polls: lower max.poll.records, or raise max.poll.interval.ms.",
	}
	// Prefer to report departing members as the cause of the rebalances. Join events are less informative, because
	// members usually rejoin only after another member has left.
	triggers := filter(q.departures, func(e observed.Event) bool { return e.Ago < recentWindow })
	if len(triggers) < 2 {
		triggers = filter(q.Events, func(e observed.Event) bool { return e.Kind != observed.Rebalance })
	}
	if len(q.rebalances) < manyRebalances || len(triggers) == 0 {
		return f
	}
	counts, most := map[observed.Event]int{}, observed.Event{}
	for _, e := range triggers {
		e.Ago = 0
		counts[e]++
		if counts[e] >= counts[most] {
			most = e
		}
	}
	f.Summary = fmt.Sprintf("The group rebalances repeatedly, %d times in %s: %s, %s.",
		len(q.rebalances), formatDuration(q.rebalances[0].Ago), DescribeEvent(most), human.Count(counts[most], "time"))
	switch {
	case isPollTimeout(most):
	case most.Kind == observed.SessionExpired:
		f.Hint = "The member is being killed, paused or disconnected. " +
			"Check its host, or raise session.timeout.ms (a group setting, except in classic groups)."
	case most.Kind.IsDeparture():
		f.Hint = "Check the member's log for the reason; max.poll.interval.ms may be too short. " +
			"With group.instance.id, a restart causes no rebalance."
	default:
		f.Hint = "Make all members subscribe once to the same topics, and keep their consumers open."
	}
	return f
}

func (q *analysis) noConsumerFinding(ps []*Partition) Finding {
	f := Finding{
		Cause:    NoConsumer,
		Evidence: append([]string{q.lagEvidence(ps)}, partitionEvidence(ps, q.commitEvidence)...),
	}
	if len(q.Members) > 0 {
		f.Summary = fmt.Sprintf("No member reads %s: the members are assigned other partitions.", formatPartitions(ps))
		f.Hint = "Subscribe to the topic again. If the group is done with it, remove its offsets."
		f.Command = fmt.Sprintf("moldau groups delete-offsets %s -t %s", human.ShellQuote(q.Name), ps[0].Topic)
		return f
	}
	f.Summary = "No consumer is reading: the group has no members."
	if n := len(q.departures); n > 0 {
		last := q.departures[n-1]
		f.Summary = fmt.Sprintf("The group has had no members for %s. The last one, %s, %s.",
			formatDuration(last.Ago), formatClient(last.Client), last.Kind)
		f.Evidence = append(f.Evidence, eventEvidence(q.departures[n-1:])...)
	}
	if m := QueryGroup.FindStringSubmatch(q.Name); m != nil {
		f.Hint = fmt.Sprintf("The group belongs to the SQL query %s. If the query is paused, resume it. "+
			"If it fails, remove the cause that its error names.", printable(m[2]))
		f.Command = "moldau sql -e 'SHOW QUERIES'"
		return f
	}
	// Do not suggest deleting the group. Its consumers have usually just failed, and they would lose their offsets.
	f.Hint = "Start the group's consumers. They continue at the offsets that this command shows."
	f.Command = "moldau groups describe " + human.ShellQuote(q.Name)
	return f
}

func (q *analysis) openTransactionFinding(ps []*Partition) Finding {
	p, kind := ps[0], "transaction"
	hint := "Make the producer commit or abort, or terminate the transaction. " +
		"Otherwise it is aborted after transaction.timeout.ms."
	if p.TwoPhaseCommit {
		kind = "two-phase transaction"
		hint = "The transaction never times out. Commit or abort it, as its application has decided."
	}
	f := Finding{
		Cause: OpenTransaction,
		Summary: fmt.Sprintf("An open %s of producer %s has been holding readers of %s back for %s.", kind,
			printable(cmp.Or(p.TransactionalID, strconv.FormatInt(p.Producer, 10))), p,
			formatDuration(cmp.Or(p.UnstableAge, p.waitTime()))),
		Evidence: partitionEvidence(ps, func(p *Partition) string {
			return fmt.Sprintf("the last stable offset is %d, the high watermark %d; %s reads with read_committed",
				p.LastStableOffset, p.HighWatermark, q.consumerName(p))
		}),
		Hint:    hint,
		Command: "moldau transactions list",
	}
	if p.TransactionalID != "" {
		f.Command = "moldau transactions describe " + human.ShellQuote(p.TransactionalID)
	}
	return f
}

func (q *analysis) quotaFinding(ps []*Partition) Finding {
	return Finding{
		Cause:   Quota,
		Summary: fmt.Sprintf("A quota slows %s down.", q.consumerName(ps[0])),
		Evidence: append(partitionEvidence(ps, func(p *Partition) string {
			r := q.reader(p)
			return fmt.Sprintf("%s was throttled for %s, %s ago",
				q.consumerName(p), formatDuration(r.Throttle), formatDuration(r.ThrottledAgo))
		}), q.lagEvidence(ps)),
		Hint:    "Raise consumer_byte_rate or request_percentage for its user or client ID.",
		Command: "moldau quotas list",
	}
}

func (q *analysis) busyMemberFinding(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: BusyMember,
		Summary: fmt.Sprintf("%s has been busy with the records from offset %d of %s for %s.",
			q.consumerName(p), p.Unread, p, formatDuration(min(q.sinceCommit(p), q.assignmentAge, p.waitTime()))),
		Evidence: append(partitionEvidence(ps, q.fetchEvidence),
			"the client is still a member, so it still sends heartbeats", q.lagEvidence(ps)),
		Hint: "Take a thread dump to see what the member is waiting for, and check whether it has paused the " +
			"partition. If it is only slow, lower max.poll.records.",
	}
	if q.reader(p) == nil {
		f.Summary = fmt.Sprintf("%s is assigned %s but does not fetch from it.", q.consumerName(p), p)
		f.Hint += " Also check that it has permission to read the topic and can reach the leader."
	}
	return f
}

func (q *analysis) noCommitsFinding(ps []*Partition) Finding {
	since := "has never committed"
	if d := q.sinceCommit(ps[0]); d != forever {
		since = "has committed nothing new for " + formatDuration(d)
	}
	return Finding{
		Cause:    NoCommits,
		Summary:  fmt.Sprintf("%s reads %s, but %s.", q.consumerName(ps[0]), ps[0], since),
		Evidence: partitionEvidence(ps, q.fetchEvidence),
		Hint: "Commit after processing, or set enable.auto.commit=true: otherwise a restart loses the position. " +
			"If the application does commit, its client has prefetched records while processing is stalled.",
	}
}

func (q *analysis) skewFinding(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: Skew,
		Summary: fmt.Sprintf("Partition %d gets %.0f %% of the records of %s",
			p.Index, 100*q.trafficShare(p), p.Topic),
		Evidence: append(partitionEvidence(ps, q.rateEvidence), fmt.Sprintf("all %d partitions together get %s",
			q.topics[p.Topic].partitions, formatRate(q.topics[p.Topic].produceRate))),
		Hint: "More members do not help, because a partition has only one consumer. " +
			"Use a more selective key or another partitioner to spread the records.",
	}
	for _, key := range sorts.SortedKeys(p.Keys) {
		if n := p.Keys[key]; 2*n > p.Sampled {
			f.Summary += fmt.Sprintf("; key %.60q alone %.0f %%",
				key, 100*q.trafficShare(p)*float64(n)/float64(p.Sampled))
			f.Evidence = append(f.Evidence, fmt.Sprintf("%d of %d recent records of %s have that key", n, p.Sampled, p))
		}
	}
	f.Summary += "."
	return f
}

func (q *analysis) tooFewMembersFinding(ps []*Partition) Finding {
	in, out := q.totalRates(q.Partitions)
	if in < 0.95*out {
		// The group consumes fast enough overall, so the lag is limited to some partitions. Estimate the required
		// number of consumers from the produce and consume rates of those partitions only.
		in, out = q.totalRates(ps)
	}
	members, partitions := max(1, len(q.Members)), q.topics[ps[0].Topic].partitions
	needed := max(members+1, int(math.Ceil(float64(members)*in/out)))
	f := Finding{
		Cause: TooFewMembers,
		Summary: fmt.Sprintf("The group has too few members: %s come in, and with %s it reads %s.",
			formatRate(in), human.Count(members, "member"), formatRate(out)),
		Evidence: append(partitionEvidence(ps, q.rateEvidence), q.lagEvidence(ps)),
		Hint: fmt.Sprintf("Run at least %d members; %d partitions allow %d more than now.",
			needed, partitions, partitions-members),
	}
	if needed > partitions {
		f.Hint = fmt.Sprintf("The group needs %d members, but the topic has %s. Make processing faster, or add "+
			"partitions and members. Adding partitions changes the partition of existing keys.",
			needed, human.Count(partitions, "partition"))
		f.Command = fmt.Sprintf("moldau topics add-partitions %s --to %d", ps[0].Topic, needed)
	}
	return f
}

func (q *analysis) catchingUpFinding(ps []*Partition) Finding {
	// The estimate is for the whole group, so include the partitions whose lag is already within the tolerance.
	ps = slices.Concat(ps, filter(q.Partitions, func(p *Partition) bool {
		return p.Lag() > 0 && p.waitTime() <= q.tolerance && q.commitRate(p) > p.produceRate()
	}))
	in, out := q.totalRates(ps)
	seconds := min(float64(totalLag(ps))/(out-in), forever.Seconds()/2)
	return Finding{
		Cause: CatchingUp,
		Summary: fmt.Sprintf("The group is catching up, and will be done in about %s.",
			formatDuration(time.Duration(seconds*float64(time.Second)))),
		Evidence: append(partitionEvidence(ps, q.rateEvidence), q.lagEvidence(ps)),
		Hint:     "Wait, or add members while there are more partitions than members.",
	}
}

func (q *analysis) unknownFinding(ps []*Partition) Finding {
	return Finding{
		Cause: Unknown,
		Summary: fmt.Sprintf(
			"The group is behind in %s, but the brokers have not yet seen enough to determine the cause.",
			formatPartitions(ps)),
		Evidence: append(partitionEvidence(ps, q.fetchEvidence), q.lagEvidence(ps)),
		Hint:     "Try again in a minute. A rebalance or a leader change restarts the observation.",
	}
}

func (q *analysis) consumerName(p *Partition) string {
	if p.Owner != nil {
		return formatClient(*p.Owner)
	}
	return formatClient(q.reader(p).Client)
}

func (q *analysis) commitEvidence(p *Partition) string {
	if q.Share {
		return deliveryEvidence(p)
	}
	if d := q.sinceCommit(p); d != forever {
		return fmt.Sprintf("offset %d was committed %s ago", p.Committed, formatDuration(d))
	}
	return "nothing is committed"
}

func (q *analysis) fetchEvidence(p *Partition) string {
	switch r := q.reader(p); {
	case q.Share:
		return deliveryEvidence(p)
	case r != nil:
		return fmt.Sprintf("%s last fetched at offset %d of %d, %s ago; %s",
			q.consumerName(p), r.Last.Offset, p.HighWatermark, formatDuration(r.Last.Ago), q.commitEvidence(p))
	case p.HasUntrackedReaders:
		return "the partition has more readers than the broker tracks; " + q.commitEvidence(p)
	default:
		return "no fetch was seen; " + q.commitEvidence(p)
	}
}

func (q *analysis) rateEvidence(p *Partition) string {
	return fmt.Sprintf("%s are produced, %s are committed, and the lag is %d",
		formatRate(p.produceRate()), formatRate(q.commitRate(p)), p.Lag())
}

// lagEvidence states the lag of ps. If other partitions lag too, it also states the lag of the whole group, which
// users see next to the finding.
func (q *analysis) lagEvidence(ps []*Partition) string {
	waiting := human.Count(totalLag(ps), "offset")
	if all := totalLag(q.Partitions); all > totalLag(ps) {
		waiting = fmt.Sprintf("%d of the group's %s,", totalLag(ps), human.Count(all, "offset"))
	}
	return fmt.Sprintf("waiting: %s in %s, the oldest for %s",
		waiting, human.Count(len(ps), "partition"), formatDuration(longestWait(ps)))
}

func partitionEvidence(ps []*Partition, line func(*Partition) string) (lines []string) {
	for _, p := range ps[:min(len(ps), maxEvidence)] {
		lines = append(lines, p.String()+": "+line(p))
	}
	return lines
}

func eventEvidence(events []observed.Event) (lines []string) {
	for _, e := range events[max(0, len(events)-maxEvidence):] {
		lines = append(lines, formatDuration(e.Ago)+" ago "+DescribeEvent(e))
	}
	return lines
}

func formatPartitions(ps []*Partition) string {
	if len(ps) == 1 {
		return ps[0].String()
	}
	return ps[0].String() + " and " + human.Count(len(ps)-1, "other partition")
}

// DescribeEvent returns a description of an event without its time.
func DescribeEvent(e observed.Event) string {
	text := formatClient(e.Client) + " " + string(e.Kind)
	if e.Kind == observed.Rebalance {
		text = "the group " + string(e.Kind)
	}
	if e.Reason != "" {
		text += " (" + printable(strings.TrimSuffix(e.Reason, ".")) + ")"
	}
	return text
}

// formatClient returns a client's ID and host for use in a sentence.
func formatClient(c observed.Client) string {
	return printable(cmp.Or(c.ID, "a client")) + " at " + strings.TrimPrefix(c.Host, "/")
}

// printable quotes s if it contains control characters, so that client-supplied text cannot control a terminal.
func printable(s string) string {
	if strings.ContainsFunc(s, unicode.IsControl) {
		return strconv.Quote(s)
	}
	return s
}

func formatDuration(d time.Duration) string {
	if d < time.Second {
		return human.Duration(d.Round(time.Millisecond))
	}
	return human.Duration(d.Round(time.Second))
}

func formatRate(offsets float64) string {
	if offsets < 10 {
		return fmt.Sprintf("%.2g offsets/s", offsets)
	}
	return fmt.Sprintf("%.0f offsets/s", offsets)
}
