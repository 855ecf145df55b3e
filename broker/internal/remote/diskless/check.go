package diskless

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/remote/diskless/resolve"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// referencePageBytes is the size of the references that one call returns.
	referencePageBytes = 1 << 20
	// parallelChecks is the number of objects that a check downloads at a time.
	parallelChecks = 4
)

// referenceBackoff sets the delays between the calls for a page of references, within callTimeout.
var referenceBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}

// errNoReferences indicates that the leader of a partition has not returned its references.
var errNoReferences = errors.New("the references cannot be read")

// handleReferences returns the first references at or after an offset whose records are not in the tier yet. The data
// of the reply is empty if there are none.
func (s *Service) handleReferences(t target, from kafka.Offset) (page reply, _ error) {
	r, err := s.replicaOf(t)
	if err != nil {
		return page, err
	}
	if r.AwaitsRecovery() {
		return page, kerr.NotLeaderForPartition
	}
	log := r.Log()
	if err := log.Offline(); err != nil {
		return page, err
	}
	page.logEndOffset = log.LogEndOffset()
	from = max(from, log.LogStartOffset())
	if _, hasReferences := log.FirstReference(); !hasReferences {
		return page, nil
	}
	if uploaded, ok := s.opts.Tier.End(r); ok {
		from = max(from, uploaded)
	}
	for len(page.data) == 0 {
		next, ok := log.NextReferenced(from)
		if !ok || next >= page.logEndOffset {
			break
		}
		slice, err := log.ReadVerified(next, referencePageBytes, page.logEndOffset, true)
		if err != nil {
			return page, err
		}
		data, err := slice.ReadAll(nil)
		slice.Release()
		if err != nil {
			return page, err
		}
		from = next + 1
		for b, err := range record.Batches(data) {
			if err != nil {
				break // The read has ended within a batch.
			}
			if b.IsReference() {
				page.data = append(page.data, b...)
			}
			from = b.NextOffset()
		}
	}
	return page, nil
}

// objectCheck compares the references of all leaders with the store.
type objectCheck struct {
	service *Service
	tiering.ObjectCheck
	// sizes holds the size of each listed object.
	sizes map[record.ObjectID]int64
	// contents has the referenced objects. With Verify, it holds the sorted fingerprints of their intact batches.
	contents map[record.ObjectID][]uint64
}

func fingerprint(position int32, crc uint32) uint64 { return uint64(position)<<32 | uint64(crc) }

// CheckObjects implements tiering.Options.CheckObjects.
func (s *Service) CheckObjects(ctx context.Context, args tiering.ObjectCheck) (checked int, _ error) {
	c := objectCheck{s, args, map[record.ObjectID]int64{}, map[record.ObjectID][]uint64{}}
	for o, err := range s.opts.Tier.Store().List(ctx, objects.Prefix) {
		if err != nil {
			return 0, err
		}
		if id, ok := objects.ParseKey(o.Key); ok {
			c.sizes[id] = o.Size
		}
	}
	// Any topic may have been diskless. A leader that has failed is skipped, because each failure takes seconds.
	unread, hasFailed := 0, map[kafka.NodeID]bool{}
	for topic := range s.opts.Replicas.Image().Topics() {
		for index, p := range topic.Partitions() {
			if hasFailed[p.Leader] {
				unread++
				continue
			}
			if err := c.checkPartition(ctx, topic, index); errors.Is(err, errNoReferences) && ctx.Err() == nil {
				// The status shows the result to users who may not be allowed to know the topic.
				s.opts.Logger.Warn("Cannot check the diskless objects of a partition",
					"partition", kafka.TopicPartition{Topic: topic.Name, Partition: index}.String(), "error", err)
				unread++
				hasFailed[p.Leader] = true
			} else if err != nil {
				return len(c.contents), err
			}
		}
	}
	if unread > 0 {
		return len(c.contents), fmt.Errorf("no leader has reported the diskless records of %s: run 'moldau cluster "+
			"health', and make sure that all brokers run the same version", human.Count(unread, "partition"))
	}
	return len(c.contents), nil
}

func (c *objectCheck) checkPartition(ctx context.Context, topic *metadata.Topic, index int32) error {
	references, end, err := c.readReferences(ctx, topic.ID, index, 0)
	for err == nil && len(references) > 0 {
		if err := c.readObjects(ctx, references); err != nil {
			return err
		}
		for _, reference := range references {
			if err := c.checkReference(ctx, topic, index, reference); err != nil {
				return err
			}
		}
		next := references[len(references)-1].NextOffset()
		if next >= end {
			break
		}
		references, _, err = c.readReferences(ctx, topic.ID, index, next)
	}
	return err
}

// readReferences runs handleReferences on the current leader of a partition.
func (c *objectCheck) readReferences(
	ctx context.Context, topicID kafka.UUID, index int32, from kafka.Offset,
) (references []record.Batch, logEndOffset kafka.Offset, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var page reply
	err := referenceBackoff.Retry(ctx, func() (err error) {
		page, err = c.callReferences(ctx, topicID, index, from)
		return err
	}, backoff.Always)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %w", errNoReferences, err)
	}
	for b := range slices.Chunk(page.data, record.ReferenceSize) {
		if err := record.Batch(b).Check(); err != nil {
			return nil, 0, fmt.Errorf("%w: %w", errNoReferences, err)
		}
		references = append(references, b)
	}
	return references, page.logEndOffset, nil
}

func (c *objectCheck) callReferences(
	ctx context.Context, topicID kafka.UUID, index int32, from kafka.Offset,
) (reply, error) {
	image := c.service.opts.Replicas.Image()
	topic := image.TopicByID(topicID)
	if topic == nil {
		return reply{}, nil
	}
	p := topic.Partition(index)
	call := &message{method: methodReferences, partition: target{topicID, index, p.LeaderEpoch}, from: from}
	switch leader := image.Broker(p.Leader); {
	case leader == nil:
		return reply{}, kerr.LeaderNotAvailable
	case !leader.Supports(extension.DisklessFeature):
		return reply{}, nil
	case leader.ID == c.service.opts.NodeID:
		return c.service.handleReferences(call.partition, from)
	}
	return replyOf(c.service.peers[cleanupPeer].Do(ctx, p.Leader, call.request()))
}

// readObjects adds the objects of the references to c.contents. It downloads each object once, because a request for
// each reference would multiply the requests by the number of partitions.
func (c *objectCheck) readObjects(ctx context.Context, references []record.Batch) error {
	contents := make([][]uint64, len(references))
	downloads, ctx := errgroup.WithContext(ctx)
	downloads.SetLimit(parallelChecks)
	for i, reference := range references {
		id := reference.Location().Object
		if _, isKnown := c.contents[id]; isKnown {
			continue
		}
		c.contents[id] = nil
		if whole := (record.Location{Object: id, Size: int32(c.sizes[id])}); c.Verify && whole.Size > 0 {
			downloads.Go(func() error {
				data, err := c.service.objects.ReadFromStore(ctx, whole)
				if isLost(err) {
					return nil // checkReference reports it.
				}
				contents[i] = fingerprintsOf(data)
				return err
			})
		}
	}
	err := downloads.Wait()
	for i, content := range contents {
		if content != nil {
			c.contents[references[i].Location().Object] = content
		}
	}
	return err
}

// fingerprintsOf describes the batches of an object up to the first damaged one.
func fingerprintsOf(object []byte) (all []uint64) {
	var position int32
	for b, err := range record.Batches(object) {
		if err != nil || b.Check() != nil {
			break
		}
		all = append(all, fingerprint(position, b.CRC()))
		position += int32(len(b))
	}
	return all
}

func isLost(err error) bool { return resolve.IsDamage(err) || errors.Is(err, fs.ErrNotExist) }

// checkReference reports the damage of a reference. Unless the batch is known to be intact, it reads the batch itself,
// because the listing may lack new objects.
func (c *objectCheck) checkReference(ctx context.Context, topic *metadata.Topic, index int32, b record.Batch) error {
	at := b.Location()
	key := objects.Key(at.Object)
	_, isVerified := slices.BinarySearch(c.contents[at.Object], fingerprint(at.Position, b.TargetCRC()))
	canTrustListing := !c.Verify && !c.Suspects[key] && int64(at.Position)+int64(at.Size) <= c.sizes[at.Object]
	if isVerified || canTrustListing {
		return nil
	}
	data, cause := c.service.objects.ReadFromStore(ctx, at)
	if cause == nil {
		cause = b.Resolve(data)
	}
	if !isLost(cause) {
		return cause
	}
	// The cleanup may have deleted the object after the leader has dropped the reference.
	current, _, err := c.readReferences(ctx, topic.ID, index, b.BaseOffset())
	if err != nil || len(current) == 0 || current[0].Location() != at {
		return err
	}
	return c.Report(storetag.Damage{
		Topic: topic.Name, Partition: index, StartOffset: int64(b.BaseOffset()), EndOffset: int64(b.NextOffset()),
		Key: key, Reason: fmt.Sprintf("the diskless object %s is missing or damaged: %v", key, cause),
	})
}
