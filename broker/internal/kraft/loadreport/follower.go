package loadreport

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// Follower describes how another broker has replicated from this one since the previous sample.
type Follower struct {
	ID kafka.NodeID
	// IsStalled is true if the follower has sent no Fetch request, although records wait for it to be committed.
	IsStalled bool
	// RoundTrip is the mean time from a response with records to the follower's next request, or 0 if there was no such
	// response. It includes the network and the follower's writes. For a stalled follower, it is the time so far.
	RoundTrip time.Duration
	// Size is the mean number of bytes of records in these responses.
	Size int64
}
