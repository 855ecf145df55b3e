package integration

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
	"moldau.dev/moldau/internal/streams/grouptest"
	"moldau.dev/moldau/internal/streams/planstore"
)

func TestStreamsOperationsUseThePermissionsOfTheUser(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{console.Definition()}, 1,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
		"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0")[0]
	want := consoleRequester(t, node)
	want("GET streams/list", 200, `"result":[]`)
	want("GET streams/describe?arg=words", 404, "moldau streams list -b")
	want("POST topics/create?arg=lines&partitions=2", 200)
	cl, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.RecordPartitioner(client.NewPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	p := grouptest.WordCount("words")
	if err := planstore.Write(t.Context(), cl, p, -1); err != nil {
		t.Fatal(err)
	}
	if err := grouptest.Join(t.Context(), cl, p, 4); err != nil {
		t.Fatal(err)
	}
	want("GET streams/list", 200, `"application":"words"`, `"instances":1,"tasks":4,"lag":0`)
	want("GET streams/describe?arg=words", 200, "FlatMap", `"active":["0_0","0_1","1_0","1_1"]`, `"notes":[]`)
	want("POST streams/reset?arg=words", 404, "run it in a shell")

	want("POST acls/allow?arg=ANONYMOUS&arg=describe&topic=words-plan", 200)
	want("GET streams/describe?arg=words", 200, "!FlatMap", "Processors", "TOPIC_AUTHORIZATION_FAILED")
	want("POST acls/allow?arg=other&arg=all&topic=lines", 200)
	want("GET streams/describe?arg=words", 403, "!lines")
	want("POST acls/allow?arg=other&arg=all&group=words", 200)
	want("GET streams/describe?arg=words", 403, "DESCRIBE on group words")
}
