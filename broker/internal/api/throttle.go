package api

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
)

// throttle counts a request against the client's request_percentage quota. It returns the throttle time and also sets
// it in the response. If the controller has already set a longer throttle time there, the longer time is kept. decoding
// is the time it took to decode the request.
func (a *API) throttle(
	rc *request.Context, r *network.Request, decoding time.Duration, resp kmsg.Response,
) (wait time.Duration) {
	if throttled, ok := resp.(kmsg.ThrottleResponse); ok {
		ms, _ := throttled.Throttle()
		wait = max(time.Duration(ms)*time.Millisecond, 0)
	}
	busy := time.Since(r.ReceivedAt) - rc.Waited
	if a.Remote {
		// The elapsed time of a handler that mostly waits does not reflect its CPU usage. Charge twice the decoding
		// time to the request quota instead, as an estimate for decoding the request and encoding the response.
		busy = 2 * decoding
	}
	if a.isExemptFromQuotas(rc) {
		rc.Node.Quotas.RecordExempt(busy, r.Size)
	} else {
		wait = rc.Node.Quotas.RecordRequest(rc.QuotaClient(), busy, r.Size, wait)
	}
	if throttled, ok := resp.(kmsg.SetThrottleResponse); ok && wait > 0 {
		throttled.SetThrottle(int32(wait.Milliseconds()))
	}
	return wait
}

// isExemptFromQuotas reports whether a request is exempt from quotas. On a broker listener, a request that failed
// cluster authorization is never exempt.
//
// Differs from Kafka: quotas never delay inter-node requests, such as broker heartbeats. They also do not delay
// the ApiVersions request with which an anonymous client opens a connection, because that client may be a node.
func (a *API) isExemptFromQuotas(rc *request.Context) bool {
	if errors.Is(rc.Rejected, kerr.ClusterAuthorizationFailed) && !rc.OnControllerListener {
		return false
	}
	const batchedSince = 4 // From this version on, only brokers send AddPartitionsToTxn (KIP-890).
	isBatchedAddPartitions := a.Key == kmsg.AddPartitionsToTxn && rc.Version >= batchedSince
	interNode := a.Access == kmsg.ACLOperationClusterAction || isBatchedAddPartitions
	switch {
	case a.Quota == NoQuota, rc.IsFromBroker, a.Listeners == Controller,
		interNode && rc.Rejected == nil,
		rc.IsHandshake && rc.Principal == request.Anonymous:
		return true
	}
	return (a.Key == kmsg.ApiVersions || a.Key == kmsg.ListOffsets) && isFromFollower(rc)
}

// isFromFollower reports whether a request is one of those that another broker sends between its fetches.
func isFromFollower(rc *request.Context) bool {
	return rc.Conn != nil && rc.Conn.IsFollower && rc.Node.IsService != nil && rc.Node.IsService(rc.Conn)
}
