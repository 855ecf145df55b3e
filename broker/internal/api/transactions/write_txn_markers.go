package transactions

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// WriteTxnMarkers writes commit or abort markers to partitions that this broker leads. The request comes from a
// transaction coordinator, or from an operator who aborts a transaction (KIP-664).
func (h *Handlers) WriteTxnMarkers(
	ctx context.Context, rc *request.Context, req *kmsg.WriteTxnMarkersRequest,
) (*kmsg.WriteTxnMarkersResponse, error) {
	if !rc.Allows(kmsg.ACLOperationAlter, request.Cluster) {
		if err := rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster); err != nil {
			return nil, err
		}
	}
	if h.mayBeStale(rc) {
		return nil, kerr.RequestTimedOut
	}
	all := make([]txn.Markers, len(req.Markers))
	for i, m := range req.Markers {
		all[i].Marker = coordinator.Marker{
			Producer: txnstate.Producer{
				ID:    kafka.ProducerID(m.ProducerID),
				Epoch: kafka.ProducerEpoch(m.ProducerEpoch),
			},
			Committed:          m.Committed,
			CoordinatorEpoch:   m.CoordinatorEpoch,
			TransactionVersion: int16(m.TransactionVersion),
		}
		for _, t := range m.Topics {
			all[i].Partitions = txnstate.AppendTopic(all[i].Partitions, t.Topic, t.Partitions)
		}
		all[i].Partitions = txnstate.SortAndDedup(all[i].Partitions)
	}
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	// Apache Kafka may send several markers for one producer, but expects a single result per producer.
	at := map[kafka.ProducerID]int{}
	for i, failures := range h.Transactions.WriteMarkers(ctx, all) {
		id := all[i].ID
		for topic, ids := range txnstate.ByTopic(all[i].Partitions) {
			if _, ok := at[id]; !ok {
				at[id] = len(resp.Markers)
				resp.Markers = append(resp.Markers, kmsg.WriteTxnMarkersResponseMarker{ProducerID: int64(id)})
			}
			m := &resp.Markers[at[id]]
			m.Topics = append(m.Topics, kmsg.WriteTxnMarkersResponseMarkerTopic{
				Topic:      topic,
				Partitions: partitionResults[kmsg.WriteTxnMarkersResponseMarkerTopicPartition](topic, ids, failures),
			})
		}
	}
	routing.WriteTxnMarkers.Complete(ctx, h.Router, rc, req, resp)
	return resp, nil
}

// mayBeStale reports whether a WriteTxnMarkers request might have been delayed on an old connection that the
// transaction coordinator no longer uses. This is possible if the request arrives on a different connection than the
// coordinator's previous markers.
//
// Differs from Kafka: a transaction marker that may have been delayed on an old connection is not written until the
// coordinator resends it. With transaction version 1, a stale marker would commit or abort the producer's next
// transaction in one partition only, which breaks atomicity.
func (h *Handlers) mayBeStale(rc *request.Context) bool {
	var from kafka.NodeID
	_, err := fmt.Sscanf(rc.ClientID, txn.MarkerClientIDFormat, &from)
	if err != nil || rc.Conn == nil || h.Image().Broker(from) == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.markerSenders == nil {
		h.markerSenders = map[kafka.NodeID]*producerstate.Sender{}
	}
	if h.markerSenders[from] == nil {
		h.markerSenders[from] = new(producerstate.Sender)
		h.markerSenders[from].Trust(rc.Connection())
	}
	return !h.markerSenders[from].Admit(rc.Connection(), time.Now().UnixMilli())
}
