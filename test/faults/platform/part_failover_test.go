//go:build e2e

package platform

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
)

const recoveryUser = "recovery"

// addFailover ends a seed with the loss of the production cluster, and moves the pipeline to a mirror of it. The mirror
// starts after the last fault, because a restore would halt it.
func addFailover(p *platform) {
	p.afterFaults = append(p.afterFaults, func() {
		recovery := p.startRecoveryCluster()
		p.afterCheck = append(p.afterCheck, func() {
			p.failOver(recovery)
			p.continueIn(recovery)
		})
	})
}

// startRecoveryCluster starts a cluster that mirrors the production cluster over TLS and SCRAM. It has no store.
func (p *platform) startRecoveryCluster() *cluster {
	p.logf("starting the recovery cluster")
	c := p.newCluster("recovery", 1)
	c.launch("start")
	from := p.cluster.allowMirrors()
	c.awaitReady()
	c.addOperator()
	c.addUser(analystUser) // The mirror copies the permissions of these two users.
	c.addUser(applicationID)
	c.command("mirrors create production %s", from)
	return c
}

// allowMirrors creates the user for mirrors of the cluster. It returns the flags that copy the cluster with its ACLs.
func (c *cluster) allowMirrors() (flags string) {
	c.addUser(recoveryUser, "read,describe-configs --topic *", "describe --cluster",
		"describe,describe-configs --group *", "describe --transactional-id *")
	file := c.p.certFile("recovery.properties")
	must.OK(c.p.t, os.WriteFile(file, fmt.Appendf(nil, `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=%s
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;
`, c.p.certFile("ca.pem"), recoveryUser, passwordOf(recoveryUser)), 0o600))
	return fmt.Sprintf("--acls --from %s --source-config %s", strings.Join(c.addresses(clientListener), ","), file)
}

// failOver kills the production cluster when the mirror is complete. A failover under load has no exact result.
func (p *platform) failOver(recovery *cluster) {
	// The connector would otherwise confirm a position to PostgreSQL that the mirror has not copied.
	capture := p.connectorNamed(captureConnector)
	p.cluster.send(http.MethodPut, capture.path("/stop"), nil, nil)
	p.await("the end of the capture", func(ctx context.Context) error {
		e, err := capture.explain(ctx)
		if len(e.Tasks) > 0 {
			return fmt.Errorf("it has %d tasks", len(e.Tasks))
		}
		return err
	})
	if p.application.process != nil {
		p.application.kill()
	}
	recovery.command("mirrors promote production --dry-run --ignore-consumers")
	var original rows
	isCopied := func(ctx context.Context) error {
		copied, err := recovery.readMirroredState(ctx)
		return cmp.Or(err, compare(copied, expectation(original)), recovery.checkDefinitionsStopped(ctx))
	}
	p.await("the complete copy", func(ctx context.Context) (err error) {
		original, err = p.cluster.readMirroredState(ctx)
		return cmp.Or(err, isCopied(ctx))
	})
	p.cluster.kill()
	p.logf("failing over with %d records, offsets and schemas", len(original))
	recovery.command("mirrors failover production --yes")
	p.await("the same state after the failover", isCopied)
}

// readMirroredState returns the orders by offset, the offsets of all groups in that topic, and the schemas by ID.
func (c *cluster) readMirroredState(ctx context.Context) (rows, error) {
	state, topic := rows{}, topicOf("orders")
	add := func(key string, values ...any) { state[key] = []string{fmt.Sprint(values...)} }
	recordsErr := client.ScanTopicTail(ctx, c.admin, topic, math.MaxInt64, math.MaxInt32, func(r *kgo.Record) error {
		add(fmt.Sprint("record ", r.Partition, r.Offset), r.Timestamp.UnixMilli(), r.Key, crc32.ChecksumIEEE(r.Value))
		return nil
	})
	admin := kadm.NewClient(c.admin)
	groups, groupsErr := admin.ListGroups(ctx)
	offsets := admin.FetchManyOffsets(ctx, groups.Groups()...)
	for group, response := range offsets {
		for partition, offset := range response.Fetched[topic] {
			add(fmt.Sprint("offset of ", group, " in ", partition), offset.At)
		}
	}
	var schemas []struct {
		ID              int
		Subject, Schema string
	}
	schemasErr := c.get(ctx, "/registry/schemas", &schemas)
	for _, s := range schemas {
		add(fmt.Sprint("schema ", s.ID, " of ", s.Subject), s.Schema)
	}
	return state, cmp.Or(recordsErr, groupsErr, offsets.Error(), schemasErr)
}

// checkDefinitionsStopped returns an error unless the cluster has all connectors and queries, and runs none of them.
func (c *cluster) checkDefinitionsStopped(ctx context.Context) error {
	for _, original := range c.p.connectors {
		if err := c.get(ctx, original.path(""), nil); err != nil && original.cluster == c.p.cluster {
			return err
		}
	}
	for _, sink := range c.p.queries {
		if query, err := c.describeQuery(ctx, sink); err != nil || query["State"] != "PAUSED" {
			return cmp.Or(err, fmt.Errorf("the query is not paused: %v", query))
		}
	}
	return c.checkConnectorsStopped(ctx)
}

// continueIn makes the recovery cluster the production cluster, and checks that its outputs stay exact. Its users are
// newer than the definitions, so they must take these over. The parts that use the store or MirrorMaker stay behind.
func (p *platform) continueIn(recovery *cluster) {
	*p.cluster, *recovery = *recovery, *p.cluster
	if a := &p.application; a.process != nil {
		a.config.Brokers, a.config.Registries = p.cluster.addresses(clientListener), p.cluster.addresses(httpListener)
		p.launchApplication()
	}
	p.connectors = slices.DeleteFunc(p.connectors, func(c connector) bool {
		return c.name == s3Connector || c.name == mirrorConnector
	})
	for _, c := range p.connectors {
		p.cluster.command("connectors alter %s --take-over %s", c.name, p.cluster.connectFlags())
		p.cluster.send(http.MethodPut, c.path("/resume"), nil, nil)
	}
	for _, sink := range p.queries {
		p.await("the new owner of "+sink, func(ctx context.Context) error {
			query, err := p.cluster.describeQuery(ctx, sink)
			if err == nil {
				_, err = p.cluster.trySQL(ctx, "ALTER QUERY "+query["ID"]+" OWNER TO CURRENT_USER;")
			}
			return err
		})
		p.resumeQuery(sink)
	}
	p.outputs = slices.DeleteFunc(p.outputs, func(o output) bool {
		return startsWithWord(o.name, "Iceberg", "S3", "standby")
	})
	p.statuses = slices.DeleteFunc(p.statuses, func(s status) bool {
		return !startsWithWord(s.name, "query", "streams")
	})
	for _, c := range p.connectors {
		p.addStatus("connector "+c.name, c.checkStatus)
	}
	p.check()
}

func startsWithWord(name string, words ...string) bool {
	return slices.Contains(words, strings.Fields(name)[0])
}
