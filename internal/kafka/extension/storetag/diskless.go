package storetag

import (
	"time"

	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// DisklessStatus describes one broker's work for diskless topics (ADR 25). Counters begin at the start of the broker.
type DisklessStatus struct {
	// Suspended says why diskless topics currently write to disk like other topics, and what to do.
	Suspended string `json:"suspended,omitempty"`
	// UploadError is the failure of the last upload. ReadError is a failure of the last minute to read records.
	UploadError string `json:"uploadError,omitempty"`
	ReadError   string `json:"readError,omitempty"`
	// BufferBytes is the size of the batches that wait for their upload or for the leader.
	BufferBytes      int64 `json:"bufferBytes"`
	BufferLimitBytes int64 `json:"bufferLimitBytes"`
	// CacheBytes is the disk space of the cached records.
	CacheBytes      int64 `json:"cacheBytes"`
	CacheLimitBytes int64 `json:"cacheLimitBytes"`
	// Uploads and Downloads count requests to the store, including failed ones.
	Uploads        int64 `json:"uploads"`
	UploadErrors   int64 `json:"uploadErrors"`
	UploadBytes    int64 `json:"uploadBytes"`
	Downloads      int64 `json:"downloads"`
	DownloadErrors int64 `json:"downloadErrors"`
	DownloadBytes  int64 `json:"downloadBytes"`
	// RejectedBatches counts the batches that got a retriable error because of a full buffer or a failed upload.
	RejectedBatches int64 `json:"rejectedBatches"`
	// ProducedBytes is the size of the received batches. SameRackBytes is the part of it from clients that have stated
	// this broker's rack.
	ProducedBytes int64 `json:"producedBytes"`
	SameRackBytes int64 `json:"sameRackBytes"`
	// JournalLagMs is the time for which committed references have been missing from the journal, or have needed a new
	// restore point. A restore could lack them. JournalError is the failure of the journal's last upload.
	JournalLagMs int64  `json:"journalLagMs"`
	JournalError string `json:"journalError,omitempty"`
	// Cleanup is nil except on the broker that deletes unused objects.
	Cleanup *DisklessCleanup `json:"cleanup,omitempty"`
}

// HasJournalLag reports whether JournalLagMs is known. A broker that writes no journal does not measure its lag.
func (s *DisklessStatus) HasJournalLag() bool { return s.JournalLagMs > 0 || s.JournalError == "" }

// DisklessCleanup describes the deletion of unused objects.
type DisklessCleanup struct {
	// Objects and Bytes describe the objects that remained after the last search. Oldest is the upload time of the
	// first of them.
	Objects int       `json:"objects"`
	Bytes   int64     `json:"bytes"`
	Oldest  time.Time `json:"oldest,omitzero"`
	// Deleted counts the deleted objects.
	Deleted int64 `json:"deleted"`
	// Error says why the last search could not delete objects, and what to do.
	Error string `json:"error,omitempty"`
}

// Traffic asks a broker for the traffic of the topics that the caller may describe. It also works without a store.
var Traffic = rpc.Method[struct{}, []TopicTraffic]{Name: "traffic"}

// TopicTraffic holds the counters of a topic on one broker.
type TopicTraffic struct {
	Topic string `json:"topic"`
	// PeriodMs is the time for which the broker has been counting.
	PeriodMs int64 `json:"periodMs"`
	// BytesIn counts what the broker has appended as a leader, and BytesOut what it has sent to consumers.
	BytesIn  int64 `json:"bytesIn"`
	BytesOut int64 `json:"bytesOut"`
	// Batches counts the batches that producers have sent to the broker.
	Batches int64 `json:"batches"`
}
