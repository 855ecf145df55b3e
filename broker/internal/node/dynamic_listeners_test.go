package node

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
)

const (
	fixedListeners = "listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0"
	fixedProtocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
)

// alterSelf sets dynamic configs of the node, each given as key=value. A key without a value is deleted.
func (n *testNode) alterSelf(settings ...string) kadm.AlterConfigsResponse {
	n.t.Helper()
	var configs []kadm.AlterConfig
	for _, setting := range settings {
		if name, value, ok := strings.Cut(setting, "="); ok {
			configs = append(configs, kadm.AlterConfig{Name: name, Value: &value})
		} else {
			configs = append(configs, kadm.AlterConfig{Name: name, Op: kadm.DeleteConfig})
		}
	}
	return must.Get(n.admin().AlterBrokerConfigs(n.t.Context(), configs, int32(n.shared.nodeID())))(n.t)[0]
}

func (n *testNode) mustAlterSelf(settings ...string) {
	n.t.Helper()
	if r := n.alterSelf(settings...); r.Err != nil {
		n.t.Fatal(r)
	}
}

// advertises reports whether the broker's registration has a listener.
func (n *testNode) advertises(listener string) bool {
	_, ok := n.meta.metadata.Image().Broker(n.shared.nodeID()).Endpoint(listener)
	return ok
}

func TestListenerIsAddedAndRemovedWithoutRestart(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, "advertised.listeners=PLAINTEXT://localhost:0"), newTestCA(t)
	n.createTopic("events", 1, nil)
	epoch := n.broker.lifecycle.BrokerEpoch()
	n.mustAlterSelf(fixedListeners+",OUT://localhost:0", fixedProtocols+",OUT:SASL_SSL",
		"moldau.advertised.listeners=OUT://localhost:0",
		"listener.name.out.ssl.keystore.location="+a.store("node", time.Hour),
		"listener.name.out.sasl.enabled.mechanisms=PLAIN",
		"listener.name.out.plain.sasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`)
	login := func(password string) []kgo.Opt {
		must.Eventually(t, "OUT is advertised", func() bool { return n.advertises("OUT") })
		return []kgo.Opt{
			kgo.SeedBrokers(n.Addr("OUT").String()), kgo.DialTLSConfig(a.client("")),
			kgo.SASL(plain.Auth{User: "alice", Pass: password}.AsMechanism()),
		}
	}
	n.produce("events", 0, 3, login("secret")...)
	if err := n.client(login("wrong")...).Ping(t.Context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a wrong password: %v", err)
	}
	if b := n.meta.metadata.Image().Broker(n.shared.nodeID()); b.Epoch != epoch || b.Fenced {
		t.Errorf("the registration has changed from epoch %d to %+v", epoch, b)
	}

	n.restart()
	n.consume("events", 3, login("secret")...)
	conn := tls.Client(n.dial("OUT"), a.client(""))
	if err := requestAPIVersions(conn); err != nil {
		t.Fatal(err)
	}
	n.mustAlterSelf("listeners", "moldau.advertised.listeners")
	must.Eventually(t, "OUT is not advertised", func() bool { return !n.advertises("OUT") })
	if _, err := readFrame(conn); err == nil {
		t.Error("the connection is still open")
	}

	// The name can be used again with another protocol.
	n.mustAlterSelf(fixedListeners+",OUT://localhost:0", fixedProtocols+",OUT:PLAINTEXT",
		"listener.name.out.max.connections=1")
	must.Eventually(t, "OUT is open", func() bool { return n.Addr("OUT") != nil })
	if n.advertises("OUT") {
		t.Error("OUT is advertised without an address")
	}
	if limits := n.shared.limits(api.Broker).Listeners["OUT"]; limits.MaxConnections != 1 {
		t.Errorf("the limits of OUT are %+v", limits)
	}
	anonymous := n.dial("OUT")
	_, _ = anonymous.Write(frameOf(kmsg.NewPtrMetadataRequest(), 1))
	must.Get(readFrame(anonymous))(t)
	n.scrape().want(1, "kafka_server_socket_server_metrics_connection_count", "listener", "OUT")
}

func TestClientsReachAllBrokersOnAnAddedListener(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters)
	c.start(0, 1, 2)
	c.createTopic(c.client(), "events", 3, nil)
	for _, n := range c.nodes {
		n.mustAlterSelf(fixedListeners+",OUT://localhost:0", fixedProtocols+",OUT:PLAINTEXT")
		must.Eventually(t, "OUT is advertised", func() bool { return n.advertises("OUT") })
	}
	out := kgo.SeedBrokers(c.nodes[2].Addr("OUT").String())
	c.nodes[2].produce("events", 0, 30, out)
	c.nodes[2].consume("events", 30, out)
}

func TestUnusableListenerIsRejected(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	busy := n.Addr("PLAINTEXT").String()
	for want, settings := range map[string][]string{
		"address already in use": {fixedListeners + ",OUT://" + busy, fixedProtocols + ",OUT:PLAINTEXT"},
		"no such file": {
			fixedListeners + ",OUT://localhost:0", fixedProtocols + ",OUT:SSL",
			"listener.name.out.ssl.keystore.location=/nonexistent",
		},
		"listener.name.out.plain.sasl.jaas.config": {
			fixedListeners + ",OUT://localhost:0", fixedProtocols + ",OUT:SASL_PLAINTEXT",
			"listener.name.out.sasl.enabled.mechanisms=PLAIN",
		},
	} {
		r := n.alterSelf(settings...)
		if !errors.Is(r.Err, kerr.InvalidRequest) || !strings.Contains(r.ErrMessage, want) {
			t.Errorf("%+v, want %q", r, want)
		}
	}
}

func TestBrokerStartsWithoutAnAddedListenerThatIsBroken(t *testing.T) {
	t.Parallel()
	n, a := startNode(t), newTestCA(t)
	address, store := testport.Address(t), a.store("node", time.Hour)
	n.mustAlterSelf(fixedListeners+",BUSY://"+address+",TLS://localhost:0", fixedProtocols+",BUSY:PLAINTEXT,TLS:SSL",
		"listener.name.tls.ssl.keystore.location="+store)
	must.Eventually(t, "both are advertised", func() bool { return n.advertises("BUSY") && n.advertises("TLS") })
	n.stop()
	other := must.Get(new(net.ListenConfig).Listen(t.Context(), "tcp", address))(t)
	if err := os.Rename(store, store+".away"); err != nil {
		t.Fatal(err)
	}

	n.start()
	if n.Addr("BUSY") != nil || n.Addr("TLS") != nil || n.advertises("BUSY") || n.advertises("TLS") {
		t.Error("a broken listener is open or advertised")
	}
	reported := func() []string {
		return must.Get(requestReport(t, n.client(), int32(n.shared.nodeID())))(t).ListenerErrors
	}
	if got := reported(); len(got) != 2 || !strings.Contains(got[0], "BUSY") || !strings.Contains(got[1], "TLS") {
		t.Errorf("the broker reports the errors %q", got)
	}
	n.mustAlterSelf("log.retention.ms=86400000")
	if err := errors.Join(other.Close(), os.Rename(store+".away", store)); err != nil {
		t.Fatal(err)
	}
	must.Eventually(t, "both are back", func() bool { return n.advertises("BUSY") && n.advertises("TLS") })
	if got := reported(); got != nil {
		t.Errorf("the broker still reports the errors %q", got)
	}
}

func TestUnadvertisedListenerOfTheFileStaysRemoved(t *testing.T) {
	t.Parallel()
	n := startNode(t, fixedListeners+",OLD://localhost:0", fixedProtocols+",OLD:PLAINTEXT",
		"advertised.listeners=PLAINTEXT://localhost:0")
	if n.Addr("OLD") == nil {
		t.Fatal("OLD is not open")
	}
	n.mustAlterSelf(fixedListeners)
	must.Eventually(t, "OLD is closed", func() bool { return n.Addr("OLD") == nil })
	n.restart()
	if addr := n.Addr("OLD"); addr != nil {
		t.Errorf("OLD is open at %v after a restart", addr)
	}
}
