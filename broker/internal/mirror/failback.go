package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// CompareArgs are the arguments of LocalCompare.
type CompareArgs struct {
	MetadataOffset kafka.Offset   `json:"metadataOffset"`
	Spec           mirrortag.Spec `json:"spec"`
	// SourceIDs maps the name of each topic to its ID in the source.
	SourceIDs map[string]string `json:"sourceIds"`
}

// Comparison is a leader's result of comparing one partition with the source.
type Comparison struct {
	Topic string `json:"topic"`
	mirrortag.PartitionDifference
	// IsConfirmed is true if both logs were found to have the same record at an offset. IsRefuted is true if they were
	// found to have different ones although their leader epochs agree.
	IsConfirmed bool `json:"confirmed,omitempty"`
	IsRefuted   bool `json:"refuted,omitempty"`
	// ExpiredBeforeMs is as in mirrortag.Difference.
	ExpiredBeforeMs int64 `json:"expiredBeforeMs,omitempty"`
	// IsOriginal is true if the partition has records, and the source has not failed over since they were written.
	IsOriginal bool `json:"original,omitempty"`
	// Recopy tells why a truncation is not enough.
	Recopy string `json:"recopy,omitempty"`
}

// Compare implements mirrortag.Compare.
func (s *Service) Compare(ctx context.Context, args mirrortag.CompareArgs) ([]mirrortag.Difference, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	image, stored, err := s.lookUp(ctx, args.Mirror)
	local := CompareArgs{MetadataOffset: image.Offset()}
	if args.Spec != nil && (err == nil || errors.Is(err, kerr.ResourceNotFound)) {
		local.Spec, err = resolveSpec(*args.Spec, stored)
	} else if err == nil {
		local.Spec = stored.Spec
	}
	if err != nil {
		return nil, err
	}
	source, err := s.readTopology(ctx, &local.Spec, nil)
	if err != nil {
		return nil, err
	}
	if local.SourceIDs, err = s.comparedTopics(image, source, &local.Spec, args.Topics); err != nil {
		return nil, err
	}
	found, began := map[string][]Comparison{}, time.Now()
	for _, r := range peer.CallEach(ctx, s.brokers, image.UnfencedBrokers(), LocalCompare, local, s.LocalCompare) {
		if r.Err != nil {
			return nil, unavailable(r.Err)
		}
		for _, c := range r.Result {
			p := image.Partition(kafka.TopicPartition{Topic: c.Topic, Partition: c.Partition})
			if p != nil && p.Leader == r.Broker {
				found[c.Topic] = append(found[c.Topic], c)
			}
		}
	}
	all := []mirrortag.Difference{}
	for _, name := range sorts.SortedKeys(local.SourceIDs) {
		if len(found[name]) < image.Topic(name).NumPartitions() {
			return nil, unavailable(fmt.Errorf("a partition of the topic %s has no leader in this cluster", name))
		}
		state := image.MirroredTopic(name)
		d := differenceOf(image.Topic(name), state, local.SourceIDs[name], found[name])
		d.Verdict = judge(&d, began)
		// After a failover has been undone, the leader epochs still look as if the source had taken over.
		if !d.IsOriginal && source.topics[name].isReadOnly && !state.State.IsReadOnly() {
			d.IsOriginal = true
		}
		if stored != nil && state.Mirror == args.Mirror && state.State == mirrortag.Mirroring {
			if err := cmp.Or(source.checkCluster(stored), checkOrigin(stored, state)); err != nil {
				d.Verdict = verdict.Disprove(began, "%s: %v", name, err)
			}
		}
		all = append(all, d)
	}
	if args.Consumers {
		_, err = s.findConsumers(ctx, image, all, nil)
	}
	return all, err
}

// mayFollow reports whether a local topic belongs to a mirror, or could be added to it.
func mayFollow(image *metadata.Image, mirror string, matches func(string) bool, name string) bool {
	state := image.MirroredTopic(name)
	isFree := !state.State.IsReadOnly() || state.State == mirrortag.Unreadable
	if image.Topic(name) == nil {
		return false
	}
	if state.Mirror == mirror {
		return true
	}
	return isFree && matches(name)
}

func errCannotFollow(mirror, topic string) error {
	return kafka.Errorf(kerr.InvalidTopicException, "The mirror %s cannot follow the topic %.250q. It must exist "+
		"in both clusters, match the mirror's patterns, and belong to no other mirror.", mirror, topic)
}

// comparedTopics returns the source's IDs of the topics that Compare covers.
func (s *Service) comparedTopics(
	image *metadata.Image, source *topology, spec *mirrortag.Spec, named []string,
) (map[string]string, error) {
	ids, selects, matches := map[string]string{}, selector(named), s.topicSelector(spec)
	for name, topic := range source.topics {
		if selects(name) && mayFollow(image, spec.Name, matches, name) {
			ids[name] = topic.id.String()
		}
	}
	for _, name := range named {
		if ids[name] == "" {
			return nil, errCannotFollow(spec.Name, name)
		}
	}
	return ids, nil
}

// isKnownCopy reports whether the IDs show that a local topic and the source's have a common history. Related topics
// have different IDs after one of them was copied again, and unrelated ones can have the same leader epochs.
func isKnownCopy(topic *metadata.Topic, state metadata.MirroredTopic, sourceID string) bool {
	return sourceID == topic.ID.String() || sourceID == state.SourceID
}

// differenceOf combines the comparisons of all partitions of a topic.
func differenceOf(
	topic *metadata.Topic, state metadata.MirroredTopic, sourceID string, partitions []Comparison,
) mirrortag.Difference {
	d := mirrortag.Difference{Topic: topic.Name, State: state.State, SinceMs: state.SinceMs, SourceID: sourceID}
	isRelated := isKnownCopy(topic, state, sourceID) ||
		slices.ContainsFunc(partitions, func(c Comparison) bool { return c.IsConfirmed })
	isUnrelated := slices.ContainsFunc(partitions, func(c Comparison) bool { return c.IsRefuted })
	sorts.SortFunc(partitions, func(a, b Comparison) int { return cmp.Compare(a.Partition, b.Partition) })
	for _, c := range partitions {
		if !isRelated {
			// The source may have had the records in an earlier topic of that name.
			c.Common = c.Start
			c.UnverifiedEnd = c.End
			c.Aborted = nil
			c.Recopy = "the source's topic has another ID, and nothing shows that it is a copy"
			if isUnrelated {
				c.Recopy = "the source's topic is another one with the same name"
			}
		}
		if c.IsOriginal && !state.State.IsReadOnly() {
			d.IsOriginal = true
		}
		d.Recopy = cmp.Or(d.Recopy, c.Recopy)
		d.Partitions = append(d.Partitions, c.PartitionDifference)
		d.ExpiredBeforeMs = max(d.ExpiredBeforeMs, c.ExpiredBeforeMs)
	}
	return d
}

// judge returns the Verdict of a Difference whose evidence is from a time.
func judge(d *mirrortag.Difference, at time.Time) verdict.Verdict {
	for _, p := range d.Partitions {
		switch {
		case p.LacksStart:
			return verdict.Disprove(at, "%s-%d lacks the source's records before offset %d",
				d.Topic, p.Partition, p.Start)
		case p.Common < p.End && d.Recopy == "":
			return verdict.Disprove(at, "%s-%d differs from the source from offset %d on",
				d.Topic, p.Partition, p.Common)
		}
	}
	if d.Recopy != "" {
		return verdict.Disprove(at, "%s must be copied again: %s", d.Topic, d.Recopy)
	}
	return verdict.Prove(at)
}

// LocalCompare compares the partitions that this broker leads with the source.
func (s *Service) LocalCompare(ctx context.Context, args CompareArgs) (all []Comparison, _ error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	image, err := s.imageAt(ctx, args.MetadataOffset)
	if err != nil {
		return nil, err
	}
	src, err := s.openSource(&args.Spec)
	if err != nil {
		return nil, err
	}
	defer src.close()
	halts, err := s.newProbes(ctx, image, src, &args)
	if err != nil {
		return nil, err
	}
	probes := slices.Collect(maps.Keys(halts))
	src.askLeaders(probes, func(l leader, probes []*probe) {
		l.compare(ctx, probes)
		l.findAborted(ctx, probes)
	})
	src.compareStarts(ctx, probes)
	if !args.Spec.AllowMissedDeletes {
		src.askLeaders(selectProbes(probes, func(p *probe) bool {
			return !followsSource(image.MirroredTopic(p.tp.Topic), halts[p])
		}), func(l leader, probes []*probe) { l.findMissedDeletes(ctx, probes) })
	}
	for _, p := range selectProbes(probes, (*probe).isCut) {
		p.err = p.checkLocalTransactions(ctx)
	}
	src.findSharedRecords(ctx, selectProbes(probes, func(p *probe) bool {
		return !isKnownCopy(image.Topic(p.tp.Topic), image.MirroredTopic(p.tp.Topic), args.SourceIDs[p.tp.Topic])
	}))
	src.requireLeaders(ctx, probes)
	for p, halt := range halts {
		c, err := p.comparison(image.MirroredTopic(p.tp.Topic), halt)
		if err != nil {
			return nil, fmt.Errorf("cannot compare %v: %w", p.tp, err)
		}
		c.ExpiredBeforeMs = p.retention.expiredBeforeMs
		all = append(all, c)
	}
	return all, nil
}

// newProbes returns a probe and the current halt for each partition that this broker must compare.
func (s *Service) newProbes(
	ctx context.Context, image *metadata.Image, src *source, args *CompareArgs,
) (map[*probe]mirrortag.Halt, error) {
	source, err := src.describe(ctx, nil)
	if err != nil {
		return nil, err
	}
	halts, known := map[*probe]mirrortag.Halt{}, partitions{}
	if m := s.mirror(args.Spec.Name); m != nil {
		known = *m.partitions.Load()
	}
	for name, id := range args.SourceIDs {
		topic, state := image.Topic(name), image.MirroredTopic(name)
		if topic == nil || source.topics[name] == nil {
			return nil, fmt.Errorf("the topic %s has just been deleted", name)
		}
		details := lazyDetails(image, name)
		for r, epoch := range s.ledReplicas(topic) {
			// Look at the transactions first. The end that is read afterwards then includes their markers.
			if open := r.Log().OpenTransactions(); len(open) > 0 && state.EndsLocalTransactions() {
				return nil, fmt.Errorf("the producer %d has an open transaction in %v; wait for its timeout, or find "+
					"it with 'moldau transactions list' and abort it", open[0].ProducerID, r.TopicPartition())
			}
			status := statusOf(r, epoch, state, known[r], details)
			if status.Unreplicated != "" {
				return nil, fmt.Errorf("%v: %s", r.TopicPartition(), status.Unreplicated)
			}
			halts[source.locate(newProbe(r, route{}, kafka.Offset(status.End)), id)] = status.Halt
		}
	}
	return halts, nil
}

// findSharedRecords looks for a record that shows whether two topics are related, if the batches before the common
// offsets have not shown that. It stops at the first such record of each topic.
func (s *source) findSharedRecords(ctx context.Context, probes []*probe) {
	isDecided := map[string]bool{}
	for _, p := range probes {
		isDecided[p.tp.Topic] = isDecided[p.tp.Topic] || p.content != contentUnknown
	}
	for _, p := range probes {
		if isDecided[p.tp.Topic] || !p.overlaps() {
			continue
		}
		topic, err := s.lookUpTopic(ctx, p.tp.Topic, fetch.Options{Uncommitted: true})
		if err != nil {
			p.err = err
			return
		}
		r := fetch.Range{Partition: p.tp.Partition, Start: int64(max(p.start, p.sourceStart)), End: int64(p.common)}
		local := localCursor(ctx, p.replica, r.Start, r.End, nil)
		p.content, p.err = compareFirstShared(local, sourceCursor(ctx, topic, r))
		isDecided[p.tp.Topic] = p.content != contentUnknown
	}
}

// followsSource reports whether a partition is being mirrored, and has not halted.
func followsSource(topic metadata.MirroredTopic, halt mirrortag.Halt) bool {
	return topic.State == mirrortag.Mirroring && halt == ""
}

// comparison decides what a partition must discard to follow the source.
func (p *probe) comparison(topic metadata.MirroredTopic, halt mirrortag.Halt) (Comparison, error) {
	const missedDeletes = "the mirror may have missed tombstones or transaction markers"
	c := Comparison{Topic: p.tp.Topic, IsConfirmed: p.content == contentSame, IsRefuted: p.content == contentDiffers}
	common, resumeAt, unverifiedEnd := max(p.common, p.start), p.common, p.sourceStart
	switch halted, _ := errors.AsType[*haltError](p.err); {
	case halted != nil && halted.halt == mirrortag.Deleted:
		common = p.start
		c.Recopy = halted.message
	case p.err != nil:
		return c, p.err
	case p.content == contentDiffers:
		common = p.start
		p.aborted = nil
		c.Recopy = "the source has other records at the same offsets"
		unverifiedEnd = p.common // The leader epochs do not show where the logs have diverged.
	case halt == mirrortag.MissedDeletes:
		c.Recopy = missedDeletes
	case !p.overlaps() && !followsSource(topic, halt):
		// The source has deleted the records that could show where the logs have diverged.
		common = p.start
		resumeAt = min(p.start, p.sourceStart)
	case p.lacksStart:
		resumeAt = p.sourceStart
	case topic.State != mirrortag.Mirroring && !p.retention.compacts && p.log.MayBeCompactedFrom(p.sourceStart):
		resumeAt = p.sourceStart // The source keeps records that local compaction may have removed.
	case p.missesDeletes && !p.log.MayBeCompactedFrom(resumeAt): // Otherwise the truncation empties the log.
		c.Recopy = missedDeletes
	}
	// The tier tells discarded records from new ones by their epochs, so the source must be past these epochs.
	isFixed := p.log.Config().Cleanup.Compact || resumeAt < p.log.LocalLogStartOffset() ||
		p.route.epoch <= p.log.LastEpoch()
	if p.log.IsTiered() && resumeAt < p.end && isFixed {
		c.Recopy = cmp.Or(c.Recopy, "the records in the object store cannot be truncated")
	}
	if epoch := max(p.log.LastEpoch(), topic.OwnEpoch); (p.start < p.end || topic.OwnEpoch > 0) && p.err == nil {
		c.IsOriginal = !isFailover(epoch, p.route.epoch)
		// One equal batch is no proof without a failover, because a recreated topic can be loaded with the same batch.
		c.IsConfirmed = c.IsConfirmed && !c.IsOriginal
	}
	c.PartitionDifference = mirrortag.PartitionDifference{
		Partition: p.tp.Partition, Start: int64(p.start), Common: int64(common), End: int64(p.end),
		SourceStart: int64(p.sourceStart), SourceEnd: int64(p.sourceEnd), ResumeAt: int64(resumeAt), Aborted: p.aborted,
		Undecided: int64(p.undecided), Revived: int64(p.revived), LacksStart: p.lacksStart,
		UnverifiedEnd: int64(unverifiedEnd),
		IsRefilled:    common > p.start && (p.lacksStart || p.log.MayBeCompactedFrom(resumeAt)),
	}
	return c, nil
}

// Freeze implements mirrortag.Freeze. It does nothing if no topic is named.
func (s *Service) Freeze(ctx context.Context, selection mirrortag.Selection) (none struct{}, _ error) {
	image, definition, err := s.lookUp(ctx, selection.Mirror)
	if err != nil {
		return none, err
	}
	change, matches := metadata.MirrorChange{Mirror: selection.Mirror}, s.topicSelector(&definition.Spec)
	for _, name := range slices.Compact(sorts.Sorted(slices.Values(selection.Topics))) {
		switch state := image.MirroredTopic(name).State; {
		case !mayFollow(image, selection.Mirror, matches, name):
			return none, errCannotFollow(selection.Mirror, name)
		case state == mirrortag.Stopping || state == mirrortag.Truncating:
			return none, unavailable(fmt.Errorf("the topic %s is still %s", name, state))
		case state != mirrortag.Frozen:
			change.Topics = append(change.Topics, image.NewMirroredTopicChange(name, mirrortag.Frozen))
		}
	}
	return none, s.commitAll(ctx, change)
}

// Resume implements mirrortag.Resume.
func (s *Service) Resume(ctx context.Context, args mirrortag.ResumeArgs) (none struct{}, _ error) {
	image, definition, err := s.lookUp(ctx, args.Mirror)
	if err != nil {
		return none, err
	}
	var frozen []mirrortag.Difference
	var rewindsGroups bool
	for _, d := range args.Topics {
		topic, state := image.Topic(d.Topic), image.MirroredTopic(d.Topic)
		if state.RewindsGroups && state.State != mirrortag.Frozen {
			rewindsGroups = true
		}
		if topic == nil || state.State == mirrortag.Truncating || state.State == mirrortag.Mirroring {
			continue // The client repeats a call that has taken effect.
		}
		if state.State != mirrortag.Frozen || state.SinceMs != d.SinceMs || len(d.Partitions) != topic.NumPartitions() {
			return none, kafka.Errorf(kerr.InvalidRequest,
				"The topic %s has changed since it was compared. Run the command again.", d.Topic)
		}
		frozen = append(frozen, d)
		if !rewindsGroups && state.IsUntouched && d.HasOwnRecords() {
			rewindsGroups = true
		}
	}
	configs, err := s.configsOfSource(ctx, image, &definition.Spec, frozen)
	if err != nil {
		return none, unavailable(err)
	}
	kept, err := s.prepareGroups(ctx, image, frozen)
	if err != nil {
		return none, err
	}
	change := metadata.MirrorChange{Mirror: args.Mirror}
	for _, d := range frozen {
		t := image.NewMirroredTopicChange(d.Topic, "")
		t.RewindsGroups = rewindsGroups
		t.Details = &metadata.MirrorDetails{KeptOffsets: kept[d.Topic]}
		if d.Recopy == "" {
			t.State = mirrortag.Truncating
			t.SourceID = d.SourceID
			t.Configs = configs[d.Topic]
			for _, p := range d.Partitions {
				t.Details.TruncateTo = append(t.Details.TruncateTo, kafka.Offset(max(p.ResumeAt, 0)))
				t.Details.OffsetLimits = append(t.Details.OffsetLimits, kafka.Offset(max(p.OffsetLimit(), 0)))
			}
		}
		change.Topics = append(change.Topics, t)
	}
	return none, s.commitAll(ctx, change)
}

// configsOfSource returns the settings with which the topics follow the source. They must apply before the first record
// is copied, because the old settings could compact records that the source keeps.
func (s *Service) configsOfSource(
	ctx context.Context, image *metadata.Image, spec *mirrortag.Spec, topics []mirrortag.Difference,
) (map[string]map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	src, err := s.openSource(spec)
	if err != nil {
		return nil, err
	}
	defer src.close()
	var names []string
	for _, d := range topics {
		names = append(names, d.Topic)
	}
	configs, defaults := map[string]map[string]string{}, s.topicDefaults(image)
	described, failures := src.readTopicConfigs(ctx, names)
	for _, name := range names {
		if err := failures[name]; err != nil {
			return nil, fmt.Errorf("cannot read the source's settings of %s: %w", name, err)
		}
		// The next full round reports the settings that are invalid here.
		configs[name] = s.translateConfigs(described[name], defaults, false, new([]problem))
	}
	return configs, nil
}
