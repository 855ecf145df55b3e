package records

import (
	"moldau.dev/moldau/broker/internal/delay"
	"moldau.dev/moldau/broker/internal/remote/diskless"
)

// Features holds the services for the partitions whose config.Mode is not that of Kafka.
type Features struct {
	// Delays checks the headers of batches (produce_queues.go).
	Delays *delay.Service
	// Diskless appends the deferred writes (produce_diskless.go). It is nil without an object store.
	Diskless *diskless.Service
}
