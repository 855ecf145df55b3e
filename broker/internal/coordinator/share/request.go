package share

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// Request holds a ShareFetch or ShareAcknowledge request.
type Request struct {
	Member
	Epoch      int32
	Partitions []RequestPartition
	// Renews is the request's IsRenewAck flag. Such a request may renew acquisition locks and fetches no records.
	Renews bool
	// Fetch is nil for ShareAcknowledge.
	Fetch *Fetch
	// Authorize returns an error if the client may not read the topic.
	Authorize func(topic string) error
}

// RequestPartition is a partition listed in a request, with its acknowledgements.
type RequestPartition struct {
	Partition
	Acknowledgements []sharepartition.Acknowledgement
}

// Fetch holds the fields that only ShareFetch has. The values come from the client, so any of them may be zero or
// negative.
type Fetch struct {
	// MaxRecords limits the number of acquired records, and Mode determines whether the limit is strict. With 0 the
	// request only acknowledges records and updates its session, and returns immediately.
	//
	// Differs from Kafka: a ShareFetch request with a negative MaxRecords gets its empty response after MaxWait. Kafka
	// sends it as soon as records are available, which makes such a client repeat its request in a tight loop.
	MaxRecords int
	Mode       AcquireMode
	// BatchSize is the preferred number of records in each AcquiredRecords range of the response.
	BatchSize int
	// MaxWait limits the wait for MinBytes. With zero or less the request does not wait.
	MaxWait time.Duration
	// MinBytes is the number of bytes of records to wait for, capped at MaxBytes. If it is zero or less, the request
	// waits only until one of its partitions is loaded and is below its limit of in-flight records.
	MinBytes int
	// MaxBytes limits the size of the records, except that the first batch is always returned. The value 0 has the same
	// effect as MaxRecords 0.
	//
	// Differs from Kafka: in a ShareFetch request, each partition may use all of MaxBytes that the preceding partitions
	// have left, and each request starts with a different partition. Kafka divides MaxBytes evenly, and so returns less
	// when some partitions have no records. Kafka also sends the beginning of a batch that does not fit, which no
	// client can use.
	MaxBytes  int
	Forgotten []Partition
}

// AcquireMode determines whether a fetch may exceed its MaxRecords (KIP-1206).
type AcquireMode int8

const (
	// BatchOptimized may exceed MaxRecords in order to acquire a record batch up to its end.
	BatchOptimized AcquireMode = iota
	// RecordLimit is the mode in which a fetch never acquires more than MaxRecords records.
	RecordLimit
)

// mayAcquire reports whether the request's MaxRecords and MaxBytes allow it to acquire any records.
func (f *Fetch) mayAcquire() bool { return f.MaxRecords != 0 && f.MaxBytes != 0 }

// validate returns INVALID_REQUEST if MaxBytes is negative or Mode is unknown. The response reports this error for each
// partition.
//
// Differs from Kafka: a ShareFetch request with a negative MaxBytes or an unknown acquire mode results in
// INVALID_REQUEST. Kafka does not check these fields, and returns UNKNOWN_SERVER_ERROR when it fails on them.
func (f *Fetch) validate() error {
	switch {
	case f.MaxBytes < 0:
		return kafka.Errorf(kerr.InvalidRequest, "MaxBytes is %d: set fetch.max.bytes to a positive number", f.MaxBytes)
	case f.Mode != BatchOptimized && f.Mode != RecordLimit:
		return kafka.Errorf(kerr.InvalidRequest,
			"the acquire mode %d is unknown: use 0 (batch_optimized) or 1 (record_limit)", f.Mode)
	}
	return nil
}

// HasAcknowledgements reports whether the request contains any acknowledgement.
func (r *Request) HasAcknowledgements() bool {
	return slices.ContainsFunc(r.Partitions, func(n RequestPartition) bool { return len(n.Acknowledgements) > 0 })
}

// Response is the response to a Request.
type Response struct {
	LockDuration time.Duration
	// Outcomes holds the result for each partition, and lists no partition twice.
	Outcomes []Outcome
	// Waited is the time that the request spent waiting rather than working.
	Waited time.Duration

	index map[Partition]int
}

// Outcome is the part of a response for one partition.
type Outcome struct {
	Partition
	// Name holds the topic name and partition. It is empty if the topic is unknown.
	Name                     kafka.TopicPartition
	FetchErr, AcknowledgeErr error
	// Records holds the whole batches that contain the Acquired ranges. The caller must release it.
	Records  storage.Slice
	Acquired []sharestate.Batch
}

// outcomeFor returns the response's entry for a partition, and adds one if necessary. The pointer is valid until the
// next call.
func (r *Response) outcomeFor(p Partition, name kafka.TopicPartition) *Outcome {
	if _, ok := r.index[p]; !ok {
		r.index[p] = len(r.Outcomes)
		r.Outcomes = append(r.Outcomes, Outcome{Partition: p, Name: name})
	}
	return &r.Outcomes[r.index[p]]
}

// maxMemberID is the maximum length of a member ID, which is the length of a UUID with dashes.
const maxMemberID = 36

// Serve applies a request's acknowledgements, waits until they are committed, and then acquires records, waiting up to
// MaxWait for them. ctx must be canceled when the client's connection closes. If Serve returns an error, nothing was
// acknowledged or acquired.
func (s *Service) Serve(ctx context.Context, req *Request) (*Response, error) {
	startTime, f := time.Now(), req.Fetch
	switch {
	case s.opts.Replicas.Image().Feature(metadata.FeatureShareVersion) == 0:
		return nil, kafka.Errorf(kerr.UnsupportedVersion,
			"share groups are disabled; upgrade the share.version feature to enable them")
	case len(req.Group) > math.MaxInt16 || req.ID == "" || len(req.ID) > maxMemberID:
		return nil, kafka.Errorf(kerr.InvalidRequest,
			"the request needs a group ID of at most %d bytes and a member ID of 1 to %d bytes",
			math.MaxInt16, maxMemberID)
	case req.Renews && f != nil && (f.MaxWait != 0 || f.MinBytes != 0 || f.MaxBytes != 0 || f.MaxRecords != 0):
		return nil, kafka.Errorf(kerr.InvalidRequest,
			"a request that renews locks cannot fetch records; its wait time, byte limits and record limit must be 0")
	}
	sn, err := s.findOrOpenSession(ctx, req)
	if errors.Is(err, kerr.ShareSessionLimitReached) {
		// Delay the SHARE_SESSION_LIMIT_REACHED response, because clients retry it without a back-off.
		_ = pause.For(ctx, min(f.MaxWait, retryTimeout))
	}
	if err != nil {
		return nil, err
	}
	resp := &Response{LockDuration: s.opts.GroupConfig(req.Group).ShareRecordLockDuration, index: map[Partition]int{}}
	if req.HasAcknowledgements() {
		s.acknowledge(ctx, req, resp)
	}
	switch {
	case req.Epoch == FinalEpoch:
		s.closeSession(sn, true)
	case f != nil && !req.Renews:
		s.fetch(ctx, sn, req, startTime.Add(f.MaxWait), resp)
	}
	return resp, nil
}

// resolveReadable resolves a partition's topic name. It returns an error if the partition does not exist or the client
// may not read it.
func (s *Service) resolveReadable(req *Request, p Partition) (kafka.TopicPartition, error) {
	tp, err := p.Resolve(s.opts.Replicas.Image())
	if tp.Topic != "" {
		if err := req.Authorize(tp.Topic); err != nil {
			return tp, err
		}
	}
	return tp, err
}
