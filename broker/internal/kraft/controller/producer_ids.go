package controller

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// producerIDBlockSize is the number of producer IDs that a broker gets per request.
const producerIDBlockSize = 1000

// AllocateProducerIDs assigns a block of unused producer IDs to a broker (KIP-730). It returns STALE_BROKER_EPOCH if
// the broker has been replaced. If the request carries a private call, that call runs instead.
func (c *Core) AllocateProducerIDs(now time.Time, req *kmsg.AllocateProducerIDsRequest) Result {
	if _, err := c.checkBrokerEpoch(kafka.NodeID(req.BrokerID), kafka.BrokerEpoch(req.BrokerEpoch)); err != nil {
		return Result{Err: err}
	}
	if result, isCall := c.dispatchCall(now, kafka.NodeID(req.BrokerID), req); isCall {
		return result
	}
	first := c.image.NextProducerID()
	if first > math.MaxInt64-producerIDBlockSize {
		return reject(kerr.UnknownServerError,
			"Exhausted all producerIds as the next block's end producerId has exceeded the int64 type limit")
	}
	resp := kmsg.NewPtrAllocateProducerIDsResponse()
	resp.Version = req.Version
	resp.ProducerIDStart = int64(first)
	resp.ProducerIDLen = producerIDBlockSize
	return Result{Response: resp, Records: []metadata.Record{&metadata.ProducerIDsRecord{
		BrokerID:       kafka.NodeID(req.BrokerID),
		BrokerEpoch:    kafka.BrokerEpoch(req.BrokerEpoch),
		NextProducerID: first + producerIDBlockSize,
	}}}
}
