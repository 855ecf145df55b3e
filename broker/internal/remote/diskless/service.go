package diskless

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/histogram"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/remote/diskless/resolve"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

// Options configures a Service. All fields are required unless they say otherwise.
type Options struct {
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	Tier     *tiering.Manager
	// Brokers configures the connections to all brokers, including this one.
	Brokers peer.Options
	FS      vfs.FS
	// Dir is the log directory that holds the cache.
	Dir    string
	Config func() *config.Broker
	// CurrentImage returns an image with all metadata that was committed before the call.
	CurrentImage func(context.Context) (*metadata.Image, error)
	// WaitOffset returns when this broker has applied the metadata up to an offset.
	WaitOffset func(context.Context, kafka.Offset) error
	// Restoring reports whether the cluster is being restored. No object is deleted meanwhile.
	Restoring func() bool
	// Kept, if not nil, returns a function that reports whether a restore needs an object. It is called after all
	// brokers have reported their references.
	Kept func(context.Context) (func(objstore.Object, record.ObjectID) bool, error)
	// JournalStatus sets the fields of a status that describe the journal.
	JournalStatus func(*storetag.DisklessStatus)
	Logger        *slog.Logger
}

// Service serves diskless topics on one broker. It is safe for concurrent use.
type Service struct {
	opts    Options
	id      record.WriterID
	objects *objects.Cache
	// Resolver reads the records of diskless topics.
	Resolver *resolve.Cache
	peers    peers
	// suspended is the value of storetag.DisklessStatus.Suspended.
	suspended atomic.Pointer[string]
	cleanup   atomic.Pointer[storetag.DisklessCleanup]
	fence     fence

	uploads     replica.TransferStats
	uploadTimes histogram.Durations

	// produced and sameRack are the values of storetag.DisklessStatus.
	produced, sameRack atomic.Int64

	// The pipeline's ctx ends when Run does. Its mu also guards the fields below.
	pipeline
	// sequence is the last number in an object's ID.
	sequence int64
	// uploadErr is the result of the last upload, which has ended at uploadedAt.
	uploadErr  error
	uploadedAt time.Time
}

// IsSupported reports whether a broker with these settings can write diskless topics. The broker does not encrypt
// diskless objects, so it must not write them if tiered storage is encrypted.
func IsSupported(settings config.StoreSettings) bool {
	encrypts := strings.EqualFold(strings.TrimSpace(settings.ManagerConfig["encryption.enabled"]), "true")
	return settings.URL != "" && !encrypts
}

// New returns a Service and registers it with o.Replicas. The caller must call Run.
func New(o Options) (_ *Service, err error) {
	s := &Service{opts: o, id: record.WriterID{Broker: o.NodeID, Process: rand.Int64()}, peers: newPeers(o)}
	s.init(func() *config.DisklessSettings { return &o.Config().Store.Diskless }, s.store, s.dispatch)
	s.suspended.Store(new(string))
	s.objects = objects.New(objects.Options{
		NodeID: o.NodeID, Store: o.Tier.Store(), Image: o.Replicas.Image, Config: s.settings, Ask: s.askForRange,
	})
	s.Resolver, err = resolve.New(resolve.Options{
		Replicas: o.Replicas, Objects: s.objects, FS: o.FS, Dir: o.Dir, Config: s.settings, TierEnd: o.Tier.End,
		Logger: o.Logger,
	})
	if err != nil {
		return nil, err
	}
	o.Replicas.SetResolver(s.Resolver)
	return s, nil
}

// Run performs the background work until ctx is done. It then fails the batches that are still waiting.
func (s *Service) Run(ctx context.Context) error {
	s.tasks.Go(s.runCleanup)
	s.Resolver.Run(ctx)
	s.stop()
	for _, client := range s.peers {
		client.Close()
	}
	return nil
}

// Follow must be called with every change of the cluster metadata.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	if len(delta.Brokers()) == 0 && len(delta.Configs()) == 0 {
		return
	}
	var reason string
	if b := image.BrokerWithout(extension.DisklessFeature); b != nil {
		reason = fmt.Sprintf("broker %d cannot serve diskless topics: upgrade it, and start it with "+
			"moldau.store.url and without rsm.config.encryption.enabled", b.ID)
	} else if s.opts.Config().Store.ReadOnly {
		reason = "moldau.store.read.only is set"
	} else if err := tiering.CheckShared(image); err != nil {
		reason = err.Error()
	}
	s.suspended.Store(&reason)
	for _, client := range s.peers {
		client.Disconnect(func(id kafka.NodeID) bool { return image.Broker(id) == nil || image.Broker(id).Fenced })
	}
}

// Status describes the work of this broker.
func (s *Service) Status() storetag.DisklessStatus {
	status := storetag.DisklessStatus{
		Suspended: *s.suspended.Load(), BufferLimitBytes: s.settings().BufferBytes, Cleanup: s.cleanup.Load(),
		Uploads: s.uploads.Requests.Load(), UploadErrors: s.uploads.Errors.Load(), UploadBytes: s.uploads.Bytes.Load(),
		Downloads: s.objects.Downloads.Load(), DownloadErrors: s.objects.Errors.Load(),
		DownloadBytes: s.objects.Bytes.Load(),
	}
	s.opts.JournalStatus(&status)
	var err error
	if status.CacheBytes, status.CacheLimitBytes, err = s.Resolver.Stats(); err != nil {
		// Users who may not describe the topic can see the status.
		status.ReadError = err.Error() + " (the log of the broker names the partition)"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	status.BufferBytes = s.buffered
	status.RejectedBatches = s.rejected
	status.ProducedBytes = s.produced.Load()
	status.SameRackBytes = s.sameRack.Load()
	// Let the error expire, because an idle broker has no upload that would clear it.
	if s.uploadErr != nil && time.Since(s.uploadedAt) < 5*time.Minute {
		status.UploadError = s.uploadErr.Error()
	}
	return status
}

// UploadTimes returns the durations of the successful uploads.
func (s *Service) UploadTimes() histogram.Snapshot { return s.uploadTimes.Snapshot() }
