package lag

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// maxEvidence limits the partitions and events that are listed as evidence.
const maxEvidence = 4

func (q *analysis) retention(ps []*Partition) Finding {
	slices.SortStableFunc(ps, func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(b.lost(), a.lost()), cmp.Compare(a.Retention.Time-a.UnreadAge, b.Retention.Time-b.UnreadAge))
	})
	p, f := ps[0], Finding{Cause: Retention, Hint: "Increase the retention until the group has caught up."}
	switch left := p.Retention.Time - p.UnreadAge; {
	case p.lost() > 0:
		f.Sentence = fmt.Sprintf("%s of %s were deleted before the group had committed them.", human.Count(p.lost(), "record"), p)
		f.Evidence = []string{fmt.Sprintf("%s starts at offset %d; the group has committed %d", p, p.LogStartOffset, p.Committed)}
		f.Hint = "The records are lost. With auto.offset.reset=latest, members would also skip the remaining records. Reset the group to the earliest offset, and increase the retention."
		f.Command = fmt.Sprintf("moldau groups reset %s -t %s:%d --to-earliest", human.ShellQuote(q.Name), p.Topic, p.Index)
		if q.Share { // Do not suggest a reset, because a share group would process acknowledged records again.
			f.Hint, f.Command = "The records are lost, and the group continues with the remaining ones. Increase the retention.", ""
		}
	case p.expiresByTime():
		when := "at any moment"
		if left > 0 {
			when = "in " + formatDuration(left)
		}
		f.Sentence = fmt.Sprintf("Retention may delete unread records of %s %s.", p, when)
		f.Evidence = []string{fmt.Sprintf("the first unread record, at offset %d, is %s old; retention.ms is %s", p.Unread, formatDuration(p.UnreadAge), formatDuration(p.Retention.Time))}
		f.Command = fmt.Sprintf("moldau topics alter %s -c retention.ms=%d", p.Topic, 2*max(p.Retention.Time, p.UnreadAge).Milliseconds())
	default:
		f.Sentence = fmt.Sprintf("Retention is about to delete unread records of %s: they fill most of retention.bytes.", p)
		f.Evidence = []string{fmt.Sprintf("about %s are unread; retention.bytes is %s", human.Bytes(int64(p.unreadBytes())), human.Bytes(p.Retention.Bytes))}
		f.Command = fmt.Sprintf("moldau topics alter %s -c retention.bytes=%d", p.Topic, 2*max(p.Retention.Bytes, p.Retention.SizeBytes))
	}
	if len(ps) > 1 {
		f.Evidence = append(f.Evidence, "also in danger: "+human.Count(len(ps)-1, "other partition"))
	}
	return f
}

func (*analysis) unavailable(ps []*Partition) Finding {
	return Finding{
		Cause: Unavailable, Sentence: fmt.Sprintf("No leader is available for %s.", names(ps)),
		Evidence: each(ps, func(p *Partition) string { return p.Problem }),
		Hint:     "Restart the brokers that host the replicas.", Command: "moldau cluster status",
	}
}

// notReady returns the finding for a streams group that gets no tasks because the topics do not match its topology.
func (q *analysis) notReady() Finding {
	f := Finding{
		Cause: NotReady, Sentence: "No member gets tasks: the topics do not fit the topology.",
		Evidence: append([]string{"the group is NotReady"}, latest(q.Events)...),
		Hint:     "The application's log names the topic. Source topics must exist, joined topics need the same number of partitions, and the application needs permission to create its internal topics.",
	}
	if len(q.Missing) > 0 {
		f.Sentence = "No member gets tasks: the topology needs " + printable(strings.Join(q.Missing, ", ")) + ", which the cluster does not have."
	}
	return f
}

func (q *analysis) poisonRecord(ps []*Partition) Finding {
	p, member := ps[0], name(q.starters(ps[0])[0].Client)
	f := Finding{
		Cause:    PoisonRecord,
		Sentence: fmt.Sprintf("Record %d of %s, or one soon after it, stops %s each time.", p.Unread, p, member),
		Evidence: append(each(ps, func(p *Partition) string {
			return fmt.Sprintf("reading began %d times at offset %d; %s", starts(q.starters(p)), p.position(), q.commit(p))
		}), latest(q.departures)...),
		Hint:    "Check the record and the member's log, and fix the consumer. Alternatively, stop the members and skip the record.",
		Command: fmt.Sprintf("moldau groups reset %s -t %s:%d --to-offset %d", human.ShellQuote(q.Name), p.Topic, p.Index, p.Unread+1),
	}
	// A crashing member also stalls its other partitions. Do not suggest a skip command, because it could skip a valid
	// record.
	if len(ps) > 1 {
		var suspects []string
		for _, p := range ps[:min(len(ps), maxEvidence)] {
			suspects = append(suspects, fmt.Sprintf("%d of %s", p.Unread, p))
		}
		if len(ps) > maxEvidence {
			suspects = append(suspects, "the next of "+human.Count(len(ps)-maxEvidence, "other partition"))
		}
		f.Sentence = fmt.Sprintf("One record stops %s each time: %s, or one soon after it.", member, strings.Join(suspects, ", or "))
		f.Hint, f.Command = "The member's log shows which record it is. Fix the consumer, or stop the members and skip that record with 'moldau groups reset'.", ""
	}
	return f
}

func (q *analysis) endlessRebalances(ps []*Partition) Finding {
	f := Finding{
		Cause: Rebalances, Command: "moldau groups members " + human.ShellQuote(q.Name),
		Sentence: fmt.Sprintf("A rebalance has been waiting for a member for %s.", formatDuration(q.InState)),
		Evidence: append(latest(q.Events), waiting(ps)),
		Hint:     "A member takes too long between two polls: lower max.poll.records, or raise max.poll.interval.ms.",
	}
	// Prefer departures as the trigger, because most join requests are only a reaction to another member leaving.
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
		if counts[e]++; counts[e] >= counts[most] {
			most = e
		}
	}
	f.Sentence = fmt.Sprintf("The group rebalances repeatedly, %d times in %s: %s, %s.",
		len(q.rebalances), formatDuration(q.rebalances[0].Ago), DescribeEvent(most), human.Count(counts[most], "time"))
	switch {
	case tooSlow(most):
	case most.Kind == observed.SessionExpired:
		f.Hint = "The member is being killed, paused or disconnected. Check its host, or raise session.timeout.ms (a group setting, except in classic groups)."
	case most.Kind.IsDeparture():
		f.Hint = "Check the member's log for the reason; max.poll.interval.ms may be too short. With group.instance.id, a restart causes no rebalance."
	default:
		f.Hint = "Make all members subscribe once to the same topics, and keep their consumers open."
	}
	return f
}

func (q *analysis) noConsumer(ps []*Partition) Finding {
	f := Finding{Cause: NoConsumer, Evidence: append([]string{waiting(ps)}, each(ps, q.commit)...)}
	if len(q.Members) > 0 {
		f.Sentence = fmt.Sprintf("No member reads %s: the members are assigned other partitions.", names(ps))
		f.Hint = "Subscribe to the topic again. If the group is done with it, remove its offsets."
		f.Command = fmt.Sprintf("moldau groups delete-offsets %s -t %s", human.ShellQuote(q.Name), ps[0].Topic)
		return f
	}
	f.Sentence = "No consumer is reading: the group has no members."
	if n := len(q.departures); n > 0 {
		last := q.departures[n-1]
		f.Sentence = fmt.Sprintf("No consumer has been reading for %s, since the last member, %s, %s.", formatDuration(last.Ago), name(last.Client), last.Kind)
		f.Evidence = append(f.Evidence, latest(q.departures[n-1:])...)
	}
	f.Hint, f.Command = "Start its consumers. If the group is no longer needed, delete it.", "moldau groups delete "+human.ShellQuote(q.Name)
	return f
}

func (q *analysis) openTransaction(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: OpenTransaction,
		Sentence: fmt.Sprintf("An open transaction of producer %s has been holding readers of %s back for %s.",
			printable(cmp.Or(p.TransactionalID, strconv.FormatInt(p.Producer, 10))), p, formatDuration(cmp.Or(p.UnstableAge, p.waited()))),
		Evidence: each(ps, func(p *Partition) string {
			return fmt.Sprintf("the last stable offset is %d, the high watermark %d; %s reads with read_committed", p.LastStableOffset, p.HighWatermark, q.consumerName(p))
		}),
		Hint:    "Make the producer commit or abort, or terminate the transaction. Otherwise it is aborted after transaction.timeout.ms.",
		Command: "moldau transactions list",
	}
	if p.TransactionalID != "" {
		f.Command = "moldau transactions describe " + human.ShellQuote(p.TransactionalID)
	}
	return f
}

func (q *analysis) quota(ps []*Partition) Finding {
	return Finding{
		Cause: Quota, Sentence: fmt.Sprintf("A quota slows %s down.", q.consumerName(ps[0])),
		Evidence: append(each(ps, func(p *Partition) string {
			r := q.reader(p)
			return fmt.Sprintf("%s was throttled for %s, %s ago", q.consumerName(p), formatDuration(r.Throttle), formatDuration(r.ThrottledAgo))
		}), waiting(ps)),
		Hint: "Raise consumer_byte_rate or request_percentage for its user or client ID.", Command: "moldau quotas list",
	}
}

func (q *analysis) busyMember(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: BusyMember,
		Sentence: fmt.Sprintf("%s has been busy with the records from offset %d of %s for %s.",
			q.consumerName(p), p.Unread, p, formatDuration(min(q.sinceCommit(p), q.settled, p.waited()))),
		Evidence: append(each(ps, q.fetchAndCommit), "the client is still a member, so it still sends heartbeats", waiting(ps)),
		Hint:     "Take a thread dump to see what the member is waiting for, and check whether it has paused the partition. If it is only slow, lower max.poll.records.",
	}
	if q.reader(p) == nil {
		f.Sentence = fmt.Sprintf("%s is assigned %s but does not fetch from it.", q.consumerName(p), p)
		f.Hint += " Also check that it has permission to read the topic and can reach the leader."
	}
	return f
}

func (q *analysis) noCommits(ps []*Partition) Finding {
	since := "has never committed"
	if d := q.sinceCommit(ps[0]); d != forever {
		since = "has committed nothing new for " + formatDuration(d)
	}
	return Finding{
		Cause: NoCommits, Sentence: fmt.Sprintf("%s reads %s, but %s.", q.consumerName(ps[0]), ps[0], since), Evidence: each(ps, q.fetchAndCommit),
		Hint: "Commit after processing, or set enable.auto.commit=true: otherwise a restart loses the position. " +
			"If the application does commit, its client has prefetched records while processing is stalled.",
	}
}

func (q *analysis) skew(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: Skew, Sentence: fmt.Sprintf("Partition %d gets %.0f %% of the records of %s", p.Index, 100*q.share(p), p.Topic),
		Evidence: append(each(ps, q.flow), fmt.Sprintf("all %d partitions together get %s", q.topics[p.Topic].partitions, perSecond(q.topics[p.Topic].inflow))),
		Hint:     "More members do not help, because a partition has only one consumer. Use a more selective key or another partitioner to spread the records.",
	}
	for _, key := range slices.Sorted(maps.Keys(p.Keys)) {
		if n := p.Keys[key]; 2*n > p.Sampled {
			f.Sentence += fmt.Sprintf("; key %.60q alone %.0f %%", key, 100*q.share(p)*float64(n)/float64(p.Sampled))
			f.Evidence = append(f.Evidence, fmt.Sprintf("%d of %d recent records of %s have that key", n, p.Sampled, p))
		}
	}
	f.Sentence += "."
	return f
}

func (q *analysis) tooFewMembers(ps []*Partition) Finding {
	in, out := q.flows(q.Partitions)
	if in < 0.95*out { // The other partitions are catching up, which does not help these partitions.
		in, out = q.flows(ps)
	}
	members, partitions := max(1, len(q.Members)), q.topics[ps[0].Topic].partitions
	needed := max(members+1, int(math.Ceil(float64(members)*in/out)))
	f := Finding{
		Cause:    TooFewMembers,
		Sentence: fmt.Sprintf("The group has too few members: %s come in, and with %s it reads %s.", perSecond(in), human.Count(members, "member"), perSecond(out)),
		Evidence: append(each(ps, q.flow), waiting(ps)),
		Hint:     fmt.Sprintf("Run at least %d members; %d partitions allow %d more than now.", needed, partitions, partitions-members),
	}
	if needed > partitions {
		f.Hint = fmt.Sprintf("The group needs %d members, but the topic has %s. Make processing faster, or add partitions and members. Adding partitions changes the partition of existing keys.",
			needed, human.Count(partitions, "partition"))
		f.Command = fmt.Sprintf("moldau topics add-partitions %s --to %d", ps[0].Topic, needed)
	}
	return f
}

func (q *analysis) catchingUp(ps []*Partition) Finding {
	in, out := q.flows(ps)
	seconds := min(float64(total(ps))/(out-in), forever.Seconds()/2)
	return Finding{
		Cause: CatchingUp, Sentence: fmt.Sprintf("The group is catching up, and will be done in about %s.", formatDuration(time.Duration(seconds*float64(time.Second)))),
		Evidence: append(each(ps, q.flow), waiting(ps)), Hint: "Wait, or add members while there are more partitions than members.",
	}
}

func (q *analysis) unknown(ps []*Partition) Finding {
	return Finding{
		Cause: Unknown, Sentence: fmt.Sprintf("The group is behind in %s, but the brokers have not yet seen enough to determine the cause.", names(ps)),
		Evidence: append(each(ps, q.fetchAndCommit), waiting(ps)), Hint: "Try again in a minute. A rebalance or a leader change restarts the observation.",
	}
}

func (q *analysis) consumerName(p *Partition) string {
	if p.Owner != nil {
		return name(*p.Owner)
	}
	return name(q.reader(p).Client)
}

func (q *analysis) commit(p *Partition) string {
	if q.Share {
		return deliveries(p)
	}
	if d := q.sinceCommit(p); d != forever {
		return fmt.Sprintf("the commit moved to %d, %s ago", p.Committed, formatDuration(d))
	}
	return "nothing is committed"
}

func (q *analysis) fetchAndCommit(p *Partition) string {
	switch r := q.reader(p); {
	case q.Share:
		return deliveries(p)
	case r != nil:
		return fmt.Sprintf("%s last fetched at offset %d of %d, %s ago; %s", q.consumerName(p), r.Last.Offset, p.HighWatermark, formatDuration(r.Last.Ago), q.commit(p))
	case p.HasUntrackedReaders:
		return "the partition has more readers than the broker tracks; " + q.commit(p)
	default:
		return "no fetch was seen; " + q.commit(p)
	}
}

func (q *analysis) flow(p *Partition) string {
	return fmt.Sprintf("%s come in, %s are committed, %d wait", perSecond(p.inflow()), perSecond(q.outflow(p)), p.lag())
}

func waiting(ps []*Partition) string {
	return fmt.Sprintf("waiting: %s in %s, the oldest for %s", human.Count(total(ps), "record"), human.Count(len(ps), "partition"), formatDuration(longestWait(ps)))
}

func each(ps []*Partition, line func(*Partition) string) (lines []string) {
	for _, p := range ps[:min(len(ps), maxEvidence)] {
		lines = append(lines, p.String()+": "+line(p))
	}
	return lines
}

func latest(events []observed.Event) (lines []string) {
	for _, e := range events[max(0, len(events)-maxEvidence):] {
		lines = append(lines, formatDuration(e.Ago)+" ago "+DescribeEvent(e))
	}
	return lines
}

func names(ps []*Partition) string {
	if len(ps) == 1 {
		return ps[0].String()
	}
	return ps[0].String() + " and " + human.Count(len(ps)-1, "other partition")
}

// DescribeEvent returns a description of an event without its time.
func DescribeEvent(e observed.Event) string {
	text := name(e.Client) + " " + string(e.Kind)
	if e.Kind == observed.Rebalance {
		text = "the group " + string(e.Kind)
	}
	if e.Reason != "" {
		text += " (" + printable(strings.TrimSuffix(e.Reason, ".")) + ")"
	}
	return text
}

// name returns a client's ID and host for use in a sentence.
func name(c observed.Client) string {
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

func perSecond(records float64) string {
	if records < 10 {
		return fmt.Sprintf("%.2g records/s", records)
	}
	return fmt.Sprintf("%.0f records/s", records)
}
