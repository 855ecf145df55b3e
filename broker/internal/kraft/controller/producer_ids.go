package controller

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// producerIDBlockSize is the number of producer IDs that a broker gets per request.
const producerIDBlockSize = 1000

// AllocateProducerIDs assigns a block of unused producer IDs to a broker (KIP-730). It returns STALE_BROKER_EPOCH if
// the broker has been replaced. A request with extension.RestoreTag is a step of a restore instead. One with
// extension.MirrorTag changes a mirror, and one with extension.StoreViewTag reports the broker's object store.
func (c *Core) AllocateProducerIDs(now time.Time, req *kmsg.AllocateProducerIDsRequest) Result {
	if _, err := c.checkBrokerEpoch(kafka.NodeID(req.BrokerID), kafka.BrokerEpoch(req.BrokerEpoch)); err != nil {
		return Result{Err: err}
	}
	if step, ok := restoreStepOf(req); ok {
		result := c.restore(req, step)
		if result.Err != nil { // The response has no field for the message.
			c.log.Warn("Rejected a step of the restore", "broker", req.BrokerID, "error", result.Err)
		}
		return result
	}
	if change, ok := extension.GetJSON[metadata.MirrorChange](&req.UnknownTags, extension.MirrorTag, math.MaxInt); ok {
		return c.changeMirror(now, req, &change)
	}
	if view := new(metadata.StoreView); extension.DecodeJSON(&req.UnknownTags, extension.StoreViewTag, 1<<16, view) {
		return c.recordStoreView(req, *view)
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

// recordStoreView adds a broker's view of the object store to the cluster's claim.
func (c *Core) recordStoreView(req *kmsg.AllocateProducerIDsRequest, view metadata.StoreView) Result {
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	resp.UnknownTags.Set(extension.StoreViewTag, nil)
	result := Result{Response: resp}
	if claim, isChanged := c.image.StoreClaim().With(kafka.NodeID(req.BrokerID), view); isChanged {
		result.Records = []metadata.Record{claim.Record()}
	}
	return result
}
