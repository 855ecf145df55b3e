package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

const (
	// maxAttempts is the number of cuts after which a backup fails.
	maxAttempts = 5
	// stepTimeout limits each call to the brokers and to the controller.
	stepTimeout = 20 * time.Second
	// cleanUpTimeout limits the removal of a failed backup's state, which also runs during a shutdown.
	cleanUpTimeout = 3 * time.Second
)

// retryBackoff sets the delays between the attempts of a backup.
var retryBackoff = backoff.Policy{Min: 250 * time.Millisecond, Max: 10 * time.Second}

// create leads a backup. After a failure it removes the incomplete point, which would delay deletions.
func (s *Service) create(ctx context.Context, id string) (_ *storetag.RestorePoint, err error) {
	if err := s.opts.Tier.ConfirmUpload(ctx); err != nil {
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
		err = s.opts.Tier.ConfirmUpload(ctx)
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
		a := attempt{service: s, point: id, number: number}
		m, err := a.run(ctx)
		if err == nil || number == maxAttempts-1 || ctx.Err() != nil {
			return m, err
		}
		s.opts.Logger.Info("An attempt to create a restore point has failed; retrying", "point", id, "error", err)
		if retryBackoff.Wait(ctx, number) != nil {
			return nil, err
		}
	}
}

// writeObject adds an object to an incomplete point, unless this broker has another store than its cluster.
func (s *Service) writeObject(ctx context.Context, point, name string, data []byte) (restorepoint.Object, error) {
	if err := s.opts.Tier.ConfirmUpload(ctx); err != nil {
		return restorepoint.Object{}, err
	}
	return s.opts.Catalog.Write(ctx, point, name, data)
}

// attempt is one run through the steps of a backup, on the broker that leads it.
type attempt struct {
	service *Service
	point   string
	number  int
	// before is the metadata at the start of the attempt.
	before *metadata.Image
}

func (a *attempt) run(ctx context.Context) (*restorepoint.Manifest, error) {
	m := &restorepoint.Manifest{RestorePoint: storetag.RestorePoint{ID: a.point, ClusterID: a.service.opts.ClusterID}}
	m.Retention = new(retentionOf(a.service.opts.Config().TopicDefaults))
	image, err := a.currentImage(ctx)
	if err != nil {
		return nil, err
	}
	earlier := coverageOf(image, a.service.opts.Config())
	if err := leadersOf(image, earlier.tiered).checkAvailable(); err != nil {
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
	if image, err = a.currentImage(ctx); err != nil {
		return nil, err
	}
	covered := coverageOf(image, a.service.opts.Config())
	covered.keepOnlyTopicsOf(earlier)
	// Each broker has acted on metadata between the two images. If both have the same leaders, then no former leader
	// has taken part, and no partition or coordinator has escaped the steps by moving.
	if err := leadersOf(a.before, covered.tiered).checkUnchanged(leadersOf(image, covered.tiered)); err != nil {
		return nil, err
	}
	if m.Parts, err = a.upload(ctx, covered); err != nil {
		return nil, err
	}
	m.Metadata, err = a.service.writeObject(ctx, a.point, fmt.Sprint("metadata.", a.number), encodeMetadata(image))
	if err != nil {
		return nil, err
	}
	return m, a.verify(ctx, covered, m)
}

func (a *attempt) currentImage(ctx context.Context) (*metadata.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return a.service.opts.CurrentImage(ctx)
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
	return resultsOf(peer.CallEach(ctx, a.service.brokers, a.before.UnfencedBrokers(), Step, args, a.service.TakeStep))
}

// upload waits until all brokers have written their parts, and returns these.
func (a *attempt) upload(ctx context.Context, covered coverage) (parts []restorepoint.Object, _ error) {
	wanted := 0
	for _, t := range covered.tiered {
		wanted += t.NumPartitions()
	}
	for {
		results, err := a.step(ctx, stepUpload)
		if err != nil {
			return nil, err
		}
		uploaded := 0
		parts = parts[:0]
		for _, r := range results {
			uploaded += r.Uploaded
			if r.Part != nil {
				parts = append(parts, *r.Part)
			}
		}
		a.service.setProgress(min(uploaded, wanted), wanted)
		if len(parts) == len(results) {
			return parts, nil
		}
	}
}

// verify reads the objects of a point as a restore does, and completes its manifest. It fails if a covered partition is
// missing.
func (a *attempt) verify(ctx context.Context, covered coverage, m *restorepoint.Manifest) error {
	image, err := a.currentImage(ctx)
	if err != nil {
		return err
	}
	// The segments of a deleted topic may have been removed before its leaders listed them.
	covered.exclude("deleted during the backup", func(t *metadata.Topic) bool { return image.TopicByID(t.ID) == nil })
	m.Covered = covered.names
	m.Uncovered = covered.uncovered
	c, err := readContent(ctx, a.service.opts.Catalog, m)
	if err != nil {
		return err
	}
	m.Partitions = len(c.partitions)
	m.Groups = len(c.groups)
	for _, p := range c.partitions {
		for _, segment := range p.Segments {
			m.Bytes += int64(segment.Size)
		}
	}
	return partitionsError("these partitions were not uploaded, because their logs are offline or the brokers have "+
		"different settings for tiered storage", c.missingPartitions(covered.tiered))
}

// encodeMetadata returns the records of an image that do not belong to a node. It also omits the delegation tokens,
// which are short-lived secrets.
func encodeMetadata(image *metadata.Image) []byte {
	return metadata.EncodeAll(slices.DeleteFunc(slices.Collect(image.Records()), func(record metadata.Record) bool {
		switch r := record.(type) {
		case *metadata.RegisterBrokerRecord, *metadata.RegisterControllerRecord, *metadata.DelegationTokenRecord:
			return true
		case *metadata.ConfigRecord:
			return r.ResourceType == metadata.ResourceBroker && r.ResourceName != "" && !r.IsMirroredTopic()
		}
		return false
	}))
}

// partitionID identifies a partition of one incarnation of a topic.
type partitionID struct {
	topicID   kafka.UUID
	partition int32
}
