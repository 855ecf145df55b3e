package cluster

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/base/sorts"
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
// returns them in tagged field 20001 of DescribeCluster if the request has that field. It also reports
// there which clients have written to each topic during the last 24 hours.
func (h *Handlers) addHistory(
	rc *request.Context, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse,
) {
	query, requested := historytag.Get[historytag.Query](&req.UnknownTags)
	if requested && query.Writers != nil && h.Writers != nil {
		historytag.Put(&resp.UnknownTags, historytag.History{Writers: h.listWriters(rc, query.Writers.Topics)})
		return
	}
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

// maxListedWriters is the number of writers after which a response includes no further topic.
const maxListedWriters = 20_000

// listWriters returns the recent writers of the topics, or of all topics if none is named. A writer's principal and
// client ID say who uses the cluster, so the permission for the topic is not enough.
func (h *Handlers) listWriters(rc *request.Context, topics []string) *historytag.Writers {
	if !rc.Allows(kmsg.ACLOperationDescribe, request.Cluster) {
		return &historytag.Writers{IsDenied: true}
	}
	if len(topics) == 0 {
		for t := range h.Image().Topics() {
			topics = append(topics, t.Name)
		}
	}
	sorts.Sort(topics)
	result, n := &historytag.Writers{Topics: map[string][]historytag.Writer{}}, 0
	for _, topic := range slices.Compact(topics) {
		writers := h.Writers(topic)
		if len(writers) == 0 || !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) {
			continue
		}
		if n >= maxListedWriters {
			result.IsTruncated = true
			break
		}
		result.Topics[topic] = writers
		n += len(writers)
	}
	return result
}
