package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// waitTimeout is the time after which a restore logs what it is waiting for.
const waitTimeout = 15 * time.Second

// restoreBackoff sets the delays between the attempts of a restore.
var restoreBackoff = backoff.Policy{Min: 250 * time.Millisecond, Max: time.Second}

// IsRestoring reports whether a restore is in progress, or the settings ask for one that has not begun.
func IsRestoring(image *metadata.Image, settings *config.Broker) bool {
	stage := image.Restore().Stage
	return stage != metadata.RestoreComplete && (stage != 0 || settings.Backup.RestorePoint != "")
}

// CheckRestore returns an error if a broker's settings for a restore do not fit the state of its cluster.
func CheckRestore(image *metadata.Image, settings *config.Broker) error {
	const hint = "start all nodes with new directories in log.dirs"
	state, wanted := image.Restore(), settings.Backup.RestorePoint
	// The controller replaces the point of a marked copy, which may still have the settings of a restored cluster.
	if state.HasPoint() && wanted != "" && wanted != config.LatestRestorePoint && wanted != state.Point {
		return fmt.Errorf("cannot restore the point %s, because this cluster was created from the point %s: %s",
			wanted, state.Point, hint)
	}
	switch topic := image.TopicThatPreventsRestore(settings.AuditTopic); {
	case !IsRestoring(image, settings):
	case !settings.Store.Enabled:
		return errors.New("a restore needs the store that has the restore points: set moldau.store.url")
	case state.Stage == 0 && topic != nil:
		return fmt.Errorf("a restore creates a new cluster, but this one has topics, such as %s: %s; "+
			"to run the existing cluster, use 'moldau start' without moldau.restore.point", topic.Name, hint)
	case state.Stage != 0 && state.ReadOnly != settings.Store.ReadOnly:
		return fmt.Errorf("the restore began with moldau.store.read.only=%t: set that value again, or %s",
			state.ReadOnly, hint)
	}
	return nil
}

// permanentError is a failure of a restore that a retry cannot fix.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// restoreState is a broker's memory during a restore.
type restoreState struct {
	// loading allows one call of Load at a time. reading allows one download of a restore point at a time.
	loading, reading *semaphore.Weighted
	replays          *replayQueue
	// content caches the point that is being restored.
	content atomic.Pointer[content]
	// stoppedAtMs is the time at which this broker has last found that the old cluster has stopped, or 0.
	stoppedAtMs atomic.Int64
}

// restorer runs a restore on one broker.
type restorer struct {
	service *Service
	// setPhase shows what the restore is doing.
	setPhase func(string)
}

// Restore returns when the cluster's restore is complete. While this broker is responsible, it takes the steps itself.
// It calls setPhase with a description of the current step. It retries all errors that may be transient.
func (s *Service) Restore(ctx context.Context, setPhase func(string)) (*restorepoint.Report, error) {
	r := restorer{s, func(phase string) { setPhase("restoring the cluster from a backup: " + phase) }}
	var planning sync.WaitGroup
	defer planning.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	planning.Go(func() { s.planJournalEarly(ctx) })
	for retry := 0; ; {
		r.setPhase("waiting for the broker with the lowest ID, which leads the restore")
		image, err := s.opts.Metadata.Await(ctx, func(image *metadata.Image) bool {
			return s.isResponsible(image) || image.Restore().Stage == metadata.RestoreComplete ||
				s.checkAgreement(image) != nil
		})
		if err == nil {
			err = s.checkAgreement(image)
		}
		if err != nil {
			return nil, err
		}
		if image.Restore().Stage == metadata.RestoreComplete {
			return r.finish(ctx, image), nil
		}
		err = r.whileResponsible(ctx, func(ctx context.Context) error { return r.advance(ctx, image.Restore()) })
		switch _, isPermanent := errors.AsType[permanentError](err); {
		case err == nil:
			retry = 0
			continue
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case isPermanent, errors.Is(err, restorepoint.ErrDamaged), errors.Is(err, tiering.ErrOwnerRunning):
			return nil, fmt.Errorf("cannot restore from %v: %w", s.opts.Tier.Store(), err)
		}
		s.opts.Logger.Warn("The restore is not complete yet; it continues", "reason", err)
		r.setPhase(err.Error())
		if err := restoreBackoff.Wait(ctx, retry); err != nil {
			return nil, err
		}
		retry++
	}
}

// checkAgreement returns an error if a broker with other settings has begun the restore since this one started. This
// broker could otherwise take over the store during a drill, while the original cluster is running.
func (s *Service) checkAgreement(image *metadata.Image) error {
	if image.Restore().Stage == 0 {
		return nil
	}
	return CheckRestore(image, s.opts.Config())
}

// whileResponsible runs f. If another broker becomes responsible, it cancels f and returns nil.
func (r restorer) whileResponsible(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	replaced := make(chan bool)
	go func() {
		_, err := r.service.opts.Metadata.Await(ctx, func(image *metadata.Image) bool {
			return !r.service.isResponsible(image)
		})
		cancel()
		replaced <- err == nil
	}()
	err := f(ctx)
	cancel()
	if <-replaced {
		return nil
	}
	return err
}

// advance takes the restore to its next stage.
func (r restorer) advance(ctx context.Context, state metadata.Restore) error {
	if state.Stage == 0 {
		return r.begin(ctx)
	}
	c, err := r.service.read(ctx, state.Point)
	if err != nil {
		return err
	}
	state.Stage++
	if state.Stage == metadata.RestoreHasTopics {
		return r.importTopics(ctx, c, state)
	}
	if err := r.loadEverywhere(ctx, c); err != nil {
		return err
	}
	// The ACLs come last, so that they cannot deny a step of the restore.
	return r.commit(ctx, state, c.accessRecords())
}

// begin chooses the point and makes sure that the old cluster has stopped. It changes nothing before it has succeeded.
func (r restorer) begin(ctx context.Context) error {
	settings := r.service.opts.Config()
	c, err := r.choose(ctx)
	if err != nil {
		return permanentError{err}
	}
	if err := r.awaitBrokers(ctx, c); err != nil {
		return err
	}
	if !settings.Backup.RestoreForce && !settings.Store.ReadOnly {
		r.setPhase("checking that the old cluster has stopped")
		if err := r.service.checkOldClusterStopped(ctx); err != nil {
			return permanentError{err}
		}
		// The old cluster may have completed another point before it stopped.
		if c, err = r.choose(ctx); err != nil {
			return permanentError{err}
		}
	}
	r.service.opts.Logger.Info("Restoring the cluster", "store", r.service.opts.Tier.Store().String(), "point", c.ID,
		"topics", len(c.Covered), "partitions", c.Partitions)
	return r.commit(ctx, metadata.Restore{
		Point:     c.ID,
		Stage:     metadata.RestoreStarted,
		ReadOnly:  settings.Store.ReadOnly,
		IsLatest:  settings.Backup.RestorePoint == config.LatestRestorePoint,
		StartedMs: time.Now().UnixMilli(),
	}, nil)
}

// checkOldClusterStopped returns tiering.ErrOwnerRunning if the old cluster is running, unless the restore is forced. A
// result is valid for only waitTimeout, because the old cluster may start again while the restore is interrupted.
func (s *Service) checkOldClusterStopped(ctx context.Context) error {
	if s.opts.Config().Backup.RestoreForce || time.Since(time.UnixMilli(s.restoring.stoppedAtMs.Load())) < waitTimeout {
		return nil
	}
	err := tiering.AwaitAbandoned(ctx, s.opts.Tier.Store(), s.opts.Logger)
	if err == nil {
		s.restoring.stoppedAtMs.Store(time.Now().UnixMilli())
	}
	return err
}

// choose returns the point that moldau.restore.point selects, if this cluster can restore it.
func (r restorer) choose(ctx context.Context) (*content, error) {
	r.setPhase("reading the restore point")
	settings := r.service.opts.Config()
	id := settings.Backup.RestorePoint
	if id == config.LatestRestorePoint {
		latest, err := r.latestPoint(ctx)
		if err != nil {
			return nil, err
		}
		id = latest
	}
	c, err := r.service.read(ctx, id)
	switch {
	case errors.Is(err, restorepoint.ErrDamaged):
		return nil, fmt.Errorf("%w; list the others with 'moldau backup list URL', and choose one with --point", err)
	case err != nil:
		return nil, err
	case c.ClusterID == r.service.opts.ClusterID:
		return nil, fmt.Errorf("the new cluster has the ID %s of the old one, so the store could not tell them apart: "+
			"start with new directories in log.dirs and another cluster ID", c.ClusterID)
	case c.hasACLs() && !settings.HasAuthorizer && !r.service.opts.IgnoresACLs:
		return nil, errors.New("the restore point has ACLs, but this broker has no authorizer: " +
			"set authorizer.class.name=" + config.StandardAuthorizer + " and super.users; or, only if every client " +
			"that reaches the listeners may do everything, set authorizer.class.name= without a value")
	}
	return c, nil
}

// latestPoint returns the ID of the newest point in the store.
func (r restorer) latestPoint(ctx context.Context) (string, error) {
	if err := r.service.opts.Catalog.Refresh(ctx); err != nil {
		return "", err
	}
	points := r.service.opts.Catalog.Describe()
	if len(points) == 0 {
		return "", errors.New("the store has no restore point: check the URL, including its prefix")
	}
	return points[0].ID, nil
}

// checkTakeOver returns an error if the old cluster has been running since the restore chose the point with this ID,
// and is either still running or has made that choice out of date. A forced restore checks neither.
func (r restorer) checkTakeOver(ctx context.Context, id string) error {
	settings := r.service.opts.Config().Backup
	err := r.service.checkOldClusterStopped(ctx)
	wantsLatest := r.service.opts.Metadata.Image().Restore().IsLatest && settings.RestorePoint != id
	if err != nil || settings.RestoreForce || !wantsLatest {
		return err
	}
	latest, err := r.latestPoint(ctx)
	if err != nil || latest == id {
		return err
	}
	return permanentError{fmt.Errorf("the old cluster has created the point %s since this restore began: to restore "+
		"it, start all nodes with new directories in log.dirs; to continue with the older point, add --point %s",
		latest, id)}
}

// read returns the content of a complete point.
func (s *Service) read(ctx context.Context, id string) (*content, error) {
	if err := s.restoring.reading.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.restoring.reading.Release(1)
	if c := s.restoring.content.Load(); c != nil && c.ID == id {
		return c, nil
	}
	s.opts.Catalog.Announce(id)
	if err := s.opts.Catalog.Refresh(ctx); err != nil {
		return nil, err
	}
	points := s.opts.Catalog.Points()
	i := slices.IndexFunc(points, func(p restorepoint.Point) bool { return p.ID == id })
	switch {
	case i >= 0 && points[i].Damage != nil:
		return nil, points[i].Damage
	case i < 0 || points[i].Manifest == nil:
		return nil, permanentError{
			fmt.Errorf("the store has no restore point %q: 'moldau backup list URL' shows the existing ones", id),
		}
	}
	c, err := readContent(ctx, s.opts.Catalog, points[i].Manifest)
	s.restoring.content.Store(c)
	return c, err
}

// awaitBrokers waits for the brokers on which the partitions are to be placed.
func (r restorer) awaitBrokers(ctx context.Context, c *content) error {
	settings := r.service.opts.Config()
	wanted := settings.Backup.RestoreBrokers
	if wanted == 0 && settings.IsController {
		wanted = max(len(settings.Voters), len(settings.BootstrapServers))
	} else if wanted == 0 {
		for t := range c.image.Topics() {
			wanted = max(wanted, replicationFactor(c.image, t.Name))
		}
	}
	_, err := r.awaitCluster(ctx, func(image *metadata.Image) error {
		if n := len(image.UnfencedBrokers()); n < wanted {
			return fmt.Errorf("only %d of %d brokers are running: start the others, or set --broker-count "+
				"(moldau.restore.brokers)", n, wanted)
		}
		return nil
	})
	return err
}

// awaitCluster returns the first image for which obstacle returns nil. After waitTimeout, it returns the obstacle.
func (r restorer) awaitCluster(ctx context.Context, obstacle func(*metadata.Image) error) (*metadata.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	var last error
	image, err := r.service.opts.Metadata.Await(ctx, func(image *metadata.Image) bool {
		last = obstacle(image)
		if last != nil {
			r.setPhase(last.Error())
		}
		// The last broker to join may have the lowest ID. That broker must then take the next step, not this one.
		return last == nil && r.service.isResponsible(image)
	})
	if last != nil {
		return nil, last
	}
	return image, err
}

// importTopics enters the stage next, with the segments and topics of the point and the extent of the journal.
func (r restorer) importTopics(ctx context.Context, c *content, next metadata.Restore) (err error) {
	if err := r.importSegments(ctx, c); err != nil {
		return err
	}
	if next.JournalUntilMs, err = r.service.journalEnd(ctx, next); err != nil {
		return err
	}
	if next.JournalUntilMs != 0 {
		r.setPhase("reading the journal of diskless topics")
	}
	plan, err := r.service.planJournal(ctx, c, next)
	if err != nil {
		return err
	}
	brokers := r.service.opts.Metadata.Image().NumBrokers()
	former := predecessors{r.service.opts.Tier.FormerOwners(), r.service.opts.Tier.UsedNumbers()}
	return r.commit(ctx, next, c.topicRecords(r.service.opts.Config(), brokers, former, plan))
}

// importSegments takes over the store, and makes the segments of the point known to the cluster.
func (r restorer) importSegments(ctx context.Context, c *content) error {
	if err := r.awaitBrokers(ctx, c); err != nil {
		return err
	}
	r.setPhase("importing the segments and topics")
	check := func(ctx context.Context) error { return r.checkTakeOver(ctx, c.ID) }
	if err := r.service.opts.Tier.TakeOver(ctx, check); err != nil {
		return err
	}
	if err := r.service.opts.Tier.Import(ctx, c.partitions); err != nil {
		return err
	}
	return r.service.flush(ctx)
}

// loadEverywhere waits until the leaders serve the restored records, and then makes all brokers run Load.
func (r restorer) loadEverywhere(ctx context.Context, c *content) error {
	if len(c.groups) > 0 {
		if err := r.service.opts.CreateTopic(ctx, kafka.ConsumerOffsetsTopic); err != nil {
			return err
		}
	}
	if _, err := r.service.opts.CurrentImage(ctx); err != nil {
		return err
	}
	before, err := r.awaitCluster(ctx, checkRecovered)
	if err != nil {
		return err
	}
	r.setPhase("importing the schemas and group offsets")
	args := LoadArgs{MetadataOffset: before.Offset()}
	if args.Short, err = r.findShort(ctx, before, args); err != nil {
		return err
	}
	replies := peer.CallEach(ctx, r.service.brokers, before.UnfencedBrokers(), Load, args, r.service.Load)
	if _, err := resultsOf(replies); err != nil {
		return err
	}
	return r.checkLeaders(ctx, before, nil)
}

// checkLeaders returns an error if a coordinator, or a leader of one of the topics, has changed since the image before.
func (r restorer) checkLeaders(ctx context.Context, before *metadata.Image, topics []*metadata.Topic) error {
	after, err := r.service.opts.CurrentImage(ctx)
	if err != nil {
		return err
	}
	return leadersOf(before, topics).checkUnchanged(leadersOf(after, topics))
}

// findShort returns the partitions that lack records of the point. Without moldau.restore.skip.damaged, it returns an
// error if there are any.
func (r restorer) findShort(ctx context.Context, before *metadata.Image, args LoadArgs) ([]ShortPartition, error) {
	replies := peer.CallEach(ctx, r.service.brokers, before.UnfencedBrokers(), FindShort, args, r.service.FindShort)
	results, err := resultsOf(replies)
	if err != nil {
		return nil, err
	}
	// If a partition has changed its leader meanwhile, neither broker may have looked at it.
	if err := r.checkLeaders(ctx, before, slices.Collect(before.Topics())); err != nil {
		return nil, err
	}
	short := slices.Concat(results...)
	var names []kafka.TopicPartition
	for _, p := range short {
		names = append(names, p.TopicPartition)
	}
	err = partitionsError("these partitions do not have all records of the restore point", names)
	if err != nil && r.service.opts.Config().Backup.SkipDamaged {
		r.service.opts.Logger.Warn("The restore has skipped damaged segments", "result", err)
		return short, nil
	}
	return nil, err
}

// checkRecovered returns an error unless all partitions have a leader that has started its log.
func checkRecovered(image *metadata.Image) error {
	var waiting []kafka.TopicPartition
	for t := range image.Topics() {
		for index, p := range t.Partitions() {
			if p.Leader == kafka.NoNode || p.LeaderRecoveryState == metadata.LeaderRecovering {
				waiting = append(waiting, kafka.TopicPartition{Topic: t.Name, Partition: index})
			}
		}
	}
	return partitionsError("the leaders of these partitions have not loaded them from the store", waiting)
}

// commit makes the controller enter the next stage and import the records, and waits until this broker has seen that.
func (r restorer) commit(ctx context.Context, next metadata.Restore, records []metadata.Record) error {
	opts := &r.service.opts
	step := metadata.EncodeAll(slices.Insert(records, 0, metadata.Record(next.Record())))
	send := channel.CallSender(opts.Controller, opts.NodeID, opts.BrokerEpoch())
	_, err := rpc.Call(ctx, send, metadata.RestoreStep, step)
	switch {
	case errors.Is(err, kerr.InvalidRequest):
		return permanentError{fmt.Errorf("the active controller has rejected the restore; see its log: %w", err)}
	case errors.Is(err, rpc.ErrUnsupported):
		return permanentError{errors.New("the active controller does not support restores: run the same version of " +
			"Moldau on all nodes")}
	case err != nil:
		return err
	}
	_, err = opts.Metadata.Await(ctx, func(image *metadata.Image) bool {
		return image.Restore().Stage >= next.Stage
	})
	return err
}

// finish logs and returns the report of a complete restore.
func (r restorer) finish(ctx context.Context, image *metadata.Image) *restorepoint.Report {
	id, log := image.Restore().Point, r.service.opts.Logger
	c, err := r.service.read(ctx, id)
	if err != nil {
		log.Warn("The restore is complete, but its restore point cannot be described", "point", id, "error", err)
		return &restorepoint.Report{Point: storetag.RestorePoint{ID: id}, Unknown: err.Error()}
	}
	r.service.restoring.content.Store(nil)
	report := c.report(image)
	report.HasConnectors = image.Topic(r.service.opts.Config().HTTP.Connect.Topics["config"]) != nil
	log.Info("The restore is complete", "point", id, "time", human.Time(c.Time),
		"age", human.Duration(time.Since(c.Time)), "topics", abbreviate(c.Covered), "groups", c.Groups)
	report.Journal = r.service.journalReport(ctx, c, image.Restore())
	if report.Journal != nil {
		logJournalReport(log, id, report.Journal)
	}
	if len(c.Uncovered) > 0 {
		log.Warn("The restore point does not cover some topics, so they are empty",
			"topics", abbreviate(uncoveredNames(&c.RestorePoint)))
	}
	if report.HasConnectors || report.HasQueries {
		log.Warn("The restored connectors are stopped, and the restored SQL queries are paused",
			"hint", "when they no longer run in the old cluster, use 'moldau connectors resume NAME' and RESUME ALL")
	}
	for _, t := range report.AbortedPrepared {
		log.Warn("The restore has aborted a transaction that was part of a two-phase commit", "transaction", t,
			"hint", "if its application has stored this prepared state, write the transaction's records again")
	}
	if len(report.Mirrored) > 0 {
		log.Warn("The restored copies of mirrored topics are writable, and may have transactions only in part",
			"topics", report.Mirrored,
			"hint", "to follow the source again, run 'moldau mirrors failback NAME --from SOURCE --force'")
	}
	if len(report.FewerReplicas) > 0 {
		log.Warn("Some topics have fewer replicas than before, because the cluster has too few brokers",
			"topics", abbreviate(report.FewerReplicas),
			"hint", "after adding brokers, raise the replication factor with 'moldau partitions move'")
	}
	return report
}
