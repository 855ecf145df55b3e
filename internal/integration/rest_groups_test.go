package integration

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestGroupEndpointsCoverConsumerAndShareGroups(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1, "group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=100")[0]
	u := clientAt(t, node.REST)
	u.createTopic("t", 1)
	for name, opts := range map[string][]kgo.Opt{
		"CONSUMER": {kgo.ConsumerGroup("CONSUMER"), kgo.ServerSideBalancer()}, "SHARE": {kgo.ShareGroup("SHARE")},
	} {
		member, err := kgo.NewClient(append(opts, kgo.SeedBrokers(node.Kafka), kgo.ConsumeTopics("t"),
			kgo.ClientID("worker"))...)
		if err != nil {
			t.Fatal(err)
		}
		defer member.Close()
		group := "GET " + v3 + "/consumer-groups/" + name
		u.await(group, 200, `"state":"STABLE"`, `"type":"`+name)
		// A share group starts at the log end when it first fetches, so keep producing until a record arrives.
		for member.PollFetches(nil).Empty() { //nolint:staticcheck // Without a context it does not wait.
			u.withFormat("json").want(`POST /topics/t {"records":[{"value":1}]}`, 200)
		}
		if name == "CONSUMER" {
			member.CommitUncommittedOffsets(t.Context())
		} else {
			member.MarkAcks(kgo.AckAccept)
			member.FlushAcks(t.Context())
		}
		u.await(group+"/lags", 200, `"client_id":"worker"`, `"topic_name":"t"`)
	}
	u.want("GET "+v3+"/consumer-groups", 200, `"type":"CONSUMER"`, `"type":"SHARE"`)
}
