package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

const (
	// concurrentJournalRequests is the number of objects of the journal that a broker reads or deletes at a time.
	concurrentJournalRequests = 16
	// maxJournalObjectBytes limits a download. One large batch can take an object beyond journalObjectBytes.
	maxJournalObjectBytes = 128 << 20
)

// journalPlan says what a restore takes from the journal. All brokers compute the same plan, because
// metadata.Restore.JournalUntilMs selects the objects. The zero value takes nothing.
type journalPlan struct {
	untilMs int64
	// objects lists the objects that continue the point, oldest first, and schemaObjects those with schemas.
	objects, schemaObjects []objstore.Object
	tails                  map[partitionID]journal.Tail
	// replacesSchemas is true if the tail of schemasID replaces the schemas of the point, instead of following them.
	replacesSchemas bool
	nextProducerID  kafka.ProducerID
	// settings holds the topic configs that replace those of the point.
	settings []metadata.Record
	report   *restorepoint.JournalReport
}

// isApplicationState reports whether a topic must stay at the point together with the group offsets. A streams
// application would otherwise apply its input to a state that already includes it.
func isApplicationState(topic string) bool {
	return strings.HasSuffix(topic, "-changelog") || strings.HasSuffix(topic, "-repartition")
}

// bases returns the ends of the point's partitions, including schemasID.
func (c *content) bases() map[partitionID]journal.Base {
	bases := map[partitionID]journal.Base{schemasID: {}}
	for id, p := range indexPartitions(c.partitions) {
		base := journal.Base{End: p.End, LeaderEpoch: p.LeaderEpoch}
		if n := len(p.Segments); n > 0 && p.Segments[n-1].End == p.End {
			base.LastEpoch = p.Segments[n-1].EpochAt(p.End - 1)
		}
		bases[id] = base
	}
	for _, copied := range c.schemas {
		if p := c.image.Partition(schemasPartition); p != nil && copied.partition == schemasPartition.Partition {
			bases[schemasID] = journal.Base{End: copied.end, LeaderEpoch: p.LeaderEpoch}
		}
	}
	return bases
}

// disklessTopics returns the IDs of the topics that were diskless at the time of the point.
func (c *content) disklessTopics(settings *config.Broker) map[kafka.UUID]bool {
	topics := map[kafka.UUID]bool{}
	for t := range c.image.Topics() {
		isMirrored := c.image.MirroredTopic(t.Name).State.IsReadOnly()
		if !isMirrored && settings.ResolveTopic(c.image.TopicConfig(t.Name)).Tier.Diskless {
			topics[t.ID] = true
		}
	}
	return topics
}

// listJournal returns the objects of the journal, oldest first.
func (s *Service) listJournal(ctx context.Context) (objects []objstore.Object, _ error) {
	for o, err := range s.opts.Tier.Store().List(ctx, journal.Prefix) {
		if err != nil {
			return nil, fmt.Errorf("list the journal: %w", err)
		}
		objects = append(objects, o)
	}
	sorts.SortFunc(objects, func(a, b objstore.Object) int {
		return cmp.Or(a.Modified.Compare(b.Modified), cmp.Compare(a.Key, b.Key))
	})
	return objects, nil
}

// journalEnd returns the value of metadata.Restore.JournalUntilMs.
func (s *Service) journalEnd(ctx context.Context, state metadata.Restore) (int64, error) {
	if !state.IsLatest {
		return 0, nil
	}
	objects, err := s.listJournal(ctx)
	if len(objects) == 0 {
		return 0, err
	}
	return objects[len(objects)-1].Modified.UnixMilli(), nil
}

// readJournal calls visit for the objects in their order. It skips those that are damaged or gone, and returns their
// keys.
func (s *Service) readJournal(
	ctx context.Context, objects []objstore.Object, visit func(objstore.Object, *journal.Object) error,
) (unusable []string, _ error) {
	for chunk := range slices.Chunk(objects, concurrentJournalRequests) {
		contents, errs := make([][]byte, len(chunk)), make([]error, len(chunk))
		var downloads sync.WaitGroup
		for i, o := range chunk {
			if o.Size <= maxJournalObjectBytes {
				downloads.Go(func() {
					contents[i], errs[i] = objstore.ReadAll(ctx, s.opts.Tier.Store(), o.Key, o.Size)
				})
			}
		}
		downloads.Wait()
		for i, o := range chunk {
			if errs[i] != nil && !errors.Is(errs[i], fs.ErrNotExist) {
				return nil, fmt.Errorf("read the journal: %w", errs[i])
			}
			if decoded, err := journal.Decode(contents[i]); err != nil {
				unusable = append(unusable, o.Key)
			} else if err := visit(o, decoded); err != nil {
				return nil, err
			}
		}
	}
	return unusable, nil
}

// planJournalEarly computes and caches the plan as soon as the extent of the journal is known. The steps that need the
// plan have timeouts, and would begin again each time if the journal is large. They also report the errors.
func (s *Service) planJournalEarly(ctx context.Context) {
	for retry := 0; ; retry++ {
		image, err := s.opts.Metadata.Await(ctx, func(image *metadata.Image) bool {
			return image.Restore().JournalUntilMs != 0
		})
		if err != nil || image.Restore().Stage != metadata.RestoreHasTopics {
			return
		}
		c, err := s.read(ctx, image.Restore().Point)
		if err == nil {
			_, err = s.planJournal(ctx, c, image.Restore())
		}
		if err == nil || restoreBackoff.Wait(ctx, retry) != nil {
			return
		}
	}
}

// planJournal returns the plan of a restore of c.
func (s *Service) planJournal(ctx context.Context, c *content, state metadata.Restore) (*journalPlan, error) {
	if state.JournalUntilMs == 0 {
		return &journalPlan{}, nil
	}
	if err := s.restoring.reading.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.restoring.reading.Release(1)
	if c.plan != nil && c.plan.untilMs == state.JournalUntilMs {
		return c.plan, nil
	}
	objects, err := s.listJournal(ctx)
	if err != nil {
		return nil, err
	}
	p := planner{
		journalPlan: &journalPlan{untilMs: state.JournalUntilMs, tails: map[partitionID]journal.Tail{}},
		point:       c, bases: c.bases(), self: s.journalCluster(state), config: s.opts.Config(),
		summaries: map[partitionID]*journal.Summary{}, lastWrites: map[string]int64{}, missing: map[string]bool{},
		retentions: map[kafka.UUID]*restorepoint.Retention{},
	}
	if p.stored, err = listStoredObjects(ctx, s.opts.Tier.Store()); err != nil {
		return nil, err
	}
	objects = slices.DeleteFunc(objects, func(o objstore.Object) bool { return o.Modified.UnixMilli() > p.untilMs })
	unusable, err := s.readJournal(ctx, objects, func(o objstore.Object, decoded *journal.Object) error {
		p.add(ctx, o, decoded)
		return p.stored.err
	})
	if err != nil {
		return nil, err
	}
	if len(unusable) > 0 {
		p.missingf("any records in the unreadable objects %s", abbreviate(unusable))
	}
	if s.opts.Config().Backup.SkipDamaged {
		p.missingf("all later records of any partition that --skip-damaged has shortened")
	}
	c.plan = p.finish()
	return c.plan, nil
}

// storedObjects knows which objects of diskless topics exist.
type storedObjects struct {
	store objstore.Store
	// sizes holds the sizes by key. That of a missing object is 0.
	sizes map[string]int64
	// err is the first failure of the store. All later results are invalid.
	err error
}

func listStoredObjects(ctx context.Context, store objstore.Store) (*storedObjects, error) {
	s := &storedObjects{store: store, sizes: map[string]int64{}}
	for o, err := range store.List(ctx, objects.Prefix) {
		if err != nil {
			return nil, fmt.Errorf("list the objects of diskless topics: %w", err)
		}
		s.sizes[o.Key] = o.Size
	}
	return s, nil
}

// has reports whether a location exists. It reads an object that was not listed, because listings may omit new ones.
func (s *storedObjects) has(ctx context.Context, at record.Location) bool {
	key := objects.Key(at.Object)
	if _, ok := s.sizes[key]; !ok && s.err == nil {
		data, err := objstore.ReadAll(ctx, s.store, key, math.MaxInt32)
		if !errors.Is(err, fs.ErrNotExist) {
			s.err = err
		}
		s.sizes[key] = int64(len(data))
	}
	return int64(at.Position)+int64(at.Size) <= s.sizes[key]
}

// planner builds a journalPlan.
type planner struct {
	*journalPlan
	point     *content
	bases     map[partitionID]journal.Base
	self      journal.Cluster
	stored    *storedObjects
	summaries map[partitionID]*journal.Summary
	config    *config.Broker
	// retentions holds the settings in the newest entry of each topic that follows the point, by the topic's ID.
	retentions map[kafka.UUID]*restorepoint.Retention
	// lastWrites holds the Unix time of each broker's last object, by its description.
	lastWrites map[string]int64
	missing    map[string]bool
}

func (p *planner) missingf(format string, args ...any) {
	p.missing[fmt.Sprintf(format, args...)] = true
}

// add adds an object. The point is continued by its own cluster, and then by those that were restored from it.
func (p *planner) add(ctx context.Context, stored objstore.Object, o *journal.Object) {
	isNewer, writer := o.TimeMs >= p.point.Time.UnixMilli(), fmt.Sprint("broker ", o.Broker)
	switch {
	case o.Cluster == p.self:
		return
	case o.Cluster.RestoredFrom == p.point.ID:
		writer += " of the restored cluster " + o.Cluster.ID
	case o.Cluster.ID != p.point.ClusterID:
		if isNewer {
			p.missingf("the records of the cluster %s, which did not continue this point", o.Cluster.ID)
		}
		return
	}
	p.nextProducerID = max(p.nextProducerID, o.NextProducerID)
	p.lastWrites[writer] = max(p.lastWrites[writer], o.TimeMs)
	isNeeded, hasSchemas := false, false
	for _, e := range o.Entries {
		id := partitionID{e.TopicID, e.Partition.Partition}
		switch base, ok := p.bases[id]; {
		case ok && e.LeaderEpoch() >= base.LeaderEpoch:
			if p.summaries[id] == nil {
				p.summaries[id] = new(journal.Summary)
			}
			p.summaries[id].Add(&e, func(b record.Batch) bool {
				return b.NextOffset() <= base.End || p.stored.has(ctx, b.Location())
			})
			if isNewer || e.To > base.End {
				p.retentions[e.TopicID] = e.Retention
			}
			isNeeded = isNeeded || e.To > base.End
			hasSchemas = hasSchemas || id == schemasID
		case ok || e.HighWatermark == 0:
		case p.point.image.TopicByID(e.TopicID) != nil:
			p.missingf("%v: the point does not cover this partition", e.Partition)
		case isNewer: // An older entry belongs to a deleted topic.
			p.missingf("%s: the topic was created after the point", e.Topic)
		}
	}
	if hasSchemas {
		p.schemaObjects = append(p.schemaObjects, stored)
	}
	if isNeeded {
		p.objects = append(p.objects, stored)
	}
}

func (p *planner) finish() *journalPlan {
	p.report = new(restorepoint.JournalReport)
	for t := range p.point.image.Topics() {
		p.planTopic(t)
		p.planRetention(t)
	}
	p.planSchemas()
	p.reportRaisedOffsets()
	p.report.Missing = sorts.SortedKeys(p.missing)
	for _, writer := range sorts.SortedKeys(p.lastWrites) {
		p.report.LastWrites = append(p.report.LastWrites, writer+" at "+human.Timestamp(p.lastWrites[writer]))
	}
	p.reportSilentLeaders()
	return p.journalPlan
}

// reportSilentLeaders names the leaders of diskless partitions of which the journal has nothing. Such a broker was
// either idle or unable to write the journal.
func (p *planner) reportSilentLeaders() {
	silent := map[string]bool{}
	for id := range p.point.disklessTopics(p.config) {
		for _, partition := range p.point.image.TopicByID(id).Partitions() {
			if writer := fmt.Sprint("broker ", partition.Leader); p.lastWrites[writer] == 0 {
				silent[writer+" before the point"] = true
			}
		}
	}
	p.report.LastWrites = append(p.report.LastWrites, sorts.SortedKeys(silent)...)
}

func (p *planner) planTopic(t *metadata.Topic) {
	var recovered kafka.Offset
	hasTransactions := false
	for index := range t.Partitions() {
		id := partitionID{t.ID, index}
		if p.summaries[id] == nil {
			continue
		}
		tail := p.summaries[id].Tail(p.bases[id])
		if isApplicationState(t.Name) {
			if tail.KnownEnd > p.bases[id].End {
				p.missingf("%s: the state of a streams application stays at the point, like its offsets", t.Name)
			}
			tail = journal.Tail{LeaderEpoch: tail.LeaderEpoch}
		}
		if gap := describeGap(tail); gap != "" {
			p.missingf("%v: %s", kafka.TopicPartition{Topic: t.Name, Partition: index}, gap)
		}
		p.tails[id] = tail
		recovered = recovered + tail.End - tail.Start
		hasTransactions = hasTransactions || tail.HasTransactions
	}
	if recovered > 0 {
		p.report.Recovered = append(p.report.Recovered, t.Name+" ("+human.Count(recovered, "offset")+")")
	}
	if hasTransactions {
		p.report.Transactional = append(p.report.Transactional, t.Name)
	}
}

// describeGap names the records that are known to be missing after a tail. It returns "" if there are none.
func describeGap(tail journal.Tail) string {
	switch {
	case tail.HasDiverged:
		return "all records in the journal, because the partition had discarded records that precede them in the store"
	case tail.LostObject != nil:
		return fmt.Sprintf("offsets %d to %d, because the object %s is missing or incomplete", tail.End,
			tail.KnownEnd-1, objects.Key(*tail.LostObject))
	case tail.End < tail.KnownEnd:
		return fmt.Sprintf("offsets %d to %d, because the journal lacks the first of them", tail.End, tail.KnownEnd-1)
	}
	return ""
}

// reportRaisedOffsets reports the groups whose offsets clampOffsets raises to the start of a log.
func (p *planner) reportRaisedOffsets() {
	for _, g := range p.point.groups {
		for _, o := range g.Offsets {
			t := p.point.image.TopicByID(o.TopicID)
			if t != nil && o.Offset >= 0 && o.Offset < p.tails[partitionID{o.TopicID, o.Partition}].LogStart {
				p.missingf("%s: the deleted records at the offsets of the group %q, which continues at the log start",
					t.Name, g.Group)
			}
		}
	}
}

// planSchemas plans the tail of _schemas. A restored cluster has the schemas at other offsets than its point, so its
// journal can only replace all of them.
func (p *planner) planSchemas() {
	summary, base := p.summaries[schemasID], p.bases[schemasID]
	if summary == nil {
		return
	}
	tail := summary.Tail(base)
	replaces := tail.HasDiverged || base.End == 0
	if replaces {
		tail = summary.Tail(journal.Base{})
	}
	if tail.End < tail.KnownEnd {
		p.missingf("%s: schemas that were registered after the point, so recovered records may be undecodable",
			kafka.SchemasTopic)
		if replaces {
			return
		}
	}
	p.tails[schemasID] = tail
	p.replacesSchemas = replaces
}

// journalReport returns the value of restorepoint.Report.Journal.
func (s *Service) journalReport(ctx context.Context, c *content, state metadata.Restore) *restorepoint.JournalReport {
	switch plan, err := s.planJournal(ctx, c, state); {
	case err != nil:
		return &restorepoint.JournalReport{Missing: []string{"unknown; see the logs of other brokers: " + err.Error()}}
	case plan.report != nil || len(c.disklessTopics(s.opts.Config())) == 0:
		return plan.report
	case state.IsLatest:
		return &restorepoint.JournalReport{Missing: []string{"any records after the point: the store has no journal"}}
	default:
		skipped := "any records of diskless topics after the point: --point skips the journal"
		if !state.ReadOnly {
			skipped += ", and this cluster will soon delete the journal and its records from the store"
		}
		return &restorepoint.JournalReport{Missing: []string{skipped}}
	}
}

// logJournalReport logs what a restore has taken from the journal.
func logJournalReport(log *slog.Logger, point string, r *restorepoint.JournalReport) {
	if len(r.LastWrites) > 0 {
		log.Info("The restore has read the journal of diskless topics", "recovered", abbreviate(r.Recovered),
			"lastWrites", r.LastWrites)
	}
	if len(r.Settings) > 0 {
		log.Info("Some diskless topics have settings from after the restore point", "settings", abbreviate(r.Settings))
	}
	for _, missing := range r.Missing {
		log.Warn("The restore lacks records of diskless topics", "missing", missing)
	}
	if len(r.Transactional) > 0 {
		log.Warn("Transactions after the restore point may be incomplete, and applications may repeat them",
			"topics", r.Transactional,
			"hint", "for a consistent state, restore into new log directories with --point "+point)
	}
}
