package tiering

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore"
)

// A store belongs to one cluster at a time. The objects _moldau/owners/1, _moldau/owners/2 and so on name its owners,
// and the last one is the current owner. Each is written once, with a conditional request, so two clusters cannot both
// succeed. The first cluster that uses a store creates the first object, and each restore creates the next.
//
// One broker of the owner also replaces the object _moldau/heartbeat every few seconds. A restore reads it to find out
// whether the owner is still running. Its first line is the time, and its second one names the broker and its process.

const (
	heartbeatKey      = "_moldau/heartbeat"
	heartbeatInterval = 5 * time.Second
	// startupCheckTimeout limits how long an unavailable store delays the start of a broker.
	startupCheckTimeout = 3 * time.Second
	maxMarkerSize       = 4 << 10
)

func ownerKey(generation int) string { return fmt.Sprint("_moldau/owners/", generation) }

// ownerObject is the content of an owner object.
type ownerObject struct {
	owner
	// ClaimID is a random value that tells this store from others with the same owner (see claim.go).
	ClaimID string `json:"claimId,omitempty"`
	UsedNumbers
}

// UsedNumbers holds the highest leader epoch and the next producer ID that a cluster had when it became an owner. Those
// of a cluster from copied log directories are far above those of its predecessors.
type UsedNumbers struct {
	LeaderEpoch kafka.LeaderEpoch `json:"leaderEpoch,omitempty"`
	ProducerID  kafka.ProducerID  `json:"producerId,omitempty"`
}

// owner identifies a cluster. The topic ID tells apart clusters that were given the same cluster ID.
type owner struct {
	ClusterID       string `json:"clusterId"`
	MetadataTopicID string `json:"metadataTopicId"`
}

// ownership is what a broker knows about the owner of its store.
type ownership struct {
	// generation is the number of the last owner object that has been read, and current is its content.
	generation int
	current    owner
	claimID    string
	// content is the text of that object, from which an operator can repair it.
	content string
	// used has the highest numbers in any owner object.
	used UsedNumbers
	// wasOwner is true if any owner object names this cluster.
	wasOwner bool
	// err says why the cluster must not write to the store. It is nil for the owner.
	err error
	// failure is the error of the last attempt to reach the store, or nil.
	failure error
}

var (
	// ErrForeignStore indicates that the store belongs to a cluster that has nothing to do with this one.
	ErrForeignStore = errors.New("the store belongs to another cluster")
	// ErrOriginalOwns indicates that this cluster is a marked copy of the owner. It matches ErrForeignStore.
	ErrOriginalOwns = fmt.Errorf("%w, of which this one is a copy", ErrForeignStore)
	// ErrOwnerRunning indicates that a restore must not take over the store, because its owner is running.
	ErrOwnerRunning = errors.New("the cluster that owns the store is still running")
	errOwnerDamaged = errors.New("the record of the store's owner is damaged")
	errReadOnly     = errors.New("moldau.store.read.only is set")
	errUnchecked    = errors.New("the owner of the store has not been checked yet")
	errTwin         = errors.New("a second cluster with the same ID writes to the store")
)

// CheckWritable returns an error unless this cluster owns the store and may write to it. It does not block.
func (m *Manager) CheckWritable() error {
	if m.settings().ReadOnly {
		return errReadOnly
	}
	switch o := atomicptr.Load(&m.owner); {
	case errors.Is(o.failure, errWrongStore):
		return o.failure
	case o.err == nil && !m.claim.isConfirmed.Load():
		return errUnchecked
	default:
		return o.err
	}
}

// PrepareUpload is like CheckWritable, for an upload that a client waits for. If the broker has started without finding
// the store's owner, PrepareUpload looks for it instead of failing until the next periodic check.
func (m *Manager) PrepareUpload(ctx context.Context) error {
	switch err := m.CheckWritable(); {
	case errors.Is(err, errUnchecked), errors.Is(err, errWrongStore):
		return m.ConfirmOwner(ctx)
	case err != nil:
		return cmp.Or(m.Health(), err)
	}
	return nil
}

// OwnerFailure returns the error of the last attempt to read the store's owner, or nil.
func (m *Manager) OwnerFailure() error { return atomicptr.Load(&m.owner).failure }

// CheckOwner returns ErrForeignStore if the broker must not start. It returns nil if the store is unavailable, because
// the broker can still serve its local records.
func (m *Manager) CheckOwner(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startupCheckTimeout)
	defer cancel()
	// Only a cluster without remote metadata claims the store now, because the metadata cannot be read before the
	// start.
	isNew := m.opts.Replicas.Image().Topic(kafka.RemoteLogMetadataTopic) == nil && !m.isRestoring()
	err := m.updateOwner(ctx, func(o *ownership) (bool, error) { return o.generation == 0 && isNew, nil })
	if errors.Is(err, ErrForeignStore) && !m.isRestoring() {
		return err
	}
	return nil
}

// ConfirmOwner reads the owner objects, claims a store that has none, and then returns the result of CheckWritable. A
// restore claims no such store, because its URL must be wrong.
func (m *Manager) ConfirmOwner(ctx context.Context) error {
	return m.updateOwner(ctx, func(o *ownership) (bool, error) {
		if o.generation > 0 || m.isRestoring() {
			return false, nil
		}
		if err := m.meta.SyncAll(ctx); err != nil {
			return false, err
		}
		var err error
		m.meta.Read(func(x *remotemeta.Index) {
			for _, segments := range x.All() {
				if slices.ContainsFunc(segments, (*remotemeta.Segment).ByMoldau) {
					err = m.wrongStoreError(1)
				}
			}
		})
		return err == nil, err
	})
}

func (m *Manager) wrongStoreError(generation int) error {
	return fmt.Errorf("%v %w, because the object %s is missing: check the URL, and that a directory is mounted and "+
		"shared by all brokers; to move a store, copy all its objects",
		m.opts.Store, errWrongStore, ownerKey(generation))
}

// checkSameStore returns an error if the last known owner object is gone or has changed. The mount point of a directory
// store looks like an empty store, and must not receive the only copy of any records.
func (m *Manager) checkSameStore(ctx context.Context) error {
	o := atomicptr.Load(&m.owner)
	if o.generation == 0 {
		return nil
	}
	found, _, err := m.readOwner(ctx, o.generation)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return m.wrongStoreError(o.generation)
	case errors.Is(err, errOwnerDamaged):
		return fmt.Errorf("%w; its content was %s", err, o.content)
	case err == nil && (found.owner != o.current || cmp.Or(found.ClaimID, legacyClaimID) != o.claimID):
		return fmt.Errorf("%v %w, because the object %s has changed: check the URL and the mount; its content was %s",
			m.opts.Store, errWrongStore, ownerKey(o.generation), o.content)
	}
	return err
}

// readOwner returns an owner object and its text. The error matches fs.ErrNotExist if the object is missing, and
// errOwnerDamaged if it cannot be parsed.
func (m *Manager) readOwner(ctx context.Context, generation int) (o ownerObject, data []byte, err error) {
	key := ownerKey(generation)
	if data, err = objstore.ReadAll(ctx, m.opts.Store, key, maxMarkerSize); err != nil {
		return o, nil, err
	}
	if err := json.Unmarshal(data, &o); err != nil {
		return o, nil, fmt.Errorf("%w: the object %s in %v cannot be parsed: %w",
			errOwnerDamaged, key, m.opts.Store, err)
	}
	return o, data, nil
}

// checkFormerOwners returns an error unless the objects of all former owners are intact. A broker reads them at its
// start, and so does a restore.
func (m *Manager) checkFormerOwners(ctx context.Context) error {
	for generation := 1; generation <= m.FormerOwners(); generation++ {
		if _, _, err := m.readOwner(ctx, generation); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: the object %s in %v is missing", errOwnerDamaged, ownerKey(generation), m.opts.Store)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// ConfirmStore returns an error if the broker may be looking at another store than its cluster's, such as an unmounted
// directory. The absence of an object then proves nothing. ConfirmStore reads one object.
func (m *Manager) ConfirmStore(ctx context.Context) error {
	if err := m.OwnerFailure(); errors.Is(err, errWrongStore) && !m.claim.isConfirmed.Load() {
		return err
	}
	return m.checkSameStore(ctx)
}

// ConfirmUpload returns an error if an object that is being written must not be the only copy of any records. It
// accesses only a directory store, whose reads are free.
func (m *Manager) ConfirmUpload(ctx context.Context) error {
	if location, err := objstore.ParseURL(m.settings().URL); err == nil && location.Scheme == objstore.File {
		return cmp.Or(m.CheckWritable(), m.checkSameStore(ctx))
	}
	return m.CheckWritable()
}

// TakeOver makes this cluster the owner of the store, unless it is read-only. The former owner stops writing within
// seconds. TakeOver also creates __remote_log_metadata, and can be repeated. If this cluster has never been the owner,
// TakeOver first calls check, and returns its error.
func (m *Manager) TakeOver(ctx context.Context, check func(context.Context) error) error {
	err := m.updateOwner(ctx, func(o *ownership) (bool, error) {
		if o.wasOwner {
			return false, nil
		}
		err := check(ctx)
		return err == nil, err
	})
	if errors.Is(err, errReadOnly) {
		return nil
	}
	return err
}

// FormerOwners returns the number of clusters that have owned the store before its current owner, as far as this broker
// knows. It is exact after TakeOver, unless the cluster is read-only.
func (m *Manager) FormerOwners() int { return max(atomicptr.Load(&m.owner).generation-1, 0) }

// UsedNumbers returns the highest numbers of all owners. It is exact when FormerOwners is.
func (m *Manager) UsedNumbers() UsedNumbers { return atomicptr.Load(&m.owner).used }

// ownNumbers returns the numbers for this cluster's owner object.
func (m *Manager) ownNumbers() UsedNumbers {
	image := m.opts.Replicas.Image()
	used := UsedNumbers{ProducerID: image.NextProducerID()}
	for t := range image.Topics() {
		for _, p := range t.Partitions() {
			used.LeaderEpoch = max(used.LeaderEpoch, p.LeaderEpoch)
		}
	}
	return used
}

// claimRule reports whether this cluster must add itself as the owner after the last one in o.
type claimRule func(o *ownership) (bool, error)

func (m *Manager) updateOwner(ctx context.Context, shouldClaim claimRule) error {
	before := atomicptr.Load(&m.owner)
	o := *before
	o.failure = m.refreshOwner(ctx, &o, shouldClaim)
	for o.generation >= before.generation && !atomicptr.CompareAndSwap(&m.owner, before, &o) {
		before = atomicptr.Load(&m.owner)
	}
	if o.failure != nil {
		return o.failure
	}
	return m.CheckWritable()
}

// refreshOwner brings o up to date, and compares the store with the cluster's claim.
func (m *Manager) refreshOwner(ctx context.Context, o *ownership, shouldClaim claimRule) error {
	if m.opts.Replicas.Image().Topic(kafka.RemoteLogMetadataTopic) == nil {
		if err := m.opts.CreateTopic(ctx); err != nil {
			return err
		}
	}
	topic := m.opts.Replicas.Image().Topic(kafka.RemoteLogMetadataTopic)
	if topic == nil {
		return fmt.Errorf("the topic %s does not exist yet", kafka.RemoteLogMetadataTopic)
	}
	self := owner{ClusterID: m.opts.ClusterID, MetadataTopicID: topic.ID.String()}
	if m.settings().ReadOnly {
		// A read-only cluster does not need to own the store, but Health must show whether the store responds.
		if _, err := objstore.ReadAll(ctx, m.opts.Store, ownerKey(1), maxMarkerSize); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	switch err := m.readOwners(ctx, o, self, shouldClaim); {
	case errors.Is(err, errWrongStore):
		_ = m.confirmClaim(ctx, self, "") // If this report fails, the next check repeats it.
		return err
	case err == nil && o.current == self:
		return m.confirmClaim(ctx, self, o.claimID)
	default:
		return err
	}
}

// readOwners reads the new owner objects into o. It adds this cluster as the next owner if shouldClaim returns true.
func (m *Manager) readOwners(ctx context.Context, o *ownership, self owner, shouldClaim claimRule) error {
	store := m.opts.Store
	// Read the claim before the store, which then must have the owner object.
	isClaimed := m.opts.Image().StoreClaim().Owner == self.String()
	for {
		next, data, err := m.readOwner(ctx, o.generation+1)
		if errors.Is(err, fs.ErrNotExist) {
			if isClaimed && o.generation == 0 {
				return m.wrongStoreError(1)
			}
			if claim, err := shouldClaim(o); !claim {
				return cmp.Or(err, m.checkSameStore(ctx))
			}
			next = ownerObject{self, kafka.NewUUID().String(), m.ownNumbers()}
			data, _ = json.Marshal(next) // The encoding cannot fail for strings and numbers.
			err = store.Create(ctx, ownerKey(o.generation+1), bytes.NewReader(data), int64(len(data)))
			if errors.Is(err, fs.ErrExist) {
				next, data, err = m.readOwner(ctx, o.generation+1)
			}
		}
		if err != nil {
			return err
		}
		o.content = string(data)
		o.generation++
		o.current = next.owner
		o.wasOwner = o.wasOwner || next.owner == self
		o.used = UsedNumbers{max(o.used.LeaderEpoch, next.LeaderEpoch), max(o.used.ProducerID, next.ProducerID)}
		o.err = m.ownerError(o, self)
		o.claimID = cmp.Or(next.ClaimID, legacyClaimID)
	}
}

func (m *Manager) ownerError(o *ownership, self owner) error {
	switch {
	case o.current == self:
		return nil
	case o.wasOwner:
		return fmt.Errorf("cluster %s was restored from %v and has taken it over, so this cluster no longer writes to "+
			"it: shut down this cluster, because the new one may delete its remote records",
			o.current.ClusterID, m.opts.Store)
	case o.current.MetadataTopicID == self.MetadataTopicID:
		return fmt.Errorf("%w: to try the copy without changing %v, set moldau.store.read.only=true; to replace "+
			"cluster %s, stop it, and run 'moldau format --from-copy --take-over-store' with another new cluster ID "+
			"on all nodes of the copy", ErrOriginalOwns, m.opts.Store, o.current.ClusterID)
	case o.current.ClusterID == self.ClusterID:
		return fmt.Errorf("%w: %v was written by a cluster that had the same ID, but other disks: use another prefix, "+
			"or run 'moldau restore' with new log directories", ErrForeignStore, m.opts.Store)
	default:
		return fmt.Errorf("%w: %v is used by cluster %s, and this is cluster %s: use another prefix, or run "+
			"'moldau restore' with new log directories", ErrForeignStore, m.opts.Store, o.current.ClusterID,
			self.ClusterID)
	}
}

// Health returns the reason why the broker cannot use its store, or nil.
func (m *Manager) Health() error {
	o := atomicptr.Load(&m.owner)
	if o.failure != nil || m.settings().ReadOnly {
		return o.failure
	}
	if last := atomicptr.Load(&m.heartbeatErr); o.err == nil && last != nil {
		return *last
	}
	return o.err
}

// runOwnership checks the owner and writes the heartbeat periodically, and logs when the store fails or recovers.
func (m *Manager) runOwnership() {
	var reported string
	beat := heartbeat{process: kafka.NewUUID().String()}
	for delay := time.Second; m.awaitOwnerCheck(delay); {
		wasWritable := m.CheckWritable() == nil
		if m.ConfirmOwner(m.ctx) == nil && m.IsLowestBroker() {
			atomicptr.Store(&m.heartbeatErr, new(m.writeHeartbeat(m.ctx, &beat)))
			m.checkPeriodically()
		} else {
			atomicptr.Store(&m.heartbeatErr, nil)
		}
		switch err := m.Health(); {
		case m.ctx.Err() != nil, m.isRestoring():
		case errors.Is(err, errTwin) && reported != err.Error():
			reported = err.Error()
			m.opts.Logger.Error("Two clusters write to the object store", "store", m.opts.Store.String(), "error", err)
		case err != nil && reported == "":
			reported = err.Error()
			m.opts.Logger.Error("Cannot write to the object store, so records stay on disk", "error", err)
		case err == nil && reported != "":
			reported = ""
			m.opts.Logger.Info("The object store works again", "store", m.opts.Store.String())
		}
		delay = heartbeatInterval
		if atomicptr.Load(&m.owner).generation == 0 && !m.settings().ReadOnly {
			delay = time.Second
		}
		if !wasWritable && m.CheckWritable() == nil {
			m.restartMaintenance()
		}
	}
}

// awaitOwnerCheck waits for the delay, or until a store is claimed. It reports false if the Manager is closing.
func (m *Manager) awaitOwnerCheck(delay time.Duration) bool {
	select {
	case <-time.After(delay):
	case <-m.claim.appeared:
	case <-m.ctx.Done():
	}
	return m.ctx.Err() == nil
}

// restartMaintenance makes all replicas look for work at the next scan.
func (m *Manager) restartMaintenance() {
	for _, p := range m.sortedPartitions() {
		t := p.currentTerm()
		p.mu.Lock()
		t.seen = trigger{}
		p.mu.Unlock()
	}
}

// IsLowestBroker reports whether this broker runs the cluster-wide jobs on the object store. That is the broker of
// metadata.Image.JobBroker. A fenced broker also runs them if it would be that broker once it is unfenced, so that it
// writes the store's heartbeat while it starts.
func (m *Manager) IsLowestBroker() bool {
	chosen := m.opts.Replicas.Image().JobBroker()
	return chosen == kafka.NoNode || m.opts.NodeID <= chosen
}

// heartbeat is what a broker knows about its own heartbeats.
type heartbeat struct {
	process    string
	hasWritten bool
}

// writeHeartbeat replaces the heartbeat. It returns an error if another process with the same node ID has written one
// since this process has. A copy of all log directories is then running, which the owner objects cannot show.
func (m *Manager) writeHeartbeat(ctx context.Context, own *heartbeat) error {
	node := fmt.Sprintf("\nnode %d process ", m.opts.NodeID)
	last, _ := objstore.ReadAll(ctx, m.opts.Store, heartbeatKey, maxMarkerSize) // The next round checks again.
	_, process, isSameNode := strings.Cut(string(last), node)
	hasTwin := own.hasWritten && isSameNode && strings.TrimSpace(process) != own.process
	text := time.Now().UTC().Format(time.RFC3339Nano) + node + own.process + "\n"
	if err := m.opts.Store.Replace(ctx, heartbeatKey, []byte(text)); err != nil {
		return err
	}
	own.hasWritten = true
	if hasTwin {
		return fmt.Errorf("%w, and each can delete records of the other: stop the one that was started from a copy, "+
			"and run 'moldau format --from-copy' on its nodes", errTwin)
	}
	return nil
}

// removeHeartbeat spares a later restore the wait in AwaitAbandoned, if this is the last broker that shuts down.
func (m *Manager) removeHeartbeat(ctx context.Context) {
	for b := range m.opts.Replicas.Image().Brokers() {
		if !b.Fenced && b.ID != m.opts.NodeID {
			return
		}
	}
	if m.CheckWritable() == nil && m.Health() == nil {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = m.opts.Store.Delete(ctx, heartbeatKey) // After a failure, a restore only takes a few seconds longer.
	}
}

// AwaitAbandoned returns ErrOwnerRunning if the cluster that owns a store is running. It takes up to 12 seconds if that
// cluster has stopped only minutes ago.
func AwaitAbandoned(ctx context.Context, store objstore.Store, logger *slog.Logger) error {
	const watchTime, maxClockSkew = 2*heartbeatInterval + 2*time.Second, 5 * time.Minute
	first, err := objstore.ReadAll(ctx, store, heartbeatKey, maxMarkerSize)
	line, _, _ := strings.Cut(string(first), "\n")
	at, parseErr := time.Parse(time.RFC3339Nano, line)
	isStale := err == nil && parseErr == nil && time.Since(at) > maxClockSkew
	if errors.Is(err, fs.ErrNotExist) || isStale {
		return nil
	}
	if err == nil {
		logger.Info("Checking that the original cluster has stopped", "lastHeartbeat", at, "takes", watchTime.String())
	}
	for deadline := time.Now().Add(watchTime); err == nil && time.Now().Before(deadline); {
		var latest []byte
		if err = pause.For(ctx, time.Second); err == nil {
			latest, err = objstore.ReadAll(ctx, store, heartbeatKey, maxMarkerSize)
		}
		if err == nil && !bytes.Equal(latest, first) {
			return fmt.Errorf("%w: stop it first, or test the restore with --read-only and new log directories",
				ErrOwnerRunning)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
