//go:build e2e

package process

import (
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/test/harness/moldau"
)

// secureCluster is a node with SASL and ACLs. The user admin is a super user and logs in with PLAIN.
type secureCluster struct {
	*server
	t *testing.T
	// login holds the client properties of admin.
	login []string
}

func startSecureCluster(t *testing.T, settings ...string) *secureCluster {
	const plain = `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="` +
		secret + `"`
	ports := must(moldau.FreeAddresses(2))
	node := startNode(t, t.TempDir(), append(settings,
		"listeners=SASL_PLAINTEXT://"+ports[0]+",CONTROLLER://"+ports[1], "controller.quorum.bootstrap.servers="+ports[1],
		"inter.broker.listener.name=SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", "super.users=User:admin;User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config="+plain+` user_admin="`+secret+`";`,
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+
			"org.apache.kafka.common.security.scram.ScramLoginModule required;")...)
	return &secureCluster{node, t, []string{
		"bootstrap.servers=" + ports[0], "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN",
		"sasl.jaas.config=" + plain + ";",
	}}
}

// run runs a moldau command as admin. A password that it reads is secret.
func (c *secureCluster) run(command string) {
	c.t.Helper()
	file := writeFile(c.t, c.t.TempDir(), "admin.properties", c.login...)
	cmd := exec.Command(binary, append(strings.Fields(command), "--command-config", file)...)
	cmd.Stdin = strings.NewReader(secret + "\n")
	if output, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("moldau %s: %v: %s", command, err, output)
	}
}

func TestConnectorInNodeHasItsCreatorsPermissions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cluster := startSecureCluster(t, "moldau.connect.allowed.paths="+dir)
	checkPermissions(t, cluster, cluster.server, dir, "_connect-configs")
}

func TestConnectorOnStandaloneWorkerHasItsCreatorsPermissions(t *testing.T) {
	t.Parallel()
	dir, cluster := t.TempDir(), startSecureCluster(t)
	worker := startWorker(t, builtinWorker(), "", append(cluster.login, "moldau.connect.allowed.paths="+dir)...)
	checkPermissions(t, cluster, worker, dir, "configs")
}

func checkPermissions(t *testing.T, cluster *secureCluster, worker *server, dir, configTopic string) {
	cluster.run("users create alice")
	cluster.run("topics create lines")
	alice, p := client{worker.url, "alice", secret}, pipeline{dir: dir}
	source := fileSource(filepath.Join(dir, "in"), "lines")
	worker.expect(t, "GET", "/connectors", nil, http.StatusUnauthorized, `"error_code":401,`)
	alice.expect(t, "GET", "/connectors", nil, http.StatusForbidden, "DESCRIBE on cluster")

	cluster.run("acls allow User:alice describe --cluster")
	alice.awaitText(t, "/connectors", "[]")
	alice.expect(t, "PUT", "/connectors/in/config", source, http.StatusForbidden, "ALTER on cluster")
	alice.expect(t, "GET", "/connectors?expand=info", nil, http.StatusForbidden, "DESCRIBE_CONFIGS")
	alice.expect(t, "GET", "/connectors/in/config", nil, http.StatusForbidden, "DESCRIBE_CONFIGS")

	cluster.run("acls allow User:alice alter --cluster")
	cluster.run("acls allow User:alice all --topic lines")
	cluster.run("acls allow User:alice read --group connect- --prefixed")
	await(t, func() error {
		_, text := alice.do("PUT", "/connectors/spy/config", fileSink(filepath.Join(dir, "spy"), configTopic))
		return contains(text, "User:alice does not have the ACL READ on topic "+configTopic)
	})
	p.create(t, alice)
	p.checkFlow(t)

	source["producer.override.bootstrap.servers"] = "localhost:1"
	_, text := alice.do("PUT", "/connectors/thief/config", source)
	if !strings.Contains(text, "needs its own credentials") {
		alice.awaitText(t, "/connectors/thief/explain", "needs its own credentials")
	}

	cluster.run("acls deny User:alice write --topic lines")
	await(t, func() error {
		writeFile(t, dir, "in", "denied")
		_, text := alice.do("GET", "/connectors/in/explain", nil)
		return contains(text, "User:alice does not have the ACL WRITE on topic lines")
	})
	if strings.Contains(worker.Output(), secret) {
		t.Error("the log has a password")
	}
}

func TestDeviceLosesItsPermissions(t *testing.T) {
	t.Parallel()
	cluster := startSecureCluster(t)
	cluster.run("users create device")
	worker := startWorker(t, probeWorker(), "", append(cluster.login, "moldau.connect.super.users=User:admin")...)
	admin := client{worker.url, "admin", secret}
	admin.create(t, "wrong", api.Config{"connector.class": "Probe", "action": "login", "password": "guessed"})
	admin.awaitText(t, "/connectors/wrong/explain", "the user name or the password is wrong")
	admin.create(t, "right", api.Config{"connector.class": "Probe", "action": "login", "password": secret})
	admin.awaitText(t, "/connectors/right/explain", "Result: false")
	cluster.run("acls allow User:device write --topic sensors")
	admin.awaitText(t, "/connectors/right/explain", "Result: true")
	cluster.run("users delete device --yes")
	admin.awaitText(t, "/connectors/right/explain", "Result: false")
}
