package metrics

import (
	"cmp"

	counts "moldau.dev/moldau/broker/internal/base/histogram"
	"moldau.dev/moldau/broker/internal/remote/backup"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// writeDiskless writes the metrics of diskless topics, except for the sizes of the topics, which writeTier writes.
func writeDiskless(e *exposition, source *diskless.Service, backups *backup.Service) {
	s := source.Status()
	if backups != nil {
		backups.JournalStatus(&s)
	}
	cleanup := cmp.Or(s.Cleanup, new(storetag.DisklessCleanup))
	e.writeSingle(disklessSuspended, boolToFloat(s.Suspended != ""))
	e.begin(disklessFailing)
	e.sample(boolToFloat(s.UploadError != ""), "upload")
	e.sample(boolToFloat(s.ReadError != ""), "read")
	e.sample(boolToFloat(s.JournalError != ""), "journal")
	e.sample(boolToFloat(cleanup.Error != ""), "cleanup")
	e.writeSingle(disklessProducedBytes, float64(s.ProducedBytes))
	e.writeSingle(disklessSameRackBytes, float64(s.SameRackBytes))
	e.writeSingle(disklessRejectedBatches, float64(s.RejectedBatches))
	e.writeSingle(disklessBufferBytes, float64(s.BufferBytes))
	e.writeSingle(disklessBufferLimitBytes, float64(s.BufferLimitBytes))
	e.writeSingle(disklessCacheBytes, float64(s.CacheBytes))
	e.writeSingle(disklessCacheLimitBytes, float64(s.CacheLimitBytes))
	e.writeSingle(disklessUploads, float64(s.Uploads))
	e.writeSingle(disklessUploadErrors, float64(s.UploadErrors))
	e.writeSingle(disklessUploadBytes, float64(s.UploadBytes))
	e.begin(disklessUploadTime)
	e.histogram(inSeconds(source.UploadTimes()))
	e.writeSingle(disklessDownloads, float64(s.Downloads))
	e.writeSingle(disklessDownloadErrors, float64(s.DownloadErrors))
	e.writeSingle(disklessDownloadBytes, float64(s.DownloadBytes))
	if s.HasJournalLag() {
		e.writeSingle(disklessJournalLag, float64(s.JournalLagMs)/1000)
	}
	// A cleanup that fails without having seen an object may never have listed the store.
	if s.Cleanup != nil && (cleanup.Objects > 0 || cleanup.Error == "") {
		e.writeSingle(disklessObjects, float64(cleanup.Objects))
		e.writeSingle(disklessObjectBytes, float64(cleanup.Bytes))
		e.writeSingle(disklessOldestObject, float64(max(cleanup.Oldest.Unix(), 0)))
	}
	e.writeSingle(disklessDeletedObjects, float64(cleanup.Deleted))
}

// inSeconds converts a histogram of milliseconds to seconds.
func inSeconds(ms counts.Snapshot) *counts.Snapshot {
	s := &counts.Snapshot{Count: ms.Count, Sum: ms.Sum / 1000}
	for _, b := range ms.Buckets {
		b.UpperBound /= 1000
		s.Buckets = append(s.Buckets, b)
	}
	return s
}
