package node

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
)

func TestTopicRulesApplyToTheRequester(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"one node", "separate controller"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "audit")
			settings := []string{"moldau.audit.file=" + file, "moldau.topic.rule.all=name is not _* or forbidden"}
			if layout != "one node" {
				settings = append(settings, "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0")
			}
			controller := startNodeOnDisk(t, securedSettings(settings...)...)
			n := controller
			if layout != "one node" {
				n = startNodeOnDisk(t, securedSettings("process.roles=broker", "node.id=2",
					"listeners=PLAINTEXT://127.0.0.1:0",
					"controller.quorum.bootstrap.servers="+controller.Addr("CONTROLLER").String())...)
			}
			checkTopicRules(t, n, file)

			var metrics bytes.Buffer
			must.OK(t, controller.shared.metrics.Write(t.Context(), &metrics))
			if want := `moldau_topic_rule_rejections_total{rule="team"} 3`; !strings.Contains(metrics.String(), want) {
				t.Errorf("the metrics lack %s", want)
			}
		})
	}
}

func checkTopicRules(t *testing.T, n *testNode, auditFile string) {
	ctx := t.Context()
	root, alice := n.client(loginAs("root")), n.client(loginAs("alice"))
	forAlice := n.client(loginAs("root"), client.WorkFor("test", usertag.User{Principal: "User:alice"}))
	asRoot := n.client(loginAs("alice"), client.WorkFor("test", usertag.User{Principal: "User:root"}))
	admin := kadm.NewClient(root)
	must.Get(admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:alice").Topics("*").Operations(kadm.OpCreate).
		ResourcePatternType(kadm.ACLPatternLiteral)))(t)
	must.OK(t, must.Get(admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{
		{Name: "moldau.topic.rule.team", Value: new("if principal is User:alice then name is a-*")},
	}))(t)[0].Err)
	create := func(cl *kgo.Client, topic string) error {
		return client.CreateTopic(ctx, cl, client.TopicSpec{Name: topic, Partitions: 1, Replicas: 1})
	}
	must.Eventually(t, "the broker has the ACL", func() error { return create(alice, "a-1") })

	must.OK(t, create(root, "b-1"))
	must.OK(t, create(forAlice, "_moldau-sql-changelog"))
	must.OK(t, n.broker.creator.CreateAsBroker(ctx, "_own"))
	for i, err := range []error{
		create(alice, "b-2"), create(asRoot, "b-2"), create(forAlice, "b-3"),
		create(root, "forbidden"), create(alice, "_moldau-sql-mine"),
		must.Get(kadm.NewClient(alice).ValidateCreateTopics(ctx, 1, 1, nil, "dry"))(t).Error(),
	} {
		if !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("request %d: got %v, want POLICY_VIOLATION", i, err)
		}
	}
	awaitAuditLine(t, auditFile, "denied User:alice User:root 127.0.0.1 127.0.0.1 CreateTopics b-3 "+
		"it requires 'name is a-*', but name would be 'b-3' topic rule team")

	must.Get((&kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{Topic: new("_automatic")}}, AllowAutoTopicCreation: true,
	}).RequestWith(ctx, root))(t)
	awaitAuditLine(t, auditFile, "denied User:root 127.0.0.1 CreateTopics _automatic")
}
