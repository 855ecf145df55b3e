package rest

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Route is one endpoint of the REST proxy.
type Route struct {
	// Pattern is the method and the path, in the syntax of http.ServeMux.
	Pattern string
	// If serve returns a nil result and no error, the response status is 204.
	serve func(*call) (any, error)
}

// IsReadByPost reports whether the route only reads records, although its method is POST.
func (r Route) IsReadByPost() bool { return strings.HasSuffix(r.Pattern, "{topic}/records:read") }

// IsProduce reports whether the route's request body may contain records.
func (r Route) IsProduce() bool {
	return strings.HasPrefix(r.Pattern, "POST /topics/") ||
		strings.Contains(r.Pattern, "{topic}/records") && !r.IsReadByPost()
}

// recordOperation returns the ACL operation, READ or WRITE, that a route needs on the topic in its URL. It reports
// false if the route does not read or produce records.
func (r Route) recordOperation() (kmsg.ACLOperation, bool) {
	if r.IsReadByPost() {
		return kmsg.ACLOperationRead, true
	}
	if strings.HasPrefix(r.Pattern, "GET ") {
		return kmsg.ACLOperationRead, strings.HasSuffix(r.Pattern, "{topic}/records")
	}
	return kmsg.ACLOperationWrite, r.IsProduce()
}

// Routes returns all endpoints of the APIs v2 and v3.
func Routes() []Route {
	const (
		instance  = "/consumers/{group}/instances/{instance}"
		cluster   = "/v3/clusters/{cluster}"
		broker    = cluster + "/brokers/{broker}"
		topic     = cluster + "/topics/{topic}"
		partition = topic + "/partitions/{partition}"
		group     = cluster + "/consumer-groups/{group}"
	)
	empty := func(*call) (any, error) { return object{}, nil }
	all := []Route{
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
		all = append(all, []Route{
			{"GET " + path, listHandler(s.kind, s.configs)},
			{"POST " + path + ":alter", s.alterMany},
			{"GET " + path + "/{name}", itemHandler(s.configs)},
			{"PUT " + path + "/{name}", s.alterOne},
			{"DELETE " + path + "/{name}", s.alterOne},
		}...)
	}
	return all
}
