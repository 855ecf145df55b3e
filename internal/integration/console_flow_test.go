package integration

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
	"moldau.dev/moldau/internal/streams/grouptest"
	"moldau.dev/moldau/internal/streams/planstore"
)

func TestFlowShowsOnlyWhatTheUserMayDescribe(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{console.Definition()}, 1,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true", "offsets.topic.num.partitions=1",
		"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0")[0]
	want := consoleRequester(t, node)
	want("POST topics/create?arg=lines&arg=secret&arg=failures&partitions=1", 200)
	cl := must.Get(kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.ClientID("editor"),
		kgo.RecordPartitioner(client.NewPartitioner())))(t)
	defer cl.Close()
	for _, topic := range []string{"lines", "lines", "lines", "secret"} {
		must.OK(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: time.Now().Add(-5 * time.Hour)}).
			FirstErr())
	}
	p := grouptest.WordCount("words")
	p.DeadLetterTopics = []string{"failures"}
	must.OK(t, planstore.Write(t.Context(), cl, p, -1))
	must.OK(t, grouptest.Join(t.Context(), cl, p, 2))
	var offsets kadm.Offsets
	offsets.AddOffset("lines", 0, 1, -1)
	must.OK(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), "audit", offsets))

	want("GET flow", 200, `"unknown":[]`, `"from":"producer:User%3AANONYMOUS:editor","to":"topic:secret"`,
		`"to":"topic:failures","role":"dead-letters"`, "behind by 5h", "not running, with a lag of 2",
		"!words-plan", "!repartition", "!group:words")
	want("GET flow?focus=group:audit", 200, "editor", "!application:words", "!secret")
	want("GET topic-usage?topic=lines", 200, "application words reads it", "editor (User:ANONYMOUS) last wrote")

	want("POST acls/allow?arg=other&arg=all&topic=secret", 200)
	want("POST acls/allow?arg=other&arg=all&group=audit", 200)
	want("POST acls/allow?arg=ANONYMOUS&arg=describe&topic=words-plan", 200)
	want("GET flow", 200, "editor", "!secret", "!group:audit", "!dead-letters",
		`"what":"groups and applications"`, `"what":"outputs of applications"`)
	want("POST acls/allow?arg=other&arg=all&cluster=true", 200)
	want("GET flow", 200, "application:words", "!editor", "!audit", "lacks the Describe permission on the cluster")
}
