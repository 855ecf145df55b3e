package rest

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// route is one endpoint. If serve returns a nil result and no error, the response status is 204.
type route struct {
	pattern string
	serve   func(*call) (any, error)
}

// isReadByPost reports whether the route only reads records, although its method is POST.
func (r route) isReadByPost() bool { return strings.HasSuffix(r.pattern, "{topic}/records:read") }

// isProduce reports whether the route's request body may contain records.
func (r route) isProduce() bool {
	return strings.HasPrefix(r.pattern, "POST /topics/") ||
		strings.Contains(r.pattern, "{topic}/records") && !r.isReadByPost()
}

// recordOperation returns the ACL operation, READ or WRITE, that a route needs on the topic in its URL. It reports
// false if the route does not read or produce records.
func (r route) recordOperation() (kmsg.ACLOperation, bool) {
	if r.isReadByPost() {
		return kmsg.ACLOperationRead, true
	}
	if strings.HasPrefix(r.pattern, "GET ") {
		return kmsg.ACLOperationRead, strings.HasSuffix(r.pattern, "{topic}/records")
	}
	return kmsg.ACLOperationWrite, r.isProduce()
}

func routes() []route {
	const (
		instance  = "/consumers/{group}/instances/{instance}"
		cluster   = "/v3/clusters/{cluster}"
		broker    = cluster + "/brokers/{broker}"
		topic     = cluster + "/topics/{topic}"
		partition = topic + "/partitions/{partition}"
		group     = cluster + "/consumer-groups/{group}"
	)
	empty := func(*call) (any, error) { return object{}, nil }
	all := []route{
		{"GET /{$}", empty},
		{"POST /{$}", empty},
		{"GET /brokers", (*call).brokerIDs},
		{"GET /topics", (*call).topicNames},
		{"GET /topics/{topic}", (*call).topicSummary},
		{"POST /topics/{topic}", (*call).produceList},
		{"GET /topics/{topic}/partitions", (*call).partitionSummaries},
		{"GET /topics/{topic}/partitions/{partition}", (*call).partitionSummary},
		{"POST /topics/{topic}/partitions/{partition}", (*call).produceList},
		{"GET /topics/{topic}/partitions/{partition}/offsets", (*call).offsetSummary},

		{"POST /consumers/{group}", (*call).createConsumer},
		{"GET " + instance, (*call).describeConsumer},
		{"DELETE " + instance, onInstance((*consumer).delete)},
		{"POST " + instance + "/subscription", onInstance((*consumer).subscribe)},
		{"GET " + instance + "/subscription", onInstance((*consumer).subscription)},
		{"DELETE " + instance + "/subscription", onInstance((*consumer).unsubscribe)},
		{"POST " + instance + "/assignments", onInstance((*consumer).assign)},
		{"GET " + instance + "/assignments", onInstance((*consumer).assignment)},
		{"POST " + instance + "/positions", onInstance((*consumer).seek)},
		{"POST " + instance + "/positions/beginning", onInstance((*consumer).seekToBeginning)},
		{"POST " + instance + "/positions/end", onInstance((*consumer).seekToEnd)},
		{"POST " + instance + "/offsets", onInstance((*consumer).commitOffsets)},
		{"GET " + instance + "/offsets", onInstance((*consumer).committedOffsets)},
		{"GET " + instance + "/records", onInstance((*consumer).poll)},

		{"GET /v3/clusters", listHandler("KafkaCluster", (*call).clusters)},
		{"GET " + cluster, itemHandler((*call).clusters)},
		{"GET " + cluster + "/brokers", listHandler("KafkaBroker", (*call).brokers)},
		{"GET " + broker, itemHandler((*call).brokers)},
		{"GET " + broker + "/partition-replicas", listHandler("KafkaReplica", (*call).replicas)},

		{"GET " + cluster + "/topics", listHandler("KafkaTopic", (*call).topics)},
		{"POST " + cluster + "/topics", (*call).createTopic},
		{"GET " + topic, itemHandler((*call).topics)},
		{"PATCH " + topic, (*call).addPartitions},
		{"DELETE " + topic, (*call).deleteTopic},
		{"GET " + topic + "/partitions", listHandler("KafkaPartition", (*call).partitions)},
		{"GET " + partition, itemHandler((*call).partitions)},
		{"GET " + partition + "/offset", (*call).offsets},
		{"GET " + partition + "/replicas", listHandler("KafkaReplica", (*call).replicas)},
		{"GET " + partition + "/replicas/{broker}", itemHandler((*call).replicas)},
		{"GET " + partition + "/reassignment", (*call).reassignment},

		{"POST " + topic + "/records", (*call).produceStream},
		{"POST " + topic + "/records:batch", (*call).produceBatch},
		{"GET " + topic + "/records", (*call).read},
		{"POST " + topic + "/records:read", (*call).read},
		{"POST " + topic + "/records:import", (*call).importLines},
		{"GET " + topic + "/schemas", (*call).topicSchemas},
		{"GET " + topic + "/compare", (*call).compare},

		{"GET " + cluster + "/consumer-groups", listHandler("KafkaConsumerGroup", (*call).groups)},
		{"GET " + group, itemHandler((*call).groups)},
		{"GET " + group + "/consumers", listHandler("KafkaConsumer", (*call).members)},
		{"GET " + group + "/consumers/{consumer}", itemHandler((*call).members)},
		{
			"GET " + group + "/consumers/{consumer}/assignments",
			listHandler("KafkaConsumerAssignment", (*call).assignments),
		},
		{
			"GET " + group + "/consumers/{consumer}/assignments/{topic}/partitions/{partition}",
			itemHandler((*call).assignments),
		},
		{"GET " + group + "/lags", listHandler("KafkaConsumerLag", (*call).lags)},
		{"GET " + group + "/lags/{topic}/partitions/{partition}", itemHandler((*call).lags)},
		{"GET " + group + "/lag-summary", (*call).lagSummary},

		{"GET " + cluster + "/acls", listHandler("KafkaAcl", (*call).acls)},
		{"POST " + cluster + "/acls", (*call).createACL},
		{"POST " + cluster + "/acls:batch", (*call).createACLs},
		{"DELETE " + cluster + "/acls", (*call).deleteACLs},
	}
	for path, s := range map[string]configScope{
		cluster + "/broker-configs": {"KafkaClusterConfig", kmsg.ConfigResourceTypeBroker, ""},
		broker + "/configs":         {"KafkaBrokerConfig", kmsg.ConfigResourceTypeBroker, "broker"},
		topic + "/configs":          {"KafkaTopicConfig", kmsg.ConfigResourceTypeTopic, "topic"},
	} {
		all = append(all, []route{
			{"GET " + path, listHandler(s.kind, s.configs)},
			{"POST " + path + ":alter", s.alterMany},
			{"GET " + path + "/{name}", itemHandler(s.configs)},
			{"PUT " + path + "/{name}", s.alterOne},
			{"DELETE " + path + "/{name}", s.alterOne},
		}...)
	}
	return all
}
