package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/manifest"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestMirrorsFollowTheManifest(t *testing.T) {
	t.Parallel()
	const module = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	source := servicetest.Start(t, nil, 1, "sasl.enabled.mechanisms=PLAIN",
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config="+module+"user_old=hush user_new=hush;")[0]
	client := must.Get(kgo.NewClient(kgo.SeedBrokers(source.Kafka)))(t)
	defer client.Close()
	inSource := manifestCluster{&manifest.Cluster{Admin: admin.New(client, admin.Options{})}, t}
	east := func(user string) string {
		return fmt.Sprintf(`mirrors: [{name: east, syncInterval: 20ms, source: {bootstrap.servers: "%v",
			security.protocol: SASL_PLAINTEXT, sasl.mechanism: PLAIN,
			sasl.jaas.config: "%susername=%s password=hush;"}}]`, source.Addr("SASL_PLAINTEXT"), module, user)
	}
	c := startManifestCluster(t, 1)
	if _, err := c.plan(east("unknown")); err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("got the error %v for a wrong login", err)
	}
	c.wantPlan(east("old"), `sasl.jaas.config[null,"[hidden]"]; sasl.mechanism[null,"PLAIN"]; `+
		`security.protocol[null,"SASL_PLAINTEXT"]; syncInterval[null,"20ms"]`)
	c.apply(east("old"))
	c.wantPlan(east("new"), `update mirror east; sasl.jaas.config["[hidden]","(new)"]`)
	c.apply(east("new"))

	inSource.apply("topics: [{name: orders, settings: {retention.ms: 5000000}}]")
	must.Eventually(t, "the topic is mirrored", func() bool {
		return len(must.Get(c.Admin.ListMirrors(t.Context()))(t)[0].Topics) == 1
	})
	c.wantNoChanges("topics: []", manifest.Topics)
	exported := c.export()
	if strings.Contains(exported, "hush") || strings.Contains(exported, "orders") {
		t.Errorf("the export has a secret or a mirrored topic:\n%s", exported)
	}
	c.apply("topics: [{name: orders, settings: {min.insync.replicas: 1}}]", manifest.TopicSettings)

	// A change without the secret keeps the stored one.
	slower := strings.NewReplacer("MIRROR_EAST_SASL_JAAS_CONFIG", "UNSET", "20ms", "30ms").Replace(exported)
	must.OK(t, c.Apply(t.Context(), must.Get(c.plan(slower))(t)))
	c.wantPlan(east("new"), `update mirror east; syncInterval["30ms","20ms"]`)

	planned := must.Get(c.plan(east("new")))(t)
	whole := mirrortag.Selection{Mirror: "east"}
	must.Get(c.Admin.FailoverMirror(t.Context(), admin.StopMirrorRequest{Selection: whole}))(t)
	must.OK(t, c.Apply(t.Context(), planned))
	source.Stop()
	c.wantPlan(east("old"), "mirror east is not changed, because it has been promoted or has failed over")
	c.wantNoChanges("topics: []\n"+east("new"), manifest.Topics, manifest.Mirrors)
	c.apply("mirrors: []", manifest.Mirrors)
	c.wantPlan("topics: []", `delete topic orders; partitions["1",null]`, manifest.Topics)
}
