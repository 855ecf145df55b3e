package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/remote/tiering/remoteread"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

const (
	// checkInterval is the time between the checks that the cluster starts by itself. They delete nothing.
	checkInterval = 24 * time.Hour
	// checkRetryDelay replaces checkInterval after an incomplete check.
	checkRetryDelay = time.Hour
	// minOrphanAge is the age from which an orphan may be deleted, unless it is older than the cluster's restore.
	minOrphanAge = 24 * time.Hour
	// maxDamaged and maxOrphanKeys limit the findings that a broker remembers.
	maxDamaged    = 1000
	maxOrphanKeys = 100
	// parallelChecks is the number of segments that a check verifies at a time.
	parallelChecks = 4
)

// checkState holds the findings of reads and checks. It is guarded by Manager.mu.
type checkState struct {
	damaged map[kafka.UUID]damage
	// damagedObjects holds the damage that checks have found in the objects of diskless topics.
	damagedObjects []storetag.Damage
	// last is the running or the last check, or nil.
	last *storetag.CheckStatus
	// due is the time of the next periodic check, or zero if it has not been scheduled.
	due time.Time
}

type damage struct {
	storetag.Damage
	id remotemeta.Partition
	// inRestorePoint is true if the segment is no longer in the metadata, and only a restore point needs it.
	inRestorePoint bool
}

// onDamage records that an object of a segment is missing or corrupt, unless the segment has been deleted or
// the whole store is missing.
func (m *Manager) onDamage(id remotemeta.Partition, s *remotemeta.Segment, err error) {
	if m.isLive(id, s.ID) && m.confirmDamage(m.ctx, err) == nil {
		m.recordDamage(id, s, err, false)
	}
}

// confirmDamage returns an error if an object may be missing only because this is the wrong store.
func (m *Manager) confirmDamage(ctx context.Context, damage error) error {
	if errors.Is(damage, fs.ErrNotExist) {
		return m.ConfirmStore(ctx)
	}
	return nil
}

func (m *Manager) isLive(id remotemeta.Partition, segment kafka.UUID) bool {
	current := m.find(id, segment)
	return current != nil && current.State == remotemeta.CopyFinished
}

func (m *Manager) recordDamage(id remotemeta.Partition, s *remotemeta.Segment, err error, inRestorePoint bool) {
	d := damage{id: id, inRestorePoint: inRestorePoint, Damage: storetag.Damage{
		Topic:       id.Topic,
		Partition:   id.Partition,
		StartOffset: int64(s.Start),
		EndOffset:   int64(s.End),
		Reason:      err.Error(),
	}}
	if keys := m.opts.Layout.Keys(id, s); len(keys) > 0 {
		d.Key = keys[0].Name
	}
	if inRestorePoint {
		d.Reason = "in a restore point: " + d.Reason
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, known := m.checks.damaged[s.ID]; known || len(m.checks.damaged) >= maxDamaged {
		return
	}
	if m.checks.damaged == nil {
		m.checks.damaged = map[kafka.UUID]damage{}
	}
	m.checks.damaged[s.ID] = d
	m.opts.Logger.Error("A remote segment is damaged, and its damaged records are not served", "partition", id.String(),
		"startOffset", d.StartOffset, "endOffset", d.EndOffset, "store", m.opts.Store.String(), "error", d.Reason,
		"hint", "restore the object from a copy or an older version, or move consumers past these offsets")
}

// checkResults returns the damage in segments that still exist, and the status of the last check.
func (m *Manager) checkResults() ([]storetag.Damage, *storetag.CheckStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := append([]storetag.Damage{}, m.checks.damagedObjects...)
	for id, d := range m.checks.damaged {
		if d.inRestorePoint || m.isLive(d.id, id) {
			all = append(all, d.Damage)
		} else {
			delete(m.checks.damaged, id)
		}
	}
	sorts.SortStableFunc(all, func(a, b storetag.Damage) int { return cmp.Compare(a.Key, b.Key) })
	if m.checks.last == nil {
		return all, nil
	}
	return all, new(*m.checks.last)
}

// checkPeriodically starts a check if one is due. A restore leaves orphans, and a restart forgets them, so a restored
// cluster does not wait for the first interval.
func (m *Manager) checkPeriodically() {
	mayHaveOrphans := !m.restoredAt().IsZero() && m.hasReadMetadata.Load()
	m.mu.Lock()
	isIntervalOver := !m.checks.due.IsZero() && time.Now().After(m.checks.due)
	needsFirstCheck := mayHaveOrphans && m.checks.last == nil
	isDue := isIntervalOver || needsFirstCheck
	if isDue || m.checks.due.IsZero() {
		m.checks.due = time.Now().Add(checkInterval)
	}
	m.mu.Unlock()
	if isDue {
		m.StartCheck(storetag.CheckArgs{})
	}
}

// restoredAt returns the time at which the cluster's restore began, or the zero time unless one is complete.
func (m *Manager) restoredAt() time.Time {
	if restore := m.opts.Image().Restore(); restore.Stage == metadata.RestoreComplete {
		return time.UnixMilli(restore.StartedMs)
	}
	return time.Time{}
}

// StartCheck starts to compare the store with the metadata, unless a check is running. It returns the status of the
// running check. Status reports the progress.
func (m *Manager) StartCheck(args storetag.CheckArgs) storetag.CheckStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	if last := m.checks.last; last != nil && last.Finished.IsZero() {
		return *last
	}
	c := &check{m: m, status: &storetag.CheckStatus{CheckArgs: args, Started: time.Now(), OrphanKeys: []string{}}}
	m.checks.last = c.status
	if m.ctx.Err() == nil {
		m.tasks.Go(func() { c.finish(c.run(m.ctx)) })
	}
	return *c.status
}

// check is one comparison of the store with the metadata.
type check struct {
	m *Manager
	// status is guarded by Manager.mu, except for its arguments.
	status *storetag.CheckStatus
	// known holds the IDs of all segments that may have objects, and listed the hashes of the keys that exist.
	known  map[kafka.UUID]bool
	listed map[uint64]bool
}

// needed is a segment whose objects must exist.
type needed struct {
	id remotemeta.Partition
	*remotemeta.Segment
	inRestorePoint bool
}

func (c *check) update(change func(*storetag.CheckStatus)) {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	change(c.status)
}

func (c *check) finish(err error) {
	damaged, _ := c.m.checkResults()
	c.update(func(s *storetag.CheckStatus) {
		s.Finished = time.Now()
		s.Verdict = verdict.Prove(s.Started)
		if err != nil {
			s.Error = err.Error()
			s.Verdict = verdict.Unknownf("%v", err)
			c.m.checks.due = s.Finished.Add(checkRetryDelay)
		}
		if len(damaged) > 0 {
			s.Verdict = verdict.Disprove(s.Finished, "the store has %s",
				human.Count(len(damaged), "damaged offset range"))
		} else if errors.Is(err, restorepoint.ErrDamaged) || errors.Is(err, errOwnerDamaged) {
			s.Verdict = verdict.Disprove(s.Finished, "%v", err)
		}
		if err != nil && c.m.ctx.Err() == nil {
			c.m.opts.Logger.Warn("The check of the object store has failed", "error", err,
				"hint", "remove the cause, and run 'moldau store check'")
		}
		if s.DeletedOrphans > 0 {
			c.m.opts.Logger.Info("Deleted orphans from the object store on request", "objects", s.DeletedOrphans)
		}
		if s.Orphans > s.DeletedOrphans {
			c.m.opts.Logger.Warn("The object store has objects that no segment refers to", "objects", s.Orphans,
				"bytes", s.OrphanBytes,
				"hint", "'moldau store check' lists them, and 'moldau store check --delete-orphans' deletes them")
		}
	})
}

// run reads the metadata both before and after the listing. A segment must have its objects if it was finished before,
// and an object is an orphan only if neither version has its segment.
func (c *check) run(ctx context.Context) error {
	if err := c.m.ConfirmOwner(ctx); err != nil && atomicptr.Load(&c.m.owner).failure != nil {
		return err // All segments would seem to be missing from the wrong store.
	}
	if err := c.m.checkFormerOwners(ctx); err != nil {
		return err
	}
	prefix := c.m.settings().ManagerConfig["key.prefix"]
	if c.status.DeleteOrphans && prefix != "" && !strings.HasSuffix(prefix, "/") {
		return fmt.Errorf("cannot delete orphans, because the key prefix %q does not end with a slash, so the objects "+
			"of another cluster may match it: list the orphans without --delete-orphans, and review them", prefix)
	}
	c.known = map[kafka.UUID]bool{}
	c.listed = map[uint64]bool{}
	segments, err := c.readMetadata(ctx)
	if err != nil {
		return err
	}
	c.update(func(s *storetag.CheckStatus) { s.Segments = len(segments) })
	var unknown []objstore.Object
	// neighbors holds what the key prefixes of other clusters add to this one, such as "2" for "kafka2" and "kafka".
	var neighbors []string
	for object, err := range c.m.opts.Store.List(ctx, "") {
		if err != nil {
			return err
		}
		if strings.HasPrefix(object.Key, source.KeyPrefix) {
			continue // The table writer removes its own unused files.
		}
		c.update(func(s *storetag.CheckStatus) { s.Objects++ })
		c.listed[xxh3.HashString(object.Key)] = true
		if id, ok := c.m.opts.Layout.SegmentID(object.Key); ok && !c.known[id] {
			unknown = append(unknown, object)
		} else if added, ok := strings.CutSuffix(object.Key, ownerKey(1)); ok && added != "" {
			neighbors = append(neighbors, added)
		}
	}
	for _, added := range neighbors {
		unknown = slices.DeleteFunc(unknown, func(o objstore.Object) bool { return strings.HasPrefix(o.Key, added) })
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelChecks)
	for _, s := range segments {
		group.Go(func() error { return c.checkSegment(groupCtx, s) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if _, err := c.readMetadata(ctx); err != nil {
		return err
	}
	for _, object := range unknown {
		if err := c.checkOrphan(ctx, object); err != nil {
			return err
		}
	}
	return c.checkDiskless(ctx)
}

// ObjectCheck holds the arguments of Options.CheckObjects.
type ObjectCheck struct {
	// Verify makes the check download the objects. It always verifies those whose keys are in Suspects.
	Verify   bool
	Suspects map[string]bool
	// Report is called for each damaged batch. An error ends the check.
	Report func(storetag.Damage) error
}

// checkDiskless checks the objects of diskless topics. Only a complete check replaces the earlier findings.
func (c *check) checkDiskless(ctx context.Context) error {
	var found []storetag.Damage
	args := ObjectCheck{Verify: c.status.Verify, Suspects: map[string]bool{}, Report: func(d storetag.Damage) error {
		if err := c.m.ConfirmStore(ctx); err != nil {
			return err
		}
		found = append(found, d)
		if len(found) >= maxDamaged {
			return errors.New("too many diskless records are damaged to list them all")
		}
		return nil
	}}
	earlier := c.m.checks.damagedObjects // Only the running check changes it.
	for _, d := range earlier {
		args.Suspects[d.Key] = true
	}
	checked, err := c.m.opts.CheckObjects(ctx, args)
	if len(found) > 0 {
		c.m.opts.Logger.Error("Objects of diskless topics are missing or damaged", "batches", len(found),
			"first", found[0].Key, "hint", "'moldau store status' lists their offsets")
	}
	for _, d := range earlier {
		isSame := func(other storetag.Damage) bool { return other.IsSame(d) }
		if err != nil && len(found) < maxDamaged && !slices.ContainsFunc(found, isSame) {
			found = append(found, d)
		}
	}
	c.update(func(s *storetag.CheckStatus) {
		s.DisklessObjects = checked
		c.m.checks.damagedObjects = found
	})
	return err
}

// readMetadata adds all segments to c.known, and returns those that must be intact.
func (c *check) readMetadata(ctx context.Context) (all []needed, _ error) {
	if err := c.m.meta.SyncAll(ctx); err != nil {
		return nil, err
	}
	isNeeded := map[kafka.UUID]bool{}
	add := func(s needed) {
		c.known[s.ID] = true
		if !isNeeded[s.ID] && (s.inRestorePoint || s.State == remotemeta.CopyFinished) {
			all = append(all, s)
			isNeeded[s.ID] = true
		}
	}
	c.m.meta.Read(func(x *remotemeta.Index) {
		for id, segments := range x.All() {
			for _, s := range segments {
				add(needed{id: id, Segment: s})
			}
		}
	})
	if c.m.opts.Referenced == nil {
		return all, nil
	}
	err := c.m.opts.Referenced(ctx, func(id remotemeta.Partition, s *remotemeta.Segment) { add(needed{id, s, true}) })
	return all, err
}

func (c *check) checkSegment(ctx context.Context, s needed) error {
	var err error
	for _, key := range c.m.opts.Layout.Keys(s.id, s.Segment) {
		if err == nil && !key.Optional && !c.listed[xxh3.HashString(key.Name)] {
			err = c.checkExists(ctx, key.Name)
		}
	}
	if err == nil && c.status.Verify {
		var remote *remoteread.Segment
		if remote, err = c.m.cache.Open(ctx, s.id, s.Segment); err == nil {
			err = remote.Verify(ctx)
		}
	}
	switch {
	case err == nil && c.status.Verify:
		c.update(func(*storetag.CheckStatus) { delete(c.m.checks.damaged, s.ID) })
	case !remoteread.IsDamage(err) && err != nil:
		return err
	case err != nil && (s.inRestorePoint || c.m.isLive(s.id, s.ID)):
		if err := c.m.confirmDamage(ctx, err); err != nil {
			return err
		}
		c.m.recordDamage(s.id, s.Segment, err, s.inRestorePoint)
	}
	c.update(func(s *storetag.CheckStatus) { s.Checked++ })
	return nil
}

// checkExists reads an object directly, because a listing may be out of date.
func (c *check) checkExists(ctx context.Context, key string) error {
	r, err := c.m.opts.Store.Open(ctx, key, 0, 1)
	if err != nil {
		return err
	}
	return r.Close()
}

func (c *check) checkOrphan(ctx context.Context, object objstore.Object) error {
	if id, _ := c.m.opts.Layout.SegmentID(object.Key); c.known[id] {
		return nil
	}
	if err := c.checkExists(ctx, object.Key); errors.Is(err, fs.ErrNotExist) {
		return nil // The segment was uploaded and deleted during the check.
	} else if err != nil {
		return err
	}
	c.update(func(s *storetag.CheckStatus) {
		s.Orphans++
		s.OrphanBytes += object.Size
		if len(s.OrphanKeys) < maxOrphanKeys {
			s.OrphanKeys = append(s.OrphanKeys, object.Key)
		}
	})
	if !c.status.DeleteOrphans || !isOldOrphan(object.Modified, c.m.restoredAt()) {
		return nil
	}
	if err := c.m.ConfirmOwner(ctx); err != nil {
		return fmt.Errorf("cannot delete orphans: %w", err)
	}
	if err := c.m.opts.Store.Delete(ctx, object.Key); err != nil {
		return err
	}
	c.update(func(s *storetag.CheckStatus) { s.DeletedOrphans++ })
	return nil
}

// isOldOrphan reports whether an orphan is old enough to be deleted. modified is zero if the listing has no time.
func isOldOrphan(modified, restoredAt time.Time) bool {
	return !modified.IsZero() && (time.Since(modified) >= minOrphanAge || modified.Before(restoredAt))
}
