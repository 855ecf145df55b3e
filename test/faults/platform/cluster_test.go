//go:build e2e

package platform

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/dataserver"
)

const listenerProtocols = "CLIENTS:SASL_SSL,CONTROLLER:SSL,BROKERS:SSL"

// securedSettings are those of docs/operations/production.md, without the addresses and paths.
const securedSettings = `
process.roles=broker,controller
auto.create.topics.enable=false
listener.security.protocol.map=` + listenerProtocols + `
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKERS
ssl.keystore.type=PEM
ssl.truststore.type=PEM
listener.name.controller.ssl.client.auth=required
listener.name.brokers.ssl.client.auth=required
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
ssl.principal.mapping.rules=RULE:^CN=kafka[0-9]+$/OU=nodes/,DEFAULT
super.users=User:OU=nodes;User:CN=admin
moldau.audit.exclude.principals=User:OU=nodes
moldau.http.ssl.enable=true
moldau.http.kafka.listener=CLIENTS
moldau.console.enable=true
`

// featureSettings turn on topology descriptions.
const featureSettings = `
group.streams.topology.description.plugin.class=org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin
`

// testSettings let many nodes share a machine, and make failovers and background work happen within seconds. The
// retention is unlimited, because the event times of the orders are years old.
const testSettings = `
moldau.registry.listener=
moldau.rest.listener=
moldau.connect.listener=
moldau.sql.listener=
moldau.sql.nice=0
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
rlmm.config.remote.log.metadata.topic.num.partitions=3
moldau.connect.offset.storage.partitions=1
log.retention.ms=-1
log.retention.check.interval.ms=2000
log.cleaner.backoff.ms=3000
log.cleaner.dedupe.buffer.size=4194304
remote.log.manager.task.interval.ms=2000
transaction.abort.timed.out.transaction.cleanup.interval.ms=1000
group.min.session.timeout.ms=1000
group.initial.rebalance.delay.ms=0
group.streams.initial.rebalance.delay.ms=0
group.streams.min.heartbeat.interval.ms=1000
group.streams.heartbeat.interval.ms=1000
group.streams.min.session.timeout.ms=6000
group.streams.session.timeout.ms=6000
moldau.connect.session.timeout.ms=6000
moldau.connect.heartbeat.interval.ms=1000
moldau.connect.restart.backoff.max.ms=3000
moldau.connect.offset.flush.interval.ms=1000
moldau.backup.interval.ms=0
`

// cluster is a secured cluster whose nodes are both brokers and controllers.
type cluster struct {
	p        *platform
	name     string
	settings []string
	nodes    []*node
	// spare is a server for the replacement of a node. Clients have it among their bootstrap servers from the start.
	spare *node
	// admin is a client with the administrator's certificate.
	admin *kgo.Client
}

// node is a server. It keeps its ID and its addresses when its disk is replaced.
type node struct {
	// process is the latest process of the node.
	*process
	id                                 int
	clients, controller, brokers, http string
	dir                                string
	// clientsProxy and controllerProxy are nil, or have the addresses that the node advertises for these listeners.
	clientsProxy, controllerProxy *dataserver.Proxy
}

// listeners returns the value of that setting.
func (n *node) listeners() string {
	return fmt.Sprintf("CLIENTS://%s,CONTROLLER://%s,BROKERS://%s", n.clients, n.controller, n.brokers)
}

// advertised returns the node with the addresses that it advertises.
func (n *node) advertised() *node {
	if n.clientsProxy == nil {
		return n
	}
	return &node{clients: n.clientsProxy.Addr, controller: n.controllerProxy.Addr, brokers: n.brokers}
}

// advertisedSetting is empty for a node without proxies, so that the node can add listeners at run time.
func (n *node) advertisedSetting() string {
	if n.clientsProxy == nil {
		return ""
	}
	return "advertised.listeners=" + n.advertised().listeners()
}

// newCluster configures a cluster, but does not start it.
func (p *platform) newCluster(name string, size int, settings ...string) *cluster {
	c := &cluster{p: p, name: name, settings: slices.Concat(settings, p.store.settings, p.settings)}
	c.settings = append(c.settings, fmt.Sprint("min.insync.replicas=", min(size, 2)))
	for _, key := range []string{"default", "offsets.topic", "transaction.state.log"} {
		c.settings = append(c.settings, fmt.Sprint(key, ".replication.factor=", size))
	}
	p.createCertificate("client", "admin")
	for id := 1; id <= size+1; id++ {
		p.createCertificate("node", fmt.Sprint("kafka", id))
		a := testport.Addresses(p.t, 4)
		c.nodes = append(c.nodes,
			&node{id: id, clients: a[0], controller: a[1], brokers: a[2], http: a[3], dir: p.t.TempDir()})
	}
	c.nodes, c.spare = c.nodes[:size], c.nodes[size]
	p.t.Cleanup(c.disconnect)
	return c
}

func (p *platform) createCertificate(kind, name string) {
	if _, err := os.Stat(p.certFile(name + ".pem")); err != nil {
		output, err := exec.Command(binary, "certs", kind, name, "--dir", p.certs).CombinedOutput()
		if err != nil {
			p.t.Fatalf("create the certificate %s: %v\n%s", name, err, output)
		}
	}
}

func (p *platform) certFile(name string) string { return filepath.Join(p.certs, name) }

// launch starts all nodes without waiting for them. The command is "start", or "restore" with its arguments.
func (c *cluster) launch(command ...string) {
	for _, n := range c.nodes {
		c.launchNode(n, command...)
	}
	c.disconnect()
	c.admin = c.connect()
}

func (c *cluster) launchNode(n *node, command ...string) {
	var controllers []string
	for _, voter := range c.nodes {
		controllers = append(controllers, voter.advertised().controller)
	}
	name := fmt.Sprint(c.name, "-", n.id)
	file := filepath.Join(n.dir, "server.properties")
	must.OK(c.p.t, os.WriteFile(file, []byte(strings.Join(append([]string{
		securedSettings, featureSettings, testSettings, disklessSettings,
		fmt.Sprint("node.id=", n.id),
		"listeners=" + n.listeners(),
		n.advertisedSetting(),
		"controller.quorum.bootstrap.servers=" + strings.Join(controllers, ","),
		"moldau.http.listener=" + n.http,
		"log.dirs=" + filepath.Join(n.dir, "data"),
		"ssl.keystore.location=" + c.p.certFile(fmt.Sprintf("kafka%d.pem", n.id)),
		"ssl.truststore.location=" + c.p.certFile("ca.pem"),
		"moldau.audit.file=" + filepath.Join(c.p.logs, name+".audit"),
		fmt.Sprint("num.partitions=", *partitions),
	}, c.settings...), "\n")), 0o600))
	cmd := exec.Command(binary, append(slices.Clone(command), file)...)
	cmd.Dir, cmd.Env = n.dir, append([]string{"TMPDIR=" + n.dir}, c.p.store.environment...)
	n.process = c.p.run(name, cmd)
}

// startNode starts a node that has exited, and waits until it is ready.
func (c *cluster) startNode(n *node) {
	c.launchNode(n, "start")
	c.awaitNode(n)
}

func (c *cluster) awaitReady() {
	for _, n := range c.nodes {
		c.awaitNode(n)
	}
}

func (c *cluster) awaitNode(n *node) {
	ctx, cancel := context.WithTimeout(c.p.t.Context(), must.Timeout)
	defer cancel()
	must.OK(c.p.t, n.Await(ctx))
}

// kill ends all nodes.
func (c *cluster) kill() {
	for _, n := range c.nodes {
		n.kill()
	}
}

// replaceDisk empties the disk of a node that has exited.
func (c *cluster) replaceDisk(n *node) { n.dir = c.p.t.TempDir() }

// addresses returns the address of one listener for all servers.
func (c *cluster) addresses(listener func(*node) string) (addresses []string) {
	for _, n := range c.nodes {
		addresses = append(addresses, listener(n))
	}
	return append(addresses, listener(c.spare))
}

func clientListener(n *node) string { return n.advertised().clients }
func adminListener(n *node) string  { return n.brokers }
func httpListener(n *node) string   { return n.http }
