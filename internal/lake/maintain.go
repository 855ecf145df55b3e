package lake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/zeebo/xxh3"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/lake/columns"
	"moldau.dev/moldau/internal/lake/datafile"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/lake/table"
)

const (
	// maxSmallManifests is the number of small manifests at which they are merged even if no data file is.
	maxSmallManifests = 16
	// maxSweepInterval is the longest time between two searches for unused files while snapshots expire.
	maxSweepInterval = 6 * time.Hour
)

var errForeignFiles = errors.New("another program has deleted rows or rewritten files, so merging could bring " +
	"deleted rows back: let that program compact the table")

// maintainer holds what a task remembers between two rounds of maintenance. It only serves to skip useless work.
type maintainer struct {
	task *task
	// settledAt is the sequence number of an idle table that needed no merge.
	settledAt int64
	// sweptAt and sweptFence are the time and the table's fence when unused files were last removed.
	sweptAt    time.Time
	sweptFence int64
	// lacksFiles is true if the store has lost data files of the table.
	lacksFiles bool
	// merges describes the latest commits of merged files.
	merges commitHistory
	// inventory lists the files of the version inventoried. It lets the merges of one round read the manifests once.
	inventory   *table.Inventory
	inventoried *table.Table
}

// maintain is one round of maintenance. Only the leader of the first partition does it, so that brokers rarely merge
// the same files. If they do, one of the commits fails.
func (m *maintainer) maintain(ctx context.Context) (more bool, _ error) {
	if err := m.task.maintenance.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer m.task.maintenance.Release(1)
	topic, ok := m.task.topic()
	leadsFirst := ok && len(topic.Led) > 0 && topic.Led[0].Index == 0
	if !leadsFirst || m.task.table.Load() == nil || m.task.Broker.CheckWritable() != nil {
		return false, nil //nolint:nilerr // The ingestion reports a store that is not writable.
	}
	work := m.task.Admission.Begin(admission.Iceberg)
	work.IsUrgent = m.task.isUrgent.Load()
	defer func() {
		used := work.End(ctx)
		m.task.count(func(c *source.Counters) { c.CPUTime += used })
	}()
	retention := topic.Config.SnapshotRetention
	more, err := m.mergeFiles(ctx, work, retention)
	return more, errors.Join(err, m.removeUnused(ctx, work, retention))
}

// mergeFiles first folds deletes into the data files, and then merges small files and manifests.
func (m *maintainer) mergeFiles(
	ctx context.Context, work *admission.Work, retention time.Duration,
) (more bool, _ error) {
	current, err := m.task.load(ctx)
	if err != nil || current.LastSequenceNumber == m.settledAt {
		return false, err
	}
	isIdle := time.Since(time.UnixMilli(current.LastUpdatedMs)) >= retention
	defer func() { m.inventoried, m.inventory = nil, nil }()
	moreFolding, foldErr := m.runMerge(ctx, work, retention, func(g *merge) error { return g.fold(isIdle) })
	morePacking, packErr := m.runMerge(ctx, work, retention, (*merge).pack)
	if err := cmp.Or(foldErr, packErr); err != nil {
		return false, fmt.Errorf("merge files: %w", err)
	}
	more = moreFolding || morePacking
	if isIdle && !more {
		m.settledAt = current.LastSequenceNumber
	}
	return more, nil
}

// warningAboutFiles returns the first result of columns.DuckDBWarning for a file, or nil.
func warningAboutFiles(t *table.Table, files []*table.File) *string {
	schema := t.Schema()
	for _, f := range files {
		if spec := t.SpecByID(f.SpecID); spec != nil {
			if warning := columns.DuckDBWarning(spec, schema, f.Partition); warning != "" {
				return &warning
			}
		}
	}
	return nil
}

// runMerge commits the result of one kind of merge, and reports whether it has left work for the next one. It merges
// the manifests even if step fails, because every commit and every query would otherwise become slower and slower.
func (m *maintainer) runMerge(
	ctx context.Context, work *admission.Work, retention time.Duration, step func(*merge) error,
) (more bool, err error) {
	g := &merge{ctx: ctx, work: work, limits: m.task.limits, table: m.task.table.Load()}
	if g.table == nil {
		return false, nil
	}
	if err := m.merges.probe(ctx, m.task, g.table, retention); err != nil {
		return false, err
	}
	g.limits.mergeSize = scaled(&m.merges, m.task.limits.mergeSize)
	g.limits.mergeFiles = max(scaled(&m.merges, m.task.limits.mergeFiles), 2)
	g.draft = g.table.NewDraft()
	if m.inventoried != g.table {
		m.inventoried = nil
		if m.inventory, err = g.table.Inventory(ctx, work.Pacer(ctx)); err != nil {
			return false, err
		}
		m.task.filesWarning.Store(warningAboutFiles(g.table, m.inventory.Files))
	}
	g.inventory, m.inventoried = m.inventory, g.table
	if m.lacksFiles {
		m.inventoried = nil // OmitMissing changes the inventory.
		if g.missing, err = g.inventory.OmitMissing(ctx); err != nil {
			return false, err
		}
	}
	stepErr := step(g)
	m.lacksFiles = len(g.missing) > 0 || errors.Is(stepErr, fs.ErrNotExist)
	if stepErr != nil {
		g.removed, g.added = nil, nil
	}
	if len(g.removed) > 0 || g.inventory.SmallManifests > maxSmallManifests {
		if err = g.draft.Replace(ctx, g.inventory, g.removed, g.added, g.sequence); err == nil {
			err = m.task.commit(ctx, g.draft, retention, keepCheckpoint)
			m.merges.record(err)
		}
		if err != nil {
			return false, cmp.Or(stepErr, err)
		}
		m.task.count(func(c *source.Counters) { c.MergedFiles += int64(len(g.removed)) })
	}
	return g.more, cmp.Or(stepErr, g.checkMissing())
}

func keepCheckpoint(*table.Checkpoint) error { return nil }

// removeUnused deletes the files of expired snapshots and of failed commits.
func (m *maintainer) removeUnused(ctx context.Context, work *admission.Work, retention time.Duration) error {
	current := m.task.table.Load()
	if current != nil && current.NeedsExpiry(retention) { // Every commit expires snapshots, so the table is idle.
		if err := m.task.commit(ctx, current.NewDraft(), retention, keepCheckpoint); err != nil {
			return fmt.Errorf("expire snapshots: %w", err)
		}
		current = m.task.table.Load()
	}
	if current == nil {
		return nil
	}
	versions, err := current.RemoveOldVersions(ctx)
	var files int64
	// Finding unused files takes a request for each snapshot and manifest, so it is done rarely.
	if err == nil && current.Fence() != m.sweptFence && time.Since(m.sweptAt) >= min(retention/2, maxSweepInterval) {
		if files, err = current.RemoveUnused(ctx, work.Pacer(ctx)); err == nil {
			m.sweptAt, m.sweptFence = time.Now(), current.Fence()
		}
	}
	m.task.count(func(c *source.Counters) { c.RemovedFiles += versions + files })
	if err != nil {
		return fmt.Errorf("remove unused files: %w", err)
	}
	return nil
}

// merge replaces some files of a table by others with the same rows.
type merge struct {
	ctx       context.Context //nolint:containedctx // A merge lives only during one call.
	work      *admission.Work
	limits    limits
	table     *table.Table
	inventory *table.Inventory
	draft     *table.Draft
	// missing holds the URLs of the data files that the store is known to have lost. They are not in the inventory.
	missing []string

	removed []*table.File
	added   []iceberg.DataFile
	// sequence is the data sequence number of the added files.
	sequence int64
	// more is true if the merge has left work for the next one.
	more bool
}

func (g *merge) checkMissing() error {
	if len(g.missing) == 0 {
		return nil
	}
	return fmt.Errorf("the store has lost %d of the table's data files, such as %s: restore them or rebuild the table",
		len(g.missing), g.missing[0])
}

// pack merges small data files.
func (g *merge) pack() error {
	files, more := g.limits.planPacking(g.inventory.Files)
	if len(files) == 0 {
		return nil
	}
	if g.inventory.HasForeignDeletes {
		return errForeignFiles
	}
	g.sequence, g.more = slices.MaxFunc(files, bySequence).Sequence, more
	return g.rewrite(files, func(*table.File) *datafile.Filter { return nil })
}

// deletedKeys maps the hash of a key to the highest sequence number at which it was deleted.
type deletedKeys map[xxh3.Uint128]int64

// applyTo returns the filter that drops the rows or deletes of a file that a later delete has replaced.
func (d deletedKeys) applyTo(f *table.File) *datafile.Filter {
	keep := func(key []byte) bool { return d[xxh3.Hash128(key)] <= f.Sequence }
	return &datafile.Filter{Column: keyColumn, Keep: keep}
}

// fold applies equality deletes to the data files, as foldPlan describes.
func (g *merge) fold(isIdle bool) error {
	plan := g.limits.planFolding(g.inventory.Files, isIdle)
	if len(plan.deletes) == 0 {
		return nil
	}
	if g.inventory.HasForeignFiles {
		return errForeignFiles
	}
	if err := g.checkMissing(); err != nil { // The deletes must still apply to these files when they are restored.
		return err
	}
	g.sequence = plan.sequence
	deleted := deletedKeys{}
	for _, f := range plan.deletes { // They are in the order of their sequence numbers.
		err := g.visitKeys(f, func(key []byte) bool {
			deleted[xxh3.Hash128(key)] = f.Sequence
			return true
		})
		if err != nil {
			return err
		}
	}
	if !plan.isMajor {
		target, err := deleteTarget(g.table, g.draft)
		if err == nil {
			err = g.copyFiles(target, plan.deletes, deleted.applyTo)
		}
		if err != nil {
			return err
		}
		return g.rewrite(plan.data, deleted.applyTo)
	}
	affected, isComplete, err := g.findAffected(plan.data, deleted)
	if err == nil {
		err = g.rewrite(affected, deleted.applyTo)
	}
	if err != nil {
		return err
	}
	// If files remain, the deletes must stay. They no longer apply to the new files, so the next merge continues.
	g.more = !isComplete || plan.isFull
	if isComplete {
		g.removed = append(g.removed, plan.deletes...)
	}
	return nil
}

// findAffected returns the files that have a deleted row, up to the size of one merge. It reports whether that is all.
func (g *merge) findAffected(
	files []*table.File,
	deleted deletedKeys,
) (affected []*table.File, isComplete bool, _ error) {
	var size int64
	for _, f := range files {
		if size >= g.limits.mergeSize {
			return affected, false, nil
		}
		keep, isIntact := deleted.applyTo(f).Keep, true
		err := g.visitKeys(f, func(key []byte) bool {
			isIntact = keep(key)
			return isIntact
		})
		if err != nil {
			return nil, false, err
		}
		if !isIntact {
			affected, size = append(affected, f), size+f.Size
		}
	}
	return affected, true, nil
}

// visitKeys calls visit with the keys of a file, until it returns false.
func (g *merge) visitKeys(f *table.File, visit func(key []byte) bool) error {
	reader, err := datafile.Open(g.ctx, g.table.Dir, f)
	if err == nil {
		err = reader.VisitKeys(keyColumn, func(key []byte) bool { return visit(key) && g.pace() == nil })
	}
	return errors.Join(err, g.ctx.Err())
}

func (g *merge) pace() error { return g.work.Pace(g.ctx) }

// rewrite replaces data files by as few as their schemas and partitions allow.
func (g *merge) rewrite(files []*table.File, filter func(*table.File) *datafile.Filter) error {
	for _, group := range byLayout(files) {
		first := group[0]
		schema, spec := g.table.SchemaByID(first.SchemaID), g.table.SpecByID(first.SpecID)
		if schema == nil || spec == nil {
			return fmt.Errorf("another program has removed the schema or the partition spec of %s", first.URL)
		}
		layout, err := datafile.NewLayout(schema)
		if err != nil {
			return err
		}
		sorts.SortStableFunc(group, bySequence) // This keeps the rows roughly in the order of their offsets.
		target := datafile.Target{
			Dir:       g.table.Dir,
			Draft:     g.draft,
			Layout:    layout,
			Spec:      spec,
			Partition: first.Partition,
		}
		if err := g.copyFiles(target, group, filter); err != nil {
			return err
		}
	}
	return nil
}

// copyFiles replaces files by new ones for target, with the rows that pass the filter of their file.
func (g *merge) copyFiles(
	target datafile.Target,
	files []*table.File,
	filter func(*table.File) *datafile.Filter,
) error {
	writer := datafile.NewWriter(g.ctx, target)
	defer writer.Abort()
	for _, f := range files {
		reader, err := datafile.Open(g.ctx, g.table.Dir, f)
		if err == nil {
			err = reader.CopyTo(writer, filter(f), g.pace)
		}
		if err != nil {
			return err
		}
	}
	written, err := writer.Close()
	g.removed, g.added = append(g.removed, files...), append(g.added, written...)
	return err
}
