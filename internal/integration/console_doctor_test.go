package integration

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestDiagnosisIsReusedUntilTheConsoleChangesTheCluster(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{console.Definition()}, 1)[0]
	var first, second struct{ CheckedAt time.Time }
	getJSON(t, node.Console+"/api/v1/doctor", &first)
	getJSON(t, node.Console+"/api/v1/doctor", &second)
	if first.CheckedAt.IsZero() || !first.CheckedAt.Equal(second.CheckedAt) {
		t.Errorf("the checks ran at %v and again at %v", first.CheckedAt, second.CheckedAt)
	}
	want := consoleRequester(t, node)
	want("POST topics/create?arg=orders", 200)
	want("GET doctor", 200, "moldau partitions move orders --replicas 3 -b "+node.Kafka)
}

func TestDoctorFindsGroupThatRetentionHasOvertaken(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{console.Definition()}, 1, "offsets.topic.num.partitions=1")[0]
	want := consoleRequester(t, node)
	want("POST topics/create?arg=orders&arg=app-repartition&partitions=1", 200)
	cl := must.Get(kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.DefaultProduceTopic("orders")))(t)
	defer cl.Close()
	for range 5 {
		must.OK(t, cl.ProduceSync(t.Context(), kgo.StringRecord("x"), &kgo.Record{Topic: "app-repartition"}).FirstErr())
	}
	at := func(offset int64) (offsets kadm.Offsets) {
		offsets.AddOffset("orders", 0, offset, -1)
		offsets.AddOffset("app-repartition", 0, offset, -1)
		return offsets
	}
	for group, offset := range map[string]int64{"billing": 1, "before-marker": 3, "current": 5} {
		must.Eventually(t, "the offset is committed", func() error {
			return kadm.NewClient(cl).CommitAllOffsets(t.Context(), group, at(offset))
		})
	}
	must.Get(kadm.NewClient(cl).DeleteRecords(t.Context(), at(4)))(t)
	want("GET doctor", 200, `"affected":["billing: 3 offsets of orders"]`, "moldau groups describe billing")
}

func TestDoctorFindsOpenHTTPListener(t *testing.T) {
	t.Parallel()
	open := []string{"moldau.http.listener=0.0.0.0:0", "moldau.console.enable=true"}
	// The services reject remote clients as long as the Kafka listener does, unless that listener is named.
	startConsole(t, open...)("GET doctor", 200, "!moldau.http.listener (")
	startConsole(t, append(open, "moldau.http.kafka.listener=PLAINTEXT")...)("GET doctor", 200,
		"moldau.http.listener (")
}

func TestDoctorAndMovesRespectACLs(t *testing.T) {
	t.Parallel()
	want := startConsole(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	want("POST topics/create?arg=seen&arg=secret", 200)
	want("GET moves", 200, `"moves":[]`)
	want("POST acls/allow?arg=ANONYMOUS&arg=describe&topic=seen", 200)
	want("POST acls/allow?arg=other&arg=all&topic=secret", 200)
	want("GET doctor", 200, "topic seen: the user lacks the DescribeConfigs permission", "1 topic that the user",
		"!secret")
	want("POST acls/allow?arg=other&arg=all&cluster=true", 200)
	want("GET doctor", 200, "lacks the Describe permission on the cluster", `!"status":"passed","unchecked":["`)
	want("GET moves", 403, "DESCRIBE on cluster")
	want("GET overview", 200, `"restricted":true`)
}
