//go:build e2e

package scripts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/moldau"
)

const nodeCount = 3

// cluster is a Moldau cluster of three combined nodes with the IDs 1 to 3. It has a dynamic quorum, two log
// directories on each node, and an authorizer for which the anonymous user is a super user.
type cluster struct {
	// dir is the working directory of the cases. It holds the files nodeN.properties and the log directories
	// nodeN/a and nodeN/b.
	dir                  string
	id                   string
	brokers, controllers []string
	directoryIDs         []string
	nodes                []*moldau.Process
}

// startCluster starts a cluster that runs until the test ends. settings are additional lines of server.properties.
func startCluster(t *testing.T, settings ...string) *cluster {
	t.Helper()
	requireJava(t)
	addresses := testport.Addresses(t, 2*nodeCount)
	c := &cluster{
		dir:         t.TempDir(),
		id:          kafka.NewUUID().String(),
		brokers:     addresses[:nodeCount],
		controllers: addresses[nodeCount:],
	}
	var voters []string
	for i, address := range c.controllers {
		c.directoryIDs = append(c.directoryIDs, kafka.NewUUID().String())
		voters = append(voters, fmt.Sprintf("%d@%s:%s", i+1, address, c.directoryIDs[i]))
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	for i := range nodeCount {
		file := c.writeProperties(t, i, settings)
		format := exec.CommandContext(ctx, binary, "format", "--cluster-id="+c.id,
			"--initial-controllers", strings.Join(voters, ","), file)
		format.Env = environ()
		if out, err := format.CombinedOutput(); err != nil {
			t.Fatalf("format node %d: %v\n%s", i+1, err, out)
		}
		start := exec.CommandContext(t.Context(), binary, "start", file)
		start.Env = environ()
		node, err := moldau.Run(start, nil)
		must.OK(t, err)
		t.Cleanup(node.Kill)
		c.nodes = append(c.nodes, node)
	}
	for _, node := range c.nodes {
		must.OK(t, node.Await(ctx))
	}
	for _, broker := range c.brokers {
		client := c.client(t, kgo.SeedBrokers(broker))
		must.Eventually(t, "every broker knows all brokers", func() bool {
			return client.Ping(ctx) == nil && len(client.DiscoveredBrokers()) == nodeCount
		})
	}
	return c
}

func (c *cluster) writeProperties(t *testing.T, index int, settings []string) (file string) {
	node := filepath.Join(c.dir, fmt.Sprint("node", index+1))
	lines := append([]string{
		fmt.Sprint("node.id=", index+1),
		"process.roles=broker,controller",
		"listeners=PLAINTEXT://" + c.brokers[index] + ",CONTROLLER://" + c.controllers[index],
		"controller.listener.names=CONTROLLER",
		"controller.quorum.bootstrap.servers=" + strings.Join(c.controllers, ","),
		"log.dirs=" + filepath.Join(node, "a") + "," + filepath.Join(node, "b"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
		"offsets.topic.num.partitions=3",
		"group.initial.rebalance.delay.ms=0",
		"auto.leader.rebalance.enable=false",
		"moldau.http.listener=",
	}, settings...)
	file = node + ".properties"
	must.OK(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	return file
}

// client returns a client of the cluster that is closed when the test ends.
func (c *cluster) client(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	defaults := []kgo.Opt{kgo.SeedBrokers(c.brokers...), kgo.MetadataMinAge(10 * time.Millisecond)}
	client, err := kgo.NewClient(append(defaults, opts...)...)
	must.OK(t, err)
	t.Cleanup(client.Close)
	return client
}

// awaitMetadata waits until every running broker has applied all metadata changes so far. It creates and deletes an
// ACL, and waits until each broker shows both changes.
func awaitMetadata(t *testing.T, client *kgo.Client) {
	t.Helper()
	const marker = "metadata-barrier"
	admin := kadm.NewClient(client)
	acls := kadm.NewACLs().Topics(marker).ResourcePatternType(kadm.ACLPatternLiteral).
		Allow("User:barrier").AllowHosts("*").Operations(kadm.OpRead)
	describe := kmsg.NewPtrDescribeACLsRequest()
	describe.ResourceType = kmsg.ACLResourceTypeTopic
	describe.ResourceName = new(marker)
	describe.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
	describe.Operation = kmsg.ACLOperationAny
	describe.PermissionType = kmsg.ACLPermissionTypeAny
	brokers, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(t.Context(), client)
	must.OK(t, err)
	awaitCount := func(count int) {
		for _, broker := range brokers.Brokers {
			must.Eventually(t, "the brokers have the latest metadata", func() bool {
				resp, err := describe.RequestWith(t.Context(), client.Broker(int(broker.NodeID)))
				return err == nil && len(resp.Resources) == count
			})
		}
	}
	_, err = admin.CreateACLs(t.Context(), acls)
	must.OK(t, err)
	awaitCount(1)
	_, err = admin.DeleteACLs(t.Context(), acls)
	must.OK(t, err)
	awaitCount(0)
}
