//go:build e2e

package exchange

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	mkafka "moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/security/ssl"
)

const mirrorName, mirrorPassword = "east", "password-of-the-mirror"

// Moldau mirrors Apache Kafka over TLS, as a SASL user that may only read. Real clients process some orders on Kafka,
// and the others on Moldau after the promotion. Finally, Kafka runs on Moldau's data directory.
func TestApplicationsMoveFromKafkaByPromotion(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	apps := startApplications(ctx, t)
	source, sourceFlags := newMirrorSource(t)
	sourceBroker, from := source.startForTest("kafka")
	from.allowMirror(ctx)
	from.fillMirrorSource(ctx)
	apps.addOrders(ctx, from, 150)

	standby := newChain(t, scenario{snapshots: true, properties: quickGroups})
	standbyBroker, to := standby.startForTest("moldau")
	standby.mirrors(ctx, "create", sourceFlags...)
	apps.addOrders(ctx, from, 150)
	apps.process(source.node.Addr(), 130)
	from.writeTransactions(ctx)
	from.deleteRecords(ctx, 150)
	refusal := apps.java.run("java-producer", standby.node.Addr(), 1)
	if !strings.Contains(refusal, "PolicyViolationException") || !strings.Contains(refusal, "mirror "+mirrorName) {
		t.Errorf("a Java producer on the standby got: %s", refusal)
	}

	standby.mirrors(ctx, "promote")
	compareMirror(ctx, source, standby)
	check(t, sourceBroker.Kill(), "kill the source")
	apps.addOrders(ctx, to, 150)
	apps.process(standby.node.Addr(), 0)
	apps.checkExactlyOnce(ctx, to)

	standby.last = capture(ctx, t, standby.node.Addr())
	standby.stopBroker(standbyBroker)
	standby.checkLog("moldau", standbyBroker.Output())
	standby.verify()
	standby.runBroker("kafka", func(ctx context.Context, w *writer) { w.writeTransactions(ctx) })
	standby.runBroker("moldau", func(ctx context.Context, w *writer) {
		w.writeTransactions(ctx)
		standby.mirrors(ctx, "report") // The mirror must still exist.
	})
}

// quickGroups holds the settings with which group members receive their assignments soon.
var quickGroups = map[string]string{
	"group.consumer.heartbeat.interval.ms": "200", "group.consumer.min.heartbeat.interval.ms": "200",
	"group.share.heartbeat.interval.ms": "200", "group.share.min.heartbeat.interval.ms": "200",
}

// newMirrorSource prepares a node with empty topics and a second, secured listener. It also returns the flags with
// which a mirror connects to that listener.
func newMirrorSource(t *testing.T) (_ *chain, flags []string) {
	ch := newChain(t, scenario{static: true, properties: quickGroups})
	// The restart after this step makes the source's leader epochs higher than those of a new topic.
	ch.runBroker("moldau", func(ctx context.Context, w *writer) {
		w.createTopics(ctx)
		w.createTopic(ctx, ordersTopic, ordersPartitions, nil)
		w.createTopic(ctx, invoicesTopic, 1, nil)
	})
	ca := must.Get(ssl.NewCA("test", time.Hour))(t)
	identity := must.Get(ca.Issue(ssl.Subject{Name: "source", Hosts: []string{"127.0.0.1"}}, time.Hour))(t)
	addr, dir := testport.Address(t), t.TempDir()
	keyStore, client := filepath.Join(dir, "source.pem"), filepath.Join(dir, "client.properties")
	const login = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"
	for file, lines := range map[string][]string{
		keyStore: {string(identity.PEM())},
		ch.node.PropertiesFile(): {
			string(must.Get(os.ReadFile(ch.node.PropertiesFile()))(t)),
			"listeners=PLAINTEXT://" + ch.node.Addr() + ",CONTROLLER://" + ch.node.ControllerAddr() +
				",SASL_SSL://" + addr,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
			"ssl.keystore.type=PEM", "ssl.keystore.location=" + keyStore,
			"sasl.enabled.mechanisms=SCRAM-SHA-512", "listener.name.sasl_ssl.scram-sha-512." + login + ";",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:ANONYMOUS",
		},
		client: {
			"security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "ssl.truststore.type=PEM",
			"ssl.truststore.certificates=" + strings.ReplaceAll(string(ca.CertificatePEM()), "\n", `\n`),
			fmt.Sprintf("%s username=%q password=%q;", login, mirrorName, mirrorPassword),
		},
	} {
		check(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600), "write "+file)
	}
	return ch, []string{"--from", addr, "--source-config", client}
}

// startForTest starts a broker that is killed when the test ends.
func (ch *chain) startForTest(kind string) (broker, *writer) {
	b := ch.start(kind)
	ch.t.Cleanup(func() {
		_ = b.Kill()
		if ch.t.Failed() {
			ch.t.Logf("%s logged:\n%s", kind, excerpt(b.Output()))
		}
	})
	return b, newWriter(ch.t, ch.node.Addr(), kind)
}

// mirrors runs a subcommand of `moldau mirrors`.
func (ch *chain) mirrors(ctx context.Context, command string, flags ...string) {
	ch.t.Helper()
	args := append([]string{"mirrors", command, mirrorName, "-b", ch.node.Addr()}, flags...)
	out, err := exec.CommandContext(ctx, binary, args...).CombinedOutput()
	ch.t.Logf("moldau mirrors %s:\n%s", command, out)
	check(ch.t, err, command)
}

// allowMirror creates the mirror's user, with only the permissions that a mirror needs.
func (w *writer) allowMirror(ctx context.Context) {
	users, err := w.adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: mirrorName, Password: mirrorPassword, Mechanism: kadm.ScramSha512, Iterations: 4096},
	})
	check(w.t, errors.Join(err, users.Error()), "create the user")
	for _, acls := range []*kadm.ACLBuilder{
		kadm.NewACLs().Topics("*").Operations(kadm.OpRead, kadm.OpDescribeConfigs),
		kadm.NewACLs().Groups("*").Operations(kadm.OpDescribe, kadm.OpDescribeConfigs),
	} {
		acls.Allow("User:" + mirrorName).ResourcePatternType(kadm.ACLPatternLiteral)
		results, err := w.adm.CreateACLs(ctx, acls)
		check(w.t, err, "create ACLs")
		for _, r := range results {
			check(w.t, r.Err, "create an ACL")
		}
	}
}

// fillMirrorSource writes batches with every codec, transactions, compacted segments and group offsets.
func (w *writer) fillMirrorSource(ctx context.Context) {
	w.produceAll(ctx, 100_000)
	// Only one segment is closed, so Kafka compacts once. The copy is too small to be compacted again.
	w.produce(ctx, compactedTopic, 1, 1_200_000, kgo.ProducerBatchCompression(kgo.NoCompression()))
	w.produce(ctx, trimmedTopic, 1, 200_000)
	w.deleteRecords(ctx, 77)
	w.writeTransactions(ctx)
	w.consume(ctx, classicGroup, "codec-none")
	w.commitSimple(ctx, 17)
	w.awaitCompaction(ctx)
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: shareApplication,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}}
	resp, err := req.RequestWith(ctx, w.cl)
	check(w.t, err, "configure the share group")
	check(w.t, kerr.ErrorForCode(resp.Resources[0].ErrorCode), "configure the share group")
}

// compareMirror checks that clients see the same topics and group offsets in both clusters, and that the segments have
// the same bytes.
func compareMirror(ctx context.Context, source, standby *chain) {
	t := source.t
	want, got := capture(ctx, t, source.node.Addr()), capture(ctx, t, standby.node.Addr())
	if d := cmp.Diff(want.Offsets, got.Offsets); d != "" {
		t.Errorf("committed offsets (-source +standby):\n%s", d)
	}
	for name, topic := range want.Topics {
		if mkafka.IsInternal(name) {
			continue
		}
		if got.Topics[name] == nil {
			t.Fatalf("the topic %s was not mirrored", name)
		}
		compareTopic(t, name, topic, got.Topics[name])
		for index, p := range topic.Partitions {
			dir := fmt.Sprint(name, "-", index)
			original, copied := source.readBatches(dir, p.Start), standby.readBatches(dir, p.Start)
			if !bytes.Equal(original, copied) || len(copied) == 0 && p.End > p.Start {
				t.Errorf("%s: the source's %d bytes differ from the standby's %d", dir, len(original), len(copied))
			}
		}
	}
}

// readBatches returns the contents of a partition's segments, from the batch that contains the offset start.
func (ch *chain) readBatches(dir string, start int64) (all []byte) {
	for _, file := range must.Get(filepath.Glob(filepath.Join(ch.dirs[0], dir, "*.log")))(ch.t) {
		for b, err := range record.Batches(must.Get(os.ReadFile(file))(ch.t)) {
			check(ch.t, err, "read "+file)
			if int64(b.LastOffset()) >= start {
				all = append(all, b...)
			}
		}
	}
	return all
}
