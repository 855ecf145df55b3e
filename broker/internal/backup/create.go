package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/restorepoint"
)

const (
	// maxAttempts is the number of cuts after which a backup fails.
	maxAttempts = 5
	// stepTimeout limits each call to the brokers and to the controller.
	stepTimeout = 20 * time.Second
	// cleanUpTimeout limits the removal of a failed backup's state, which also runs during a shutdown.
	cleanUpTimeout = 3 * time.Second
)

// retryBackoff sets the delays between the attempts of a backup or a restore.
var retryBackoff = backoff.Policy{Min: 250 * time.Millisecond, Max: 10 * time.Second}

// create leads a backup. After a failure it removes the incomplete point, which would delay deletions.
func (s *Service) create(ctx context.Context, id string) (_ *storetag.RestorePoint, err error) {
	if err := s.opts.Tier.CheckWritable(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, restorepoint.MaxDuration)
	defer cancel()
	if err = s.opts.Catalog.Begin(ctx, id); errors.Is(err, fs.ErrExist) {
		return nil, err // The point belongs to another backup that started in the same millisecond.
	}
	var m *restorepoint.Manifest
	if err == nil {
		m, err = s.writeObjects(ctx, id)
	}
	if err == nil {
		// Another cluster may have taken over the store during the uploads.
		err = s.opts.Tier.CheckWritable()
	}
	if err == nil {
		m.Completed = time.Now().UTC()
		if err = s.opts.Catalog.Complete(ctx, m); err == nil {
			return &m.RestorePoint, nil
		}
	}
	cleanUp, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	_ = s.opts.Catalog.Delete(cleanUp, id) // If this fails too, the point expires.
	return nil, err
}

// writeObjects writes all objects of a point except for the manifest, which it returns.
func (s *Service) writeObjects(ctx context.Context, id string) (*restorepoint.Manifest, error) {
	for number := 0; ; number++ {
		a := attempt{Service: s, point: id, number: number}
		m, err := a.run(ctx)
		if err == nil || number == maxAttempts-1 || ctx.Err() != nil {
			return m, err
		}
		s.opts.Logger.Info("An attempt to create a restore point has failed; retrying", "point", id, "error", err)
		if pause.For(ctx, retryBackoff.Delay(number)) != nil {
			return nil, err
		}
	}
}

// attempt is one run through the steps of a backup, on the broker that leads it.
type attempt struct {
	*Service
	point  string
	number int
	// before is the metadata at the start of the attempt.
	before *metadata.Image
}

func (a *attempt) run(ctx context.Context) (*restorepoint.Manifest, error) {
	m := &restorepoint.Manifest{RestorePoint: storetag.RestorePoint{ID: a.point, ClusterID: a.opts.ClusterID}}
	m.Retention = new(retentionOf(a.opts.Config()))
	image, _, led, err := a.observe(ctx)
	if err != nil {
		return nil, err
	}
	if err := led.checkAvailable(); err != nil {
		return nil, err
	}
	a.before = image
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
		defer cancel()
		_, _ = a.step(ctx, stepEnd) // A broker that misses this step ends the session after sessionTimeout.
	}()
	for step := stepBegin; step <= stepRelease; step++ {
		if step == stepCut {
			m.Time = time.Now().UTC()
		}
		if _, err := a.step(ctx, step); err != nil {
			return nil, err
		}
	}
	// Each broker has acted on metadata between the two images. If both have the same leaders, then no former leader
	// has taken part, and no partition or coordinator has escaped the steps by moving.
	image, coverage, ledAfter, err := a.observe(ctx)
	if err != nil {
		return nil, err
	}
	if err := led.checkUnchanged(ledAfter); err != nil {
		return nil, err
	}
	m.Covered, m.Uncovered = coverage.covered, coverage.uncovered
	if err := a.upload(ctx, coverage, m); err != nil {
		return nil, err
	}
	m.Metadata, err = a.opts.Catalog.Write(ctx, a.point, fmt.Sprint("metadata.", a.number), encodeMetadata(image))
	return m, err
}

// observe returns the current metadata, the topics that a point covers, and the leaders on which a point depends.
func (a *attempt) observe(ctx context.Context) (*metadata.Image, coverage, leaders, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	image, err := a.opts.CurrentImage(ctx)
	if err != nil {
		return nil, coverage{}, nil, err
	}
	c := coverageOf(image, a.opts.Config())
	return image, c, leadersOf(image, c.tiered), nil
}

// step makes all brokers take a step.
func (a *attempt) step(ctx context.Context, step step) ([]StepResult, error) {
	timeout := stepTimeout
	if step >= stepHold && step <= stepRelease {
		timeout = holdLease
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	args := StepArgs{Step: step, Point: a.point, Attempt: a.number, MetadataOffset: a.before.Offset()}
	return callAll(ctx, a.Service, unfencedBrokers(a.before), Step, args, a.TakeStep)
}

// upload waits until all brokers have written their parts, and adds these to the manifest.
func (a *attempt) upload(ctx context.Context, c coverage, m *restorepoint.Manifest) error {
	wanted := 0
	for _, t := range c.tiered {
		wanted += t.NumPartitions()
	}
	var results []StepResult
	for results == nil || slices.ContainsFunc(results, func(r StepResult) bool { return r.Part == nil }) {
		var err error
		if results, err = a.step(ctx, stepUpload); err != nil {
			return err
		}
		uploaded := 0
		for _, r := range results {
			uploaded += r.Uploaded
		}
		a.setProgress(min(uploaded, wanted), wanted)
	}
	for _, r := range results {
		m.Parts = append(m.Parts, *r.Part)
		m.Partitions += r.Partitions
		m.Bytes += r.Bytes
		m.Groups += r.Groups
	}
	if m.Partitions != wanted {
		return fmt.Errorf("the brokers have uploaded %d partitions instead of %d: "+
			"make sure that all of them have the same settings for tiered storage", m.Partitions, wanted)
	}
	return nil
}

// encodeMetadata returns the records of an image that do not belong to a node. It also omits the delegation tokens,
// which are short-lived secrets.
func encodeMetadata(image *metadata.Image) []byte {
	return metadata.EncodeAll(slices.DeleteFunc(slices.Collect(image.Records()), func(record metadata.Record) bool {
		switch r := record.(type) {
		case *metadata.RegisterBrokerRecord, *metadata.RegisterControllerRecord, *metadata.DelegationTokenRecord:
			return true
		case *metadata.ConfigRecord:
			return r.ResourceType == metadata.ResourceBroker && r.ResourceName != ""
		}
		return false
	}))
}

// partitionID identifies a partition of one incarnation of a topic.
type partitionID struct {
	topicID   kafka.UUID
	partition int32
}
