package cluster

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
)

// History provides the recent samples of this broker. See timeseries.Recorder.
type History interface {
	Traffic() []historytag.Sample[historytag.Traffic]
	Lag(group string) (samples []historytag.Sample[int64], topics []string)
}

// addHistory adds the history that the request asks for to the response, if the client may see it.
//
// Differs from Kafka: a broker keeps 15 minutes of its traffic and of consumer lag for the console's charts, and
// returns them in tagged field 20001 of DescribeCluster if the request has that field.
func (h *Handlers) addHistory(
	rc *request.Context, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse,
) {
	query, requested := historytag.Get[historytag.Query](&req.UnknownTags)
	if !requested || h.History == nil {
		return
	}
	if query.Group == nil {
		if rc.Allows(kmsg.ACLOperationDescribe, request.Cluster) {
			historytag.Put(&resp.UnknownTags, historytag.History{Traffic: h.History.Traffic()})
		}
		return
	}
	if !rc.Allows(kmsg.ACLOperationDescribe, request.Group(*query.Group)) {
		return
	}
	samples, topics := h.History.Lag(*query.Group)
	for _, topic := range topics {
		if !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) {
			return
		}
	}
	historytag.Put(&resp.UnknownTags, historytag.History{Lag: samples})
}
