//go:build e2e

package platform

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/must"
)

const mirrorConnector, mirrorUser = "mirror", "mirror"

// startMirror copies the captured topics to a second secured cluster, as in docs/guides/mirroring.md.
func startMirror(p *platform) {
	standby := p.newCluster("standby", 1)
	p.standby = standby
	standby.launch("start")
	p.cluster.addUser(mirrorUser, "read,describe-configs --topic *", "describe --cluster --group *")
	standby.awaitReady()
	standby.addOperator()
	standby.createConnector(mirrorConnector, settings{
		"connector.class":          "org.apache.kafka.connect.mirror.MirrorSourceConnector",
		"replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
		"topics":                   `shop\..*`, "offset-syncs.topic.location": "target",
		// The standby has no store for tiered storage, and it has its own users, schemas and replication.
		"config.properties.exclude": `local\.retention\..*,remote\..*,segment\.ms,min\.insync\.replicas,` +
			`diskless\.enable,confluent\..*`,
		"sync.topic.acls.enabled": "false",

		"source.cluster.alias":                       "production",
		"source.cluster.bootstrap.servers":           strings.Join(p.cluster.addresses(clientListener), ","),
		"source.cluster.security.protocol":           "SASL_SSL",
		"source.cluster.ssl.truststore.type":         "PEM",
		"source.cluster.ssl.truststore.certificates": string(must.Get(os.ReadFile(p.certFile("ca.pem")))(p.t)),
		"source.cluster.sasl.mechanism":              "SCRAM-SHA-512",
		"source.cluster.sasl.jaas.config": fmt.Sprintf(
			"org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;",
			mirrorUser, passwordOf(mirrorUser)),
	})
	p.outputs = append(p.outputs, standby.capturedTopic("orders"), standby.capturedTopic("stock"))
	// The standby keeps lost records, whose schemas may be lost too.
	p.beforeLoss = append(p.beforeLoss, p.cacheSchemas)
	p.addStatus("connectors of the standby", func(ctx context.Context) error {
		var names []string
		err := standby.get(ctx, "/connect/connectors", &names)
		if err == nil && !slices.Equal(names, []string{mirrorConnector}) {
			return fmt.Errorf("the standby has the connectors %v", names)
		}
		return err
	})
}

// mirrorAllTopics removes the mirror's list of topics. The standby must not start the production connectors.
// The test decodes the copies with the schemas of the production cluster, so the standby needs none.
func mirrorAllTopics(p *platform) {
	excluded := `_schemas,.*\.delayed,` + auditTopic
	p.connectorNamed(mirrorConnector).alter(settings{"topics": nil, "topics.exclude": excluded})
}
