package api

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
)

// throttle counts a request that took so long to decode to its client's request_percentage, and
// gives how long the client has to wait for that, or for what the controller has said. The response
// tells it.
func (a *API) throttle(rc *request.Context, r *network.Request, decoding time.Duration, resp kmsg.Response) (wait time.Duration) {
	if !a.exempt(rc) {
		busy := time.Since(r.ReceivedAt) - rc.Waited
		if a.Remote {
			busy = 2 * decoding // Work and waiting cannot be told apart: as much again for the answer.
		}
		wait = rc.Node.Quotas.Request(rc.Client(), busy, r.Size)
	}
	if told, ok := resp.(kmsg.ThrottleResponse); ok {
		ms, _ := told.Throttle()
		wait = max(wait, time.Duration(ms)*time.Millisecond)
	}
	if told, ok := resp.(kmsg.SetThrottleResponse); ok && wait > 0 {
		told.SetThrottle(int32(wait.Milliseconds()))
	}
	return wait
}

// exempt reports whether a request counts to no quota. At a broker each does whose client lacks the right.
//
// Differs from Kafka: no quota delays what only nodes may ask, such as a broker's heartbeat; nor the
// ApiVersions of anonymous clients, which all are before they log in.
func (a *API) exempt(rc *request.Context) bool {
	if errors.Is(rc.Refused, kerr.ClusterAuthorizationFailed) && !rc.FromController {
		return false
	}
	const batchedSince = 4 // KIP-890: from then on it is brokers that add partitions.
	ofNodes := a.Access == kmsg.ACLOperationClusterAction || a.Key == kmsg.AddPartitionsToTxn && rc.Version >= batchedSince
	return a.Quota == NoQuota || a.Listeners == Controller || ofNodes && rc.Refused == nil ||
		a.Key == kmsg.ApiVersions && rc.Principal == request.Anonymous
}
