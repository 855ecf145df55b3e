//go:build e2e

package mixed

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/test/harness/moldau"
)

// Compacted topics and consumer groups do not block a migration. If the cluster has ACLs, a Moldau broker can join only
// if it has an authorizer, and it must then enforce those ACLs.
func TestMoldauBrokerJoinsKafkaClusterWithACLs(t *testing.T) {
	c := newCluster(t, static, map[string]string{
		"authorizer.class.name":          "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found": "true",
	}, "broker,controller")
	kafkaNode := c.nodes[0]
	c.formatAndStart(kafkaNode)
	createCompactedTopicACLsAndGroup(c)
	c.eventually(func() error {
		out, err := c.command(kafkaNode, "cluster", "check-migration")
		if err != nil {
			return fmt.Errorf("%w:\n%s", err, out)
		}
		return nil
	})

	join := func(args ...string) (*moldau.Process, error) {
		cmd := exec.CommandContext(c.ctx, binary, append([]string{
			"start", "-o", "controller.quorum.bootstrap.servers=" + kafkaNode.controller, "-o",
			"listeners=PLAINTEXT://127.0.0.1:0", "-o", "moldau.http.listener=",
		}, args...)...)
		cmd.Dir = t.TempDir()
		p, err := moldau.Run(cmd, nil)
		check(t, err, "start moldau")
		t.Cleanup(p.Kill)
		return p, p.Await(c.ctx)
	}
	if _, err := join(); err == nil || !strings.Contains(err.Error(), "the cluster has ACLs") {
		t.Fatalf("a broker without an authorizer joined a cluster with ACLs: got error %v", err)
	}
	p, err := join("-o", "authorizer.class.name=")
	check(t, err, "join")

	// Apache Kafka's controller authorizes a forwarded request with the client's principal and address.
	cl, err := kgo.NewClient(kgo.SeedBrokers(p.Addr()))
	check(t, err, "client")
	defer cl.Close()
	for topic, want := range map[string]error{"secret": kerr.TopicAuthorizationFailed, "table": nil} {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.TimeoutMillis = 60_000
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}}
		resp, err := req.RequestWith(c.ctx, cl.SeedBrokers()[0])
		check(t, err, "add partitions to "+topic)
		if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); !errors.Is(err, want) {
			t.Errorf("add partitions to %s: got %v, want %v", topic, err, want)
		}
	}

	// A Moldau broker with an authorizer enforces the ACLs that Apache Kafka has written.
	p, err = join("-o", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "-o",
		"allow.everyone.if.no.acl.found=true")
	check(t, err, "join with the authorizer")
	check(t, cl.UpdateSeedBrokers(p.Addr()), "update the seed brokers")
	req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("secret")}, {Topic: new("table")}}}
	resp, err := req.RequestWith(c.ctx, cl.SeedBrokers()[0])
	check(t, err, "describe")
	for _, topic := range resp.Topics {
		if (topic.ErrorCode == kerr.TopicAuthorizationFailed.Code) != (*topic.Topic == "secret") {
			t.Errorf("describe %s: error %d", *topic.Topic, topic.ErrorCode)
		}
	}
}

func createCompactedTopicACLsAndGroup(c *cluster) {
	cl := c.client()
	admin := kadm.NewClient(cl)
	_, err := admin.CreateTopic(c.ctx, 1, 1, map[string]*string{"cleanup.policy": new("compact")}, "table")
	check(c.t, err, "create a compacted topic")
	_, err = admin.CreateACLs(c.ctx,
		kadm.NewACLs().Topics("secret").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll).
			Allow("User:*").AllowHosts("*").Deny("User:ANONYMOUS").DenyHosts("127.0.0.1"))
	check(c.t, err, "create ACLs")
	c.eventually(func() error {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group = "modern"
		req.MemberID = "member"
		req.RebalanceTimeoutMillis = 60_000
		req.SubscribedTopicNames = []string{"table"}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		resp, err := req.RequestWith(c.ctx, cl)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
}
