package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

const (
	// maintenanceInterval is the longest time between two listings of the restore points.
	maintenanceInterval = time.Minute
	// settleTime is the delay of a periodic backup after the start of the broker and after a failed backup, unless
	// moldau.backup.interval.ms is shorter.
	settleTime = 5 * time.Minute
	// statusTimeout limits how long Status waits for the store.
	statusTimeout = 5 * time.Second
)

// GroupCoordinator is the part of group.Service that saves and restores the offsets of groups.
type GroupCoordinator interface {
	PartitionOf(id string) kafka.TopicPartition
	SaveCommits(ctx context.Context) ([]group.Saved, error)
	SaveShareOffsets(ctx context.Context) ([]group.Saved, error)
	Restore(ctx context.Context, saved group.Saved) error
}

// Options configures a Service. All fields are required.
type Options struct {
	NodeID       kafka.NodeID
	ClusterID    string
	Tier         *tiering.Manager
	Catalog      *restorepoint.Catalog
	Replicas     *replica.Manager
	Groups       GroupCoordinator
	Transactions *txn.Service
	Metadata     *loader.Loader
	Controller   channel.Controller
	BrokerEpoch  func() kafka.BrokerEpoch
	// CurrentImage returns an image with all metadata that was committed before the call.
	CurrentImage func(context.Context) (*metadata.Image, error)
	// Brokers configures the connections to other brokers.
	Brokers peer.Options
	// CreateTopic creates an internal topic unless it exists.
	CreateTopic func(ctx context.Context, name string) error
	// Config returns the current configuration, parts of which are dynamic.
	Config func() *config.Broker
	// TopicConfig returns the current configuration of a topic.
	TopicConfig func(name string) *config.Topic
	// SupportsDiskless is false if the broker must write no journal, for example because its tier is encrypted.
	SupportsDiskless bool
	// IgnoresACLs is true if authorizer.class.name is explicitly empty.
	IgnoresACLs bool
	Logger      *slog.Logger
}

// Service runs the backups and the restore on one broker. It is safe for concurrent use, and Run must be running.
type Service struct {
	opts    Options
	brokers *peer.Pool
	// wake tells Run that a backup was requested or that the settings have changed. It has capacity 1.
	wake wakeup.Signal

	participant participant
	restoring   restoreState
	writer      *journalWriter
	lost        lostPartitions
	// unusedObjects is used only by KeptObjects.
	unusedObjects sightings

	mu sync.Mutex // mu guards the fields below.
	// running is the backup that this broker leads or is about to lead, or nil.
	running     *storetag.BackupProgress
	lastFailure *storetag.BackupFailure
	failures    int64
	// lastEnded is the end of the last backup that this broker has led.
	lastEnded time.Time
}

// New returns a Service that does nothing until Run is called.
func New(opts Options) *Service {
	opts.Brokers.ClientID = fmt.Sprintf("broker-%d-backup", opts.NodeID)
	opts.Brokers.RequestTimeout = loadTimeout // The contexts of the other calls end earlier.
	return &Service{
		opts: opts, brokers: peer.NewPool(opts.NodeID, opts.Brokers), wake: wakeup.NewSignal(),
		participant: participant{turn: semaphore.NewWeighted(1)},
		restoring: restoreState{
			loading: semaphore.NewWeighted(1), reading: semaphore.NewWeighted(1), replays: newReplayQueue(),
		},
		writer: newJournalWriter(),
		lost:   lostPartitions{turn: semaphore.NewWeighted(1)},
	}
}

// Run creates the requested and the periodic restore points, and deletes the expired ones, until ctx is done. It also
// writes the journal.
func (s *Service) Run(ctx context.Context) error {
	defer s.brokers.Close()
	defer s.participant.end(nil)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { s.runJournal(ctx) })
	tasks.Go(func() { s.runPointRequests(ctx) })
	tasks.Go(func() { s.runJournalCleanup(ctx) })
	quietSince := time.Now()
	for ctx.Err() == nil {
		if id, ok := s.pending(); ok {
			if !s.runBackup(ctx, id) {
				quietSince = time.Now()
			}
		}
		select {
		case <-time.After(s.maintain(ctx, quietSince)):
		case <-s.wake:
		case <-ctx.Done():
		}
	}
	return nil
}

// Reconfigure applies a change of the dynamic settings. It does not block.
func (s *Service) Reconfigure() {
	s.wake.Notify()
	s.writer.wake.Notify()
}

// maintain lists the restore points. If this broker is responsible, it also deletes the expired ones and starts a
// periodic backup that is due. It returns the time until the next call.
//
// The schedule depends only on the newest point in the store, so it survives restarts and changes of the broker. A
// point of the cluster from which this one was restored does not count.
func (s *Service) maintain(ctx context.Context, quietSince time.Time) (wait time.Duration) {
	settings := s.opts.Config()
	interval := settings.Backup.Interval
	wait = maintenanceInterval
	if interval > 0 {
		wait = min(wait, interval)
	}
	listErr := s.opts.Catalog.Refresh(ctx)
	image := s.opts.Metadata.Image()
	if !s.isResponsible(image) || settings.Store.ReadOnly || IsRestoring(image, settings) {
		return wait
	}
	// The old cluster's points get a full retention period after a restore, which may have used the wrong one.
	isRecent := time.Since(time.UnixMilli(image.Restore().StartedMs)) < settings.Backup.Retention
	if listErr == nil && !isRecent && s.opts.Tier.CheckWritable() == nil {
		s.deleteExpired(ctx, settings.Backup.Retention)
	}
	if interval == 0 {
		return wait
	}
	// A store that cannot be listed does not delay the backup, whose failure is then reported.
	untilDue := min(interval, settleTime) - time.Since(quietSince)
	if newest := s.opts.Catalog.Newest(); newest != nil && newest.ClusterID == s.opts.ClusterID {
		untilDue = max(untilDue, interval-max(time.Since(newest.Time), 0))
	}
	if untilDue > 0 {
		return min(wait, untilDue)
	}
	_, _ = s.request() // If a client has just requested a backup, that one suffices.
	return wait
}

func (s *Service) deleteExpired(ctx context.Context, retention time.Duration) {
	expired := s.opts.Catalog.Expired(time.Now(), retention)
	// Another cluster may be restoring one of these points, unless this one still owns the store.
	if len(expired) == 0 || s.opts.Tier.ConfirmOwner(ctx) != nil {
		return
	}
	for _, id := range expired {
		if err := s.opts.Catalog.Delete(ctx, id); err != nil {
			if ctx.Err() == nil {
				s.opts.Logger.Warn("Cannot delete an expired restore point; the broker will retry", "error", err)
			}
			return
		}
		s.opts.Logger.Info("Deleted an expired restore point", "point", id)
	}
	_ = s.opts.Catalog.Refresh(ctx) // After a failure, the segments of these points are kept a minute longer.
}

// Start implements storetag.StartBackup.
func (s *Service) Start() (id string, _ error) {
	if IsRestoring(s.opts.Metadata.Image(), s.opts.Config()) {
		return "", errors.New("the cluster is being restored: create a backup when the restore is complete")
	}
	if err := s.opts.Tier.CheckWritable(); err != nil {
		// If the store has never worked, err says only that its owner is unknown, and Health says why.
		return "", fmt.Errorf("cannot create a backup: %w", cmp.Or(s.opts.Tier.Health(), err))
	}
	return s.request()
}

// request makes Run begin a backup.
func (s *Service) request() (id string, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running != nil {
		return "", kafka.Errorf(kerr.OperationNotAttempted, "The backup %s is running.", s.running.ID)
	}
	s.running = &storetag.BackupProgress{ID: restorepoint.NewID(time.Now())}
	s.wake.Notify()
	return s.running.ID, nil
}

// pending returns the ID of the requested backup, if there is one.
func (s *Service) pending() (id string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		return "", false
	}
	return s.running.ID, true
}

// runBackup creates a restore point, records the outcome, and reports whether it has succeeded.
func (s *Service) runBackup(ctx context.Context, id string) bool {
	began := time.Now()
	point, err := s.create(ctx, id)
	switch {
	case err == nil:
		s.opts.Logger.Info("Created a restore point", "point", id, "topics", len(point.Covered),
			"uncovered", abbreviate(uncoveredNames(point)), "took", time.Since(began).Round(time.Millisecond).String())
	case ctx.Err() == nil:
		s.opts.Logger.Error("Cannot create a restore point", "point", id, "error", err,
			"hint", "'moldau cluster health' and 'moldau store status' show most causes; "+
				"'moldau backup create' tries again")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = nil
	s.lastFailure = nil
	s.lastEnded = time.Now()
	if err != nil {
		s.lastFailure = &storetag.BackupFailure{ID: id, Time: time.Now(), Error: err.Error()}
		s.failures++
	}
	return err == nil
}

func (s *Service) setProgress(uploaded, partitions int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = &storetag.BackupProgress{ID: s.running.ID, Uploaded: uploaded, Partitions: partitions}
}

// Status implements storetag.DescribeBackups. The caller must not modify the lists of topics.
func (s *Service) Status(ctx context.Context) storetag.BackupStatus {
	settings := s.opts.Config()
	status := storetag.BackupStatus{URL: s.opts.Tier.Store().String()}
	if !settings.Store.ReadOnly {
		status.IntervalMs = settings.Backup.Interval.Milliseconds()
	}
	status.RetentionMs = settings.Backup.Retention.Milliseconds()
	// Read the state before the store, so that a backup that is no longer running is in the listing.
	s.mu.Lock()
	status.Running = s.running
	status.LastFailure = s.lastFailure
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	err := s.opts.Catalog.Refresh(ctx)
	if err == nil && len(s.opts.Catalog.Describe()) == 0 {
		err = s.opts.Tier.ConfirmStore(ctx) // An unmounted directory has no points either.
	}
	if errors.Is(err, context.DeadlineExceeded) {
		status.StoreError = fmt.Sprintf("%s has not responded for %v; check the store and the network to it",
			status.URL, statusTimeout)
	} else if err != nil {
		status.StoreError = err.Error()
	}
	status.Points = s.opts.Catalog.Describe()
	return status
}

// Stats holds the metrics of a Service.
type Stats struct {
	// Newest is the time of the newest restore point, or zero if none is known.
	Newest time.Time
	// UncoveredTopics is the number of topics whose records are not in that point.
	UncoveredTopics int
	// Interval is the time between periodic backups, or 0 if there are none.
	Interval time.Duration
	// Failures counts the failed backups that this broker has led.
	Failures int64
}

// Stats returns the metrics without accessing the store.
func (s *Service) Stats() (stats Stats) {
	if m := s.opts.Catalog.Newest(); m != nil {
		stats.Newest = m.Time
		stats.UncoveredTopics = len(m.Uncovered)
	}
	if settings := s.opts.Config(); !settings.Store.ReadOnly {
		stats.Interval = settings.Backup.Interval
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	stats.Failures = s.failures
	return stats
}
