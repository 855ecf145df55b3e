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

// shown bounds the partitions, and the events, that are given as evidence.
const shown = 4

func (q *inquiry) retention(ps []*Partition) Finding {
	slices.SortStableFunc(ps, func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(b.lost(), a.lost()), cmp.Compare(a.Retention.Time-a.UnreadAge, b.Retention.Time-b.UnreadAge))
	})
	p, f := ps[0], Finding{Cause: Retention, Hint: "Keep records for longer until the group has caught up."}
	switch left := p.Retention.Time - p.UnreadAge; {
	case p.lost() > 0:
		f.Sentence = fmt.Sprintf("%s of %s were deleted before the group had committed them.", human.Count(p.lost(), "record"), p)
		f.Evidence = []string{fmt.Sprintf("%s starts at offset %d; the group has committed %d", p, p.LogStartOffset, p.Committed)}
		f.Hint = "They are gone. With auto.offset.reset=latest members would skip the rest too: move the group to what is left, and raise the retention."
		f.Command = fmt.Sprintf("moldau groups reset %s -t %s:%d --to-earliest", human.ShellQuote(q.Name), p.Topic, p.Index)
		if q.Share { // A reset would have it do again what it has done.
			f.Hint, f.Command = "They are gone, and the group goes on with what is left. Raise the retention.", ""
		}
	case p.expiresByTime():
		when := "at any moment"
		if left > 0 {
			when = "in " + span(left)
		}
		f.Sentence = fmt.Sprintf("Retention may delete unread records of %s %s.", p, when)
		f.Evidence = []string{fmt.Sprintf("the first unread record, at offset %d, is %s old; retention.ms is %s", p.Unread, span(p.UnreadAge), span(p.Retention.Time))}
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

func (*inquiry) unavailable(ps []*Partition) Finding {
	return Finding{
		Cause: Unavailable, Sentence: fmt.Sprintf("No leader answers for %s.", names(ps)),
		Evidence: each(ps, func(p *Partition) string { return p.Problem }),
		Hint:     "Bring the brokers back that hold the replicas.", Command: "moldau cluster status",
	}
}

// notReady is about a streams group, which gets no tasks until all topics fit its topology.
func (q *inquiry) notReady() Finding {
	f := Finding{
		Cause: NotReady, Sentence: "No member gets tasks: the topics do not fit the topology.",
		Evidence: append([]string{"the group is NotReady"}, latest(q.Events)...),
		Hint:     "The application's log names the topic. Sources must be there, those that are joined need equally many partitions, and it must be allowed to create its internal topics.",
	}
	if len(q.Missing) > 0 {
		f.Sentence = "No member gets tasks: the topology needs " + printable(strings.Join(q.Missing, ", ")) + ", which the cluster does not have."
	}
	return f
}

func (q *inquiry) poisonRecord(ps []*Partition) Finding {
	p, who := ps[0], name(q.starters(ps[0])[0].Client)
	f := Finding{
		Cause:    PoisonRecord,
		Sentence: fmt.Sprintf("Record %d of %s, or one soon after it, stops %s each time.", p.Unread, p, who),
		Evidence: append(each(ps, func(p *Partition) string {
			return fmt.Sprintf("reading began %d times at offset %d; %s", starts(q.starters(p)), p.position(), q.commit(p))
		}), latest(q.departures)...),
		Hint:    "Look at the record and at the member's log, and mend the consumer. Or stop the members and skip the record.",
		Command: fmt.Sprintf("moldau groups reset %s -t %s:%d --to-offset %d", human.ShellQuote(q.Name), p.Topic, p.Index, p.Unread+1),
	}
	// A member that ends leaves its other partitions where they are, too. No good record is to be skipped for that.
	if len(ps) > 1 {
		var suspects []string
		for _, p := range ps[:min(len(ps), shown)] {
			suspects = append(suspects, fmt.Sprintf("%d of %s", p.Unread, p))
		}
		if len(ps) > shown {
			suspects = append(suspects, "the next of "+human.Count(len(ps)-shown, "other partition"))
		}
		f.Sentence = fmt.Sprintf("One record stops %s each time: %s, or one soon after it.", who, strings.Join(suspects, ", or "))
		f.Hint, f.Command = "The member's log tells which. Mend the consumer, or stop the members and skip that record with 'moldau groups reset'.", ""
	}
	return f
}

func (q *inquiry) endlessRebalances(ps []*Partition) Finding {
	f := Finding{
		Cause: Rebalances, Command: "moldau groups members " + human.ShellQuote(q.Name),
		Sentence: fmt.Sprintf("A rebalance has been waiting for a member for %s.", span(q.InState)),
		Evidence: append(latest(q.Events), waiting(ps)),
		Hint:     "A member takes too long between two polls: lower max.poll.records, or raise max.poll.interval.ms.",
	}
	// Whoever asks for a rebalance mostly does so because another has gone.
	triggers := where(q.departures, func(e observed.Event) bool { return e.Ago < lately })
	if len(triggers) < 2 {
		triggers = where(q.Events, func(e observed.Event) bool { return e.Kind != observed.Rebalance })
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
	f.Sentence = fmt.Sprintf("It rebalances without end, %d times in %s: %s, %s.",
		len(q.rebalances), span(q.rebalances[0].Ago), DescribeEvent(most), human.Count(counts[most], "time"))
	switch {
	case tooSlow(most):
	case most.Kind == observed.SessionEnded:
		f.Hint = "The member is killed, paused or cut off: look at its host, or raise session.timeout.ms (outside of classic groups a setting of the group)."
	case most.Kind.Departure():
		f.Hint = "Look in the member's log for why it leaves; max.poll.interval.ms may be too short. With group.instance.id a restart needs no rebalance."
	default:
		f.Hint = "Have members subscribe once, all to the same topics, and keep their consumers open."
	}
	return f
}

func (q *inquiry) nobodyReads(ps []*Partition) Finding {
	f := Finding{Cause: NobodyReads, Evidence: append([]string{waiting(ps)}, each(ps, q.commit)...)}
	if len(q.Members) > 0 {
		f.Sentence = fmt.Sprintf("Nobody reads %s: the members have other partitions.", names(ps))
		f.Hint = "Subscribe to the topic again. If the group is done with it, remove its offsets."
		f.Command = fmt.Sprintf("moldau groups delete-offsets %s -t %s", human.ShellQuote(q.Name), ps[0].Topic)
		return f
	}
	f.Sentence = "Nobody reads: the group has no members."
	if n := len(q.departures); n > 0 {
		last := q.departures[n-1]
		f.Sentence = fmt.Sprintf("Nobody has been reading for %s, since the last member, %s, %s.", span(last.Ago), name(last.Client), last.Kind)
		f.Evidence = append(f.Evidence, latest(q.departures[n-1:])...)
	}
	f.Hint, f.Command = "Start its consumers. If the group is no longer needed, delete it.", "moldau groups delete "+human.ShellQuote(q.Name)
	return f
}

func (q *inquiry) openTransaction(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: OpenTransaction,
		Sentence: fmt.Sprintf("An open transaction of producer %s has been holding readers of %s back for %s.",
			printable(cmp.Or(p.TransactionalID, strconv.FormatInt(p.Producer, 10))), p, span(cmp.Or(p.UnstableAge, p.waited()))),
		Evidence: each(ps, func(p *Partition) string {
			return fmt.Sprintf("the last stable offset is %d, the high watermark %d; %s reads with read_committed", p.LastStableOffset, p.HighWatermark, q.who(p))
		}),
		Hint:    "Have the producer commit or abort, or end the transaction for it. By itself it ends with its transaction.timeout.ms.",
		Command: "moldau transactions list",
	}
	if p.TransactionalID != "" {
		f.Command = "moldau transactions describe " + human.ShellQuote(p.TransactionalID)
	}
	return f
}

func (q *inquiry) quota(ps []*Partition) Finding {
	return Finding{
		Cause: Quota, Sentence: fmt.Sprintf("A quota slows %s down.", q.who(ps[0])),
		Evidence: append(each(ps, func(p *Partition) string {
			r := q.reader(p)
			return fmt.Sprintf("%s was made to wait for %s, %s ago", q.who(p), span(r.Throttle), span(r.ThrottledAgo))
		}), waiting(ps)),
		Hint: "Raise consumer_byte_rate, or request_percentage, of its user or client id.", Command: "moldau quotas list",
	}
}

func (q *inquiry) busyMember(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: BusyMember,
		Sentence: fmt.Sprintf("%s has been busy with the records from offset %d of %s for %s.",
			q.who(p), p.Unread, p, span(min(q.sinceCommit(p), q.settled, p.waited()))),
		Evidence: append(each(ps, q.fetchAndCommit), "it is still a member, so its heartbeats go on", waiting(ps)),
		Hint:     "Look at what the member waits for (a thread dump), and whether it has paused the partition. If it is only slow, lower max.poll.records.",
	}
	if q.reader(p) == nil {
		f.Sentence = fmt.Sprintf("%s has %s, but does not fetch from it.", q.who(p), p)
		f.Hint += " It must also be allowed to read the topic, and reach its leader."
	}
	return f
}

func (q *inquiry) noCommits(ps []*Partition) Finding {
	since := "has never committed"
	if d := q.sinceCommit(ps[0]); d != forever {
		since = "has committed nothing new for " + span(d)
	}
	return Finding{
		Cause: NoCommits, Sentence: fmt.Sprintf("%s reads %s, but %s.", q.who(ps[0]), ps[0], since), Evidence: each(ps, q.fetchAndCommit),
		Hint: "Commit after processing, or set enable.auto.commit=true: a restart loses its place. " +
			"If it does commit, its client has fetched ahead while processing stands still.",
	}
}

func (q *inquiry) skew(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: Skew, Sentence: fmt.Sprintf("Partition %d gets %.0f %% of the records of %s", p.Index, 100*q.share(p), p.Topic),
		Evidence: append(each(ps, q.flow), fmt.Sprintf("all %d partitions together get %s", q.topics[p.Topic].partitions, perSecond(q.topics[p.Topic].inflow))),
		Hint:     "More members do not help, as a partition has one reader. Have producers spread the records by a finer key, or another partitioner.",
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

func (q *inquiry) tooFewMembers(ps []*Partition) Finding {
	in, out := q.flows(q.Partitions)
	if in < 0.95*out { // Others catch up, which is of no use to these.
		in, out = q.flows(ps)
	}
	members, room := max(1, len(q.Members)), q.topics[ps[0].Topic].partitions
	needed := max(members+1, int(math.Ceil(float64(members)*in/out)))
	f := Finding{
		Cause:    TooFewMembers,
		Sentence: fmt.Sprintf("It has too few members: %s come in, and with %s it reads %s.", perSecond(in), human.Count(members, "member"), perSecond(out)),
		Evidence: append(each(ps, q.flow), waiting(ps)),
		Hint:     fmt.Sprintf("Run at least %d members; %d partitions allow %d more than now.", needed, room, room-members),
	}
	if needed > room {
		f.Hint = fmt.Sprintf("It needs %d members, and the topic has %s: make processing faster, or add partitions (keys then change theirs) and members.",
			needed, human.Count(room, "partition"))
		f.Command = fmt.Sprintf("moldau topics add-partitions %s --to %d", ps[0].Topic, needed)
	}
	return f
}

func (q *inquiry) catchingUp(ps []*Partition) Finding {
	in, out := q.flows(ps)
	seconds := min(float64(total(ps))/(out-in), forever.Seconds()/2)
	return Finding{
		Cause: CatchingUp, Sentence: fmt.Sprintf("It is catching up, and will be done in about %s.", span(time.Duration(seconds*float64(time.Second)))),
		Evidence: append(each(ps, q.flow), waiting(ps)), Hint: "Wait, or add members while there are more partitions than members.",
	}
}

func (q *inquiry) unknown(ps []*Partition) Finding {
	return Finding{
		Cause: Unknown, Sentence: fmt.Sprintf("It is behind in %s, and the brokers have not yet seen enough to say why.", names(ps)),
		Evidence: append(each(ps, q.fetchAndCommit), waiting(ps)), Hint: "Ask again in a minute: a rebalance or a new leader begins the observation anew.",
	}
}

func (q *inquiry) who(p *Partition) string {
	if p.Owner != nil {
		return name(*p.Owner)
	}
	return name(q.reader(p).Client)
}

func (q *inquiry) commit(p *Partition) string {
	if q.Share {
		return deliveries(p)
	}
	if d := q.sinceCommit(p); d != forever {
		return fmt.Sprintf("the commit moved to %d, %s ago", p.Committed, span(d))
	}
	return "nothing is committed"
}

func (q *inquiry) fetchAndCommit(p *Partition) string {
	switch r := q.reader(p); {
	case q.Share:
		return deliveries(p)
	case r != nil:
		return fmt.Sprintf("%s last fetched at offset %d of %d, %s ago; %s", q.who(p), r.Last.Offset, p.HighWatermark, span(r.Last.Ago), q.commit(p))
	case p.Crowded:
		return "it has more readers than a broker remembers; " + q.commit(p)
	default:
		return "no fetch was seen; " + q.commit(p)
	}
}

func (q *inquiry) flow(p *Partition) string {
	return fmt.Sprintf("%s come in, %s are committed, %d wait", perSecond(p.inflow()), perSecond(q.outflow(p)), p.lag())
}

func waiting(ps []*Partition) string {
	return fmt.Sprintf("waiting: %s in %s, the oldest for %s", human.Count(total(ps), "record"), human.Count(len(ps), "partition"), span(longestWait(ps)))
}

func each(ps []*Partition, line func(*Partition) string) (lines []string) {
	for _, p := range ps[:min(len(ps), shown)] {
		lines = append(lines, p.String()+": "+line(p))
	}
	return lines
}

func latest(events []observed.Event) (lines []string) {
	for _, e := range events[max(0, len(events)-shown):] {
		lines = append(lines, span(e.Ago)+" ago "+DescribeEvent(e))
	}
	return lines
}

func names(ps []*Partition) string {
	if len(ps) == 1 {
		return ps[0].String()
	}
	return ps[0].String() + " and " + human.Count(len(ps)-1, "other partition")
}

// DescribeEvent puts an event into words, without its time.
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

// name is what a client is called in a sentence.
func name(c observed.Client) string {
	return printable(cmp.Or(c.ID, "a client")) + " at " + strings.TrimPrefix(c.Host, "/")
}

// printable keeps what clients have said from steering a terminal.
func printable(s string) string {
	if strings.ContainsFunc(s, unicode.IsControl) {
		return strconv.Quote(s)
	}
	return s
}

func span(d time.Duration) string {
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
