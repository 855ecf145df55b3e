//go:build e2e

package process

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/connect/api"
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
	ports := testport.Addresses(t, 2)
	node := startNode(t, t.TempDir(), append(
		settings,
		"listeners=SASL_PLAINTEXT://"+ports[0]+",CONTROLLER://"+ports[1],
		"controller.quorum.bootstrap.servers="+ports[1],
		"inter.broker.listener.name=SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
		"super.users=User:admin;User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config="+plain+` user_admin="`+secret+`";`,
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+
			"org.apache.kafka.common.security.scram.ScramLoginModule required;",
	)...)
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
	must.Eventually(t, "the rejection of the connector", func() error {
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
	must.Eventually(t, "the denied write", func() error {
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
	worker := startWorker(t, probeWorker(t), "", append(cluster.login, "moldau.connect.super.users=User:admin")...)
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

func TestDevicesLogInEvenIfTheRESTAPIIsOpen(t *testing.T) {
	t.Parallel()
	cluster := startSecureCluster(t)
	cluster.run("users create device")
	worker := startWorker(t, probeWorker(t), "", append(cluster.login, "moldau.connect.require.login=false")...)
	worker.create(t, "wrong", api.Config{"connector.class": "Probe", "action": "login", "password": "guessed"})
	worker.awaitText(t, "/connectors/wrong/explain", "the user name or the password is wrong")
	worker.create(t, "right", api.Config{"connector.class": "Probe", "action": "login", "password": secret})
	worker.awaitText(t, "/connectors/right/explain", "Result: false")
	cluster.run("acls allow User:device write --topic sensors")
	worker.awaitText(t, "/connectors/right/explain", "Result: true")
}

func TestConnectorCannotForgeTheMetadataOfTieredStorageOrTheAuditLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cluster := startSecureCluster(t, "moldau.connect.allowed.paths="+dir, "moldau.audit.topic=audit")
	cluster.run("users create alice")
	cluster.run("topics create __remote_log_metadata")
	cluster.run("acls allow User:alice write --topic *")
	cluster.run("acls allow User:alice alter --cluster")
	alice := client{cluster.url, "alice", secret}
	alice.awaitText(t, "/connectors", "[]")
	input := writeFile(t, dir, "in", "forged")
	for _, topic := range []string{"__remote_log_metadata", "audit"} {
		alice.create(t, topic, fileSource(input, topic))
		alice.awaitText(t, "/connectors/"+topic+"/explain", "the topic "+topic+" is internal")
	}
}

func TestMQTTDeviceOfNodeLogsInUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	auditFile := filepath.Join(t.TempDir(), "audit")
	cluster, address := startSecureCluster(t, "moldau.audit.file="+auditFile), testport.Address(t)
	cluster.run("users create device")
	cluster.run("topics create sensors")
	cluster.run("acls allow User:device write --topic sensors")
	client{cluster.url, "admin", secret}.create(t, "mqtt", api.Config{
		"connector.class": "MqttEndpointSourceConnector", "topic.mappings": "#:sensors",
		"listen.port": strings.TrimPrefix(address, "127.0.0.1:"),
	})
	var conn net.Conn
	must.Eventually(t, "the MQTT listener", func() (err error) {
		conn, err = net.Dial("tcp", address)
		return err
	})
	defer conn.Close()
	// exchange sends a short MQTT 3.1.1 packet, and expects a response of four bytes.
	exchange := func(kind byte, body, want string) error {
		_ = conn.SetDeadline(time.Now().Add(timeout))
		_, _ = conn.Write(append([]byte{kind, byte(len(body))}, body...))
		got := make([]byte, 4)
		if _, err := io.ReadFull(conn, got); err != nil || string(got) != want {
			return fmt.Errorf("got %x and the error %w, want %x", got, err, want)
		}
		return nil
	}
	text := func(s string) string { return string([]byte{0, byte(len(s))}) + s }
	login := text("MQTT") + "\x04\xc2\x00\x00" + text("id") + text("device") + text(secret)
	publish := func() error { return exchange(0x32, text("t")+"\x00\x01value", "\x40\x02\x00\x01") }
	if err := errors.Join(exchange(0x10, login, "\x20\x02\x00\x00"), publish()); err != nil {
		t.Fatal(err)
	}
	event := regexp.MustCompile(`"event":"allowed".*"principal":"User:device".*"operation":"WRITE".*"sensors"`)
	must.Eventually(t, "the audit event", func() bool { return event.Match(must.Get(os.ReadFile(auditFile))(t)) })
	cluster.run("users delete device --yes")
	must.Eventually(t, "the rejection of the device", func() error {
		if publish() == nil {
			return errors.New("the deleted user can still publish")
		}
		return nil
	})
}

func TestWorkersWithCertificates(t *testing.T) {
	t.Parallel()
	certs, ports := t.TempDir(), testport.Addresses(t, 3)
	must.Get(exec.Command(binary, "certs", "node", "localhost", "127.0.0.1", "--dir", certs).Output())(t)
	stores := strings.Fields(string(must.Get(os.ReadFile(filepath.Join(certs, "localhost.properties")))(t)))
	inNode, standalone := pipeline{dir: t.TempDir()}, pipeline{dir: t.TempDir()}
	node := startNode(t, t.TempDir(), append(stores, "moldau.connect.allowed.paths="+inNode.dir,
		"listeners=SSL://"+ports[0]+",PLAINTEXT://"+ports[1]+",CONTROLLER://"+ports[2],
		"controller.quorum.bootstrap.servers="+ports[2], "inter.broker.listener.name=SSL", "ssl.client.auth=required",
		"moldau.http.kafka.listener=PLAINTEXT")...)
	inNode.create(t, node.client)
	inNode.checkFlow(t)

	worker := startWorker(t, builtinWorker(), ports[0], append(stores, "security.protocol=SSL",
		"moldau.connect.require.login=false", "moldau.connect.allowed.paths="+standalone.dir,
		"listeners.https.ssl.keystore.location="+filepath.Join(certs, "localhost.pem"))...)
	worker.create(t, "files", fileSource(writeFile(t, standalone.dir, "in", "start"), "other"))
	worker.create(t, "copy", fileSink(filepath.Join(standalone.dir, "out"), "other"))
	standalone.checkFlow(t)
	worker.expect(t, "PUT", "/connectors/spy/config", fileSink(filepath.Join(standalone.dir, "spy"), "configs"),
		http.StatusBadRequest, "the topic configs is internal")
}
