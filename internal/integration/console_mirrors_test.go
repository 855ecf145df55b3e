package integration

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestMirrorPagesShowHaltsAndTheFailover(t *testing.T) {
	t.Parallel()
	services := service.Services{console.Definition()}
	source, target := servicetest.Start(t, services, 1)[0], servicetest.Start(t, services, 1)[0]
	want, wantOfSource := consoleRequester(t, target), consoleRequester(t, source)
	want("GET mirrors/list", 200, `"result":[]`)
	want("GET mirrors/describe?arg=east", 404, "moldau mirrors list -b "+target.Kafka)

	client := must.Get(kgo.NewClient(kgo.SeedBrokers(target.Kafka)))(t)
	defer client.Close()
	mirrors := admin.New(client, admin.Options{})
	awaitTopic := func(description string, holds func(mirrortag.Topic) bool) {
		must.Eventually(t, description, func() bool {
			topics := must.Get(mirrors.ListMirrors(t.Context()))(t)[0].Topics
			return len(topics) == 1 && holds(topics[0])
		})
	}
	must.OK(t, mirrors.PutMirror(t.Context(), mirrortag.PutArgs{Create: true, Spec: mirrortag.Spec{
		Name: "east", SyncIntervalMs: 20,
		Source: map[string]string{"bootstrap.servers": source.Kafka, "ssl.key.password": "hush"},
	}}))
	want("GET mirrors/list", 200, `"topics":[]`, `"halted":[]`, mirrortag.Hidden, "!hush")

	wantOfSource("POST topics/create?arg=orders", 200)
	awaitTopic("the topic is mirrored", func(t mirrortag.Topic) bool { return t.Lag.Records == 0 })
	want("GET mirrors/describe?arg=east", 200, `"name":"orders","state":"mirroring"`, `"halted":[]`, "!hush")

	wantOfSource("POST topics/delete?arg=orders", 200)
	awaitTopic("the partition is halted", func(t mirrortag.Topic) bool { return len(t.Partitions) > 0 })
	want("GET mirrors/describe?arg=east", 200, `"reason":"deleted"`, "moldau topics delete orders -b "+target.Kafka)

	want("POST mirrors/failover?arg=east", 404, "run it in a shell")
	east := mirrortag.Selection{Mirror: "east"}
	must.Get(mirrors.FailoverMirror(t.Context(), admin.StopMirrorRequest{Selection: east}))(t)
	want("GET mirrors/report?arg=east", 200, `"topic":"orders","state":"stopped"`)
}

func TestRemovingTheACLOfAMirrorKeepsThatOfTheCluster(t *testing.T) {
	t.Parallel()
	want := startConsole(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS")
	want("POST acls/allow?arg=a&arg=alter&mirror=east&cluster=true", 200)
	want("GET acls/list", 200, `"resourceType":"CLUSTER"`, `"resourceName":"mirror:east"`)
	want("POST acls/remove?arg=a&arg=alter&mirror=east", 200)
	want("GET acls/list", 200, "kafka-cluster", "!east")
}
