package rest

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// route is one endpoint. A nil answer is 204.
type route struct {
	pattern string
	serve   func(*call) (any, error)
}

// produces reports whether its body has records.
func (r route) produces() bool {
	return strings.HasPrefix(r.pattern, "POST /topics/") || strings.Contains(r.pattern, "{topic}/records")
}

// recordOperation returns the permission that the route needs on the topic of its path to read or write records.
// It reports false for all other routes.
func (r route) recordOperation() (kmsg.ACLOperation, bool) {
	if strings.HasPrefix(r.pattern, "GET ") {
		return kmsg.ACLOperationRead, strings.HasSuffix(r.pattern, "{topic}/records")
	}
	return kmsg.ACLOperationWrite, r.produces()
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
		{"DELETE " + instance, atConsumer((*consumer).delete)},
		{"POST " + instance + "/subscription", atConsumer((*consumer).subscribe)},
		{"GET " + instance + "/subscription", atConsumer((*consumer).subscription)},
		{"DELETE " + instance + "/subscription", atConsumer((*consumer).unsubscribe)},
		{"POST " + instance + "/assignments", atConsumer((*consumer).assign)},
		{"GET " + instance + "/assignments", atConsumer((*consumer).assignment)},
		{"POST " + instance + "/positions", atConsumer((*consumer).seek)},
		{"POST " + instance + "/positions/beginning", atConsumer((*consumer).seekToBeginning)},
		{"POST " + instance + "/positions/end", atConsumer((*consumer).seekToEnd)},
		{"POST " + instance + "/offsets", atConsumer((*consumer).commitOffsets)},
		{"GET " + instance + "/offsets", atConsumer((*consumer).committedOffsets)},
		{"GET " + instance + "/records", atConsumer((*consumer).poll)},

		{"GET /v3/clusters", list("KafkaCluster", (*call).clusters)},
		{"GET " + cluster, one((*call).clusters)},
		{"GET " + cluster + "/brokers", list("KafkaBroker", (*call).brokers)},
		{"GET " + broker, one((*call).brokers)},
		{"GET " + broker + "/partition-replicas", list("KafkaReplica", (*call).replicas)},

		{"GET " + cluster + "/topics", list("KafkaTopic", (*call).topics)},
		{"POST " + cluster + "/topics", (*call).createTopic},
		{"GET " + topic, one((*call).topics)},
		{"PATCH " + topic, (*call).addPartitions},
		{"DELETE " + topic, (*call).deleteTopic},
		{"GET " + topic + "/partitions", list("KafkaPartition", (*call).partitions)},
		{"GET " + partition, one((*call).partitions)},
		{"GET " + partition + "/offset", (*call).offsets},
		{"GET " + partition + "/replicas", list("KafkaReplica", (*call).replicas)},
		{"GET " + partition + "/replicas/{broker}", one((*call).replicas)},
		{"GET " + partition + "/reassignment", (*call).reassignment},

		{"POST " + topic + "/records", (*call).produceStream},
		{"POST " + topic + "/records:batch", (*call).produceBatch},
		{"GET " + topic + "/records", (*call).read},
		{"GET " + topic + "/compare", (*call).compare},

		{"GET " + cluster + "/consumer-groups", list("KafkaConsumerGroup", (*call).groups)},
		{"GET " + group, one((*call).groups)},
		{"GET " + group + "/consumers", list("KafkaConsumer", (*call).members)},
		{"GET " + group + "/consumers/{consumer}", one((*call).members)},
		{"GET " + group + "/consumers/{consumer}/assignments", list("KafkaConsumerAssignment", (*call).assignments)},
		{"GET " + group + "/consumers/{consumer}/assignments/{topic}/partitions/{partition}", one((*call).assignments)},
		{"GET " + group + "/lags", list("KafkaConsumerLag", (*call).lags)},
		{"GET " + group + "/lags/{topic}/partitions/{partition}", one((*call).lags)},
		{"GET " + group + "/lag-summary", (*call).lagSummary},

		{"GET " + cluster + "/acls", list("KafkaAcl", (*call).acls)},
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
			{"GET " + path, list(s.kind, s.configs)},
			{"POST " + path + ":alter", s.alterMany},
			{"GET " + path + "/{name}", one(s.configs)},
			{"PUT " + path + "/{name}", s.alterOne},
			{"DELETE " + path + "/{name}", s.alterOne},
		}...)
	}
	return all
}
