package integration

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestTopicAndConfigOperations(t *testing.T) {
	t.Parallel()
	want := startConsole(t)
	want("POST topics/create?arg=a&replicas=1&config=retention.ms=1000", 200, `"status":"created"`)
	want("GET topic-usage?topic=a", 200, `"growthImpact":[]`)
	want("POST topics/add-partitions?arg=a&to=3", 200, `"partitions":3`, "!problem")
	want("GET topics/describe?arg=a&arg=b", 200, `"topic":"a"`, `there is no topic \"b\"`)
	want("GET topics/describe?arg=b&arg=c", 422, `there is no topic \"b\"`, `there is no topic \"c\"`)
	want("POST topics/delete-records?arg=a&all=true", 200, "nothing to delete")
	want("GET configs/describe?arg=topic&arg=a", 200, `"key":"retention.ms"`, `!"key":"cleanup.policy"`)
	want("GET configs/describe?arg=topic&arg=a&all=true&doc=true", 200, `"key":"cleanup.policy"`)
	want("POST configs/set?arg=topic&arg=a&arg=segment.ms=60000", 200, "altered", "!problem")
	want("POST configs/set?arg=topic&arg=a&arg=segment.ms=soon", 200, "failed", "INVALID_CONFIG")
	want("POST configs/unset?arg=topic&arg=a&arg=retention.ms", 200, "unset retention.ms", "!problem")
	want("GET cluster/log-dirs?broker=1", 200, `"broker":1`)
	want("GET cluster/log-dirs?broker=2", 200, `"result":[]`)
}

func TestRetentionThatExpiresRecordsNeedsAConfirmation(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{console.Definition()}, 1)[0]
	want := consoleRequester(t, node)
	want("POST topics/create?arg=a&replicas=1", 200)
	client := must.Get(kgo.NewClient(kgo.SeedBrokers(node.Kafka)))(t)
	defer client.Close()
	must.OK(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "a"}).FirstErr())
	want("POST configs/set?arg=topic&arg=a&arg=retention.ms=86400000", 200, "altered")
	want("POST configs/set?arg=topic&arg=a&arg=retention.bytes=1", 422, "the new limit of 1 B per partition expires")
	want("POST configs/set?arg=topic&arg=a&arg=retention.bytes=1&yes=true", 200, "altered")
}

func TestInvalidParameterValuesAreRejected(t *testing.T) {
	t.Parallel()
	want := startConsole(t)
	want("POST topics/create", 422, "at least 1 argument")
	want("POST topics/create?arg=a&partitions=many", 422, "--partitions many")
	want("POST topics/create?arg=a&replicas=70000", 422, "--replicas 70000")
	want("POST topics/delete-records?arg=a", 422, "--all")
	want("GET configs/describe?arg=topic", 422, "at least 2 arguments")
	want("GET users/list?arg=a", 422, "at most 0 arguments")
	want("GET groups/explain?arg=g&tolerance=0s", 422, "--tolerance")
	want("POST groups/reset?arg=g", 422, "want one of")
	want("POST groups/reset?arg=g&to-earliest=true&to-latest=true", 422, "want one of")
	want("POST transactions/abort?arg=t&topic=a", 422, "name a transactional id")
	want("POST acls/allow?arg=a&arg=alter&cluster=true&prefixed=true", 422, "cannot be prefixed")
	want(`POST users/set?arg=a {"input":"two\nlines"}`, 422, "single line")
	want("GET topics", 200, `"total":0`)
}

func TestACLUserAndQuotaOperations(t *testing.T) {
	t.Parallel()
	want := startConsole(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS")
	want("POST acls/deny?arg=alice&arg=read,write&topic=a.&prefixed=true&host=10.0.0.1",
		200, "DENY", "PREFIXED", "10.0.0.1")
	want("GET acls/explain?arg=bob&arg=read&topic=b", 200, `"allowed":false`, "moldau acls allow", " -b 127.0.0.1:")
	want("POST acls/remove?arg=alice&arg=read&topic=a.&prefixed=true&deny=true", 200, "READ", "!WRITE")
	want("GET acls/list", 200, "WRITE", "!READ")
	want(`POST users/set?arg=alice {"input":"secret"}`, 200, `"user":"alice"`, "!secret")
	want("GET users/list", 200, "SCRAM-SHA-256", "SCRAM-SHA-512")
	want("POST users/delete?arg=alice", 200, "deleted", "!problem")
	want("POST quotas/set?arg=producer_byte_rate=1KiB&user=%3Cdefault%3E&client-id=loader", 200, `"value":1024`)
	want("GET quotas/list", 200, `"clientId":"loader"`)
	want("POST quotas/delete?arg=producer_byte_rate&user=%3Cdefault%3E&client-id=loader", 200, "deleted")
	want("GET quotas/list", 200, `"result":[]`)
}

func TestGroupAndTransactionOperations(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{console.Definition()}, 1)[0]
	want := consoleRequester(t, node)
	want("POST topics/create?arg=a&partitions=1", 200)
	producer, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.TransactionalID("billing"))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "a"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	want("POST groups/reset?arg=g&topic=a:0&to-offset=1", 200, `"committedOffset":1`)
	want("GET groups/reset?arg=g&shift-by=-1&dry-run=true", 200, `"committedOffset":0`)
	want("GET groups/reset?arg=h&to-group=g&dry-run=true", 200, `"committedOffset":1`)
	want("GET groups/reset?arg=g&to-time=1h&dry-run=true", 200, `"committedOffset":0`)
	want("GET groups/describe?arg=g", 200, `"committedOffset":1`)
	want("POST groups/delete?arg=g", 200, `"status":"deleted"`)

	want("GET transactions/list", 200, `"state":"Ongoing"`)
	want("GET transactions/describe?arg=billing", 200, `"blockedOffsets":1`)
	want("GET transactions/find-hanging", 200, `"result":[]`, "!problem")
	want("POST transactions/abort?topic=a&partition=0&start-offset=0", 422, "does not hang")
	want("POST transactions/abort?arg=billing", 200, `"transactionalId":"billing"`)
	want("GET transactions/list", 200, "!Ongoing")
}
