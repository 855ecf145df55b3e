package restorepoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore"
)

const (
	prefix       = "_moldau/restore-points/"
	markerName   = "started"
	manifestName = "manifest.json"
	// completedName is created after the manifest and deleted before it, so it proves that a manifest has been lost.
	completedName = "completed"

	maxManifestSize = 64 << 20

	// MaxDuration limits the duration of a backup. An older point without a manifest is abandoned.
	MaxDuration = 6 * time.Hour
	// maxClockSkew is the largest difference between the clocks of two brokers that is known to be safe.
	maxClockSkew = 5 * time.Minute
)

func keyOf(id, name string) string { return prefix + id + "/" + name }

// Point is a restore point in any state.
type Point struct {
	ID      string
	Started time.Time
	// Manifest is nil if the point is incomplete or damaged. It must not be modified.
	Manifest *Manifest
	// Damage says why the manifest of a completed point cannot be used. It matches ErrDamaged.
	Damage error
	// listed is the manifest's entry in the listing that preceded its last read.
	listed objstore.Object
}

// Catalog tracks the restore points in a store. It is safe for concurrent use.
type Catalog struct {
	store objstore.Store

	// refreshing is held during a refresh, and guards lastRefresh. refreshes counts the refreshes that have begun, and
	// lastRefresh is the number of the last successful one.
	refreshing  *semaphore.Weighted
	refreshes   atomic.Int64
	lastRefresh int64

	mu     sync.Mutex // mu guards points.
	points map[string]Point
}

// NewCatalog returns a Catalog that knows no points until Refresh is called.
func NewCatalog(store objstore.Store) *Catalog {
	return &Catalog{store: store, refreshing: semaphore.NewWeighted(1), points: map[string]Point{}}
}

// Refresh updates the catalog from a listing that begins after the call. Concurrent callers share a listing. It
// reads a valid manifest again only if its size or time in the listing has changed.
func (c *Catalog) Refresh(ctx context.Context) error { return c.refresh(ctx, false) }

// Reload is like Refresh, but reads all manifests. It also finds damage that a listing does not show.
func (c *Catalog) Reload(ctx context.Context) error { return c.refresh(ctx, true) }

func (c *Catalog) refresh(ctx context.Context, readsAll bool) error {
	begunBefore := c.refreshes.Load()
	if err := c.refreshing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.refreshing.Release(1)
	if c.lastRefresh > begunBefore && !readsAll {
		return nil
	}
	number := c.refreshes.Add(1)
	listed, err := c.list(ctx, prefix)
	if err != nil {
		return err
	}
	for id := range listed {
		c.Announce(id)
	}
	for _, p := range c.Points() {
		o, ok := listed[p.ID][manifestName]
		if readsAll || p.Manifest == nil || !ok || o.Size != p.listed.Size || !o.Modified.Equal(p.listed.Modified) {
			if err := c.examine(ctx, p, listed[p.ID]); err != nil {
				return err
			}
		}
	}
	c.lastRefresh = number
	return nil
}

// listing holds the objects of a point by their names.
type listing map[string]objstore.Object

// list returns the objects whose keys begin with keyPrefix, by the ID of their point.
func (c *Catalog) list(ctx context.Context, keyPrefix string) (map[string]listing, error) {
	points := map[string]listing{}
	for object, err := range c.store.List(ctx, keyPrefix) {
		if err != nil {
			return nil, fmt.Errorf("list the restore points: %w", err)
		}
		if id, name, ok := strings.Cut(strings.TrimPrefix(object.Key, prefix), "/"); ok {
			if points[id] == nil {
				points[id] = listing{}
			}
			points[id][name] = object
		}
	}
	return points, nil
}

// examine updates a point by reading its objects, because a listing may omit new ones.
func (c *Catalog) examine(ctx context.Context, p Point, listed listing) error {
	p.Manifest, p.Damage, p.listed = nil, nil, listed[manifestName]
	data, err := c.read(ctx, keyOf(p.ID, manifestName), maxManifestSize)
	switch {
	case err == nil:
		if p.Manifest, err = decodeManifest(p.ID, data); err != nil {
			p.Damage = fmt.Errorf("%w: %s cannot be used: %w", ErrDamaged, keyOf(p.ID, manifestName), err)
			err = nil
		}
	case errors.Is(err, fs.ErrNotExist) && len(listed) > 0:
		var isLost bool
		isLost, err = c.isStillCompleted(ctx, p.ID, listed)
		if isLost {
			p.Damage = fmt.Errorf("%w: the object %s is missing", ErrDamaged, keyOf(p.ID, manifestName))
		}
	case errors.Is(err, fs.ErrNotExist):
		_, err = c.read(ctx, keyOf(p.ID, markerName), 1)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		c.points[p.ID] = p
	case errors.Is(err, fs.ErrNotExist):
		delete(c.points, p.ID)
	default:
		return fmt.Errorf("read the restore point %s: %w", p.ID, err)
	}
	return nil
}

// isStillCompleted reports whether a point was marked as completed both in an earlier listing and now. Its manifest
// must then have existed in between, because neither its backup nor its deletion was running.
func (c *Catalog) isStillCompleted(ctx context.Context, id string, listed listing) (bool, error) {
	if _, ok := listed[completedName]; !ok {
		return false, nil
	}
	_, err := c.read(ctx, keyOf(id, completedName), 1)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// read returns at most the first limit bytes of an object.
func (c *Catalog) read(ctx context.Context, key string, limit int64) ([]byte, error) {
	r, err := c.store.Open(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(io.LimitReader(r, limit))
}

// Announce adds a point that exists in the store, but that listings may not show yet. It reports whether the ID is
// valid.
func (c *Catalog) Announce(id string) bool {
	started, ok := parseID(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.points[id]; ok && !known {
		c.points[id] = Point{ID: id, Started: started}
	}
	return ok
}

// Points returns all known points, newest first.
func (c *Catalog) Points() []Point {
	c.mu.Lock()
	defer c.mu.Unlock()
	return sorts.SortedFunc(maps.Values(c.points), func(a, b Point) int { return strings.Compare(b.ID, a.ID) })
}

// Newest returns the manifest of the newest complete point, or nil if there is none.
func (c *Catalog) Newest() *Manifest {
	for _, p := range c.Points() {
		if p.Manifest != nil {
			return p.Manifest
		}
	}
	return nil
}

// Describe returns the complete and the damaged points, newest first. The result is not nil.
func (c *Catalog) Describe() []storetag.RestorePoint {
	described := []storetag.RestorePoint{}
	for _, p := range c.Points() {
		if p.Manifest != nil {
			described = append(described, p.Manifest.RestorePoint)
		} else if p.Damage != nil {
			described = append(described, storetag.RestorePoint{ID: p.ID, Time: p.Started, Damage: p.Damage.Error()})
		}
	}
	return described
}

// Needs reports whether a known point may refer to a segment, given the times at which its upload and its deletion
// began. That is the case if the segment was alive at some time during the backup.
func (c *Catalog) Needs(created, deleted time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.points {
		completed := p.Started.Add(MaxDuration)
		if p.Manifest != nil {
			completed = p.Manifest.Completed
		}
		if created.Before(completed.Add(maxClockSkew)) && deleted.After(p.Started.Add(-maxClockSkew)) {
			return true
		}
	}
	return false
}

// Expired returns the IDs of the points that are older than retention, except for the newest complete one. It includes
// an incomplete point only if its backup can no longer be running.
func (c *Catalog) Expired(now time.Time, retention time.Duration) (ids []string) {
	sawComplete := false
	for _, p := range c.Points() {
		limit := MaxDuration + maxClockSkew
		switch {
		case p.Manifest != nil && !sawComplete:
			sawComplete = true
			continue
		case p.Manifest != nil:
			limit = retention
		case p.Damage != nil:
			limit = max(limit, retention) // A newer version of Moldau may be able to read the point.
		}
		if now.Sub(p.Started) > limit {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// Begin creates an incomplete point. It fails if the point exists.
func (c *Catalog) Begin(ctx context.Context, id string) error {
	if _, err := c.Write(ctx, id, markerName, nil); err != nil {
		return err
	}
	c.Announce(id)
	return nil
}

// Write adds an object to an incomplete point.
func (c *Catalog) Write(ctx context.Context, id, name string, data []byte) (Object, error) {
	if err := c.store.Create(ctx, keyOf(id, name), bytes.NewReader(data), int64(len(data))); err != nil {
		return Object{}, fmt.Errorf("write the restore point: %w", err)
	}
	return Object{Name: name, Size: int64(len(data)), SHA256: checksum(data)}, nil
}

// Complete writes the manifest of a point. The next Refresh shows the point as complete.
func (c *Catalog) Complete(ctx context.Context, m *Manifest) error {
	data, err := m.encode()
	if err == nil {
		_, err = c.Write(ctx, m.ID, manifestName, data)
	}
	if err == nil {
		// The point can be restored without the marker, and other brokers may already rely on it.
		_, _ = c.Write(ctx, m.ID, completedName, nil)
	}
	return err
}

// Read returns the verified content of an object of a point.
func (c *Catalog) Read(ctx context.Context, id string, o Object) ([]byte, error) {
	key := keyOf(id, o.Name)
	data, err := c.read(ctx, key, o.Size+1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w: the object %s is missing", ErrDamaged, key)
	case err != nil:
		return nil, fmt.Errorf("read the restore point %s: %w", id, err)
	case checksum(data) != o.SHA256:
		return nil, fmt.Errorf("%w: the object %s has a wrong checksum", ErrDamaged, key)
	}
	return data, nil
}

// Delete removes a point. It deletes the manifest before the content, so that a partly deleted point is incomplete. The
// next Refresh forgets the point.
func (c *Catalog) Delete(ctx context.Context, id string) error {
	listed, err := c.list(ctx, keyOf(id, ""))
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(sorts.SortedKeys(listed[id]), func(name string) bool {
		return name == completedName || name == manifestName || name == markerName
	})
	for _, name := range slices.Concat([]string{completedName, manifestName}, others, []string{markerName}) {
		if err := c.store.Delete(ctx, keyOf(id, name)); err != nil {
			return fmt.Errorf("delete the restore point %s: %w", id, err)
		}
	}
	return nil
}
