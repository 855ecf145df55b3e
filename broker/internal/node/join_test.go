package node

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// joiner is a broker that is starting in the background.
type joiner struct {
	*testNode
	readyURL string
	started  chan struct{} // started is closed when Start has returned.
	err      error
}

// startJoining starts a broker in the background that joins the controller at the given address.
func startJoining(t *testing.T, controller string, environ []string, overrides ...string) *joiner {
	j := &joiner{started: make(chan struct{})}
	j.testNode = &testNode{t: t, cfg: Config{Environ: environ, Overrides: append([]string{
		"process.roles=broker", "node.id=2", "listeners=PLAINTEXT://localhost:0", "log.dirs=" + t.TempDir(),
		"controller.quorum.bootstrap.servers=" + controller, "moldau.http.listener=localhost:0",
	}, overrides...)}}
	log := logToFile(t, &j.cfg)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer close(j.started)
		j.Node, j.err = Start(ctx, j.cfg)
	}()
	t.Cleanup(func() {
		cancel()
		<-j.started
		if j.err == nil {
			j.stop()
		}
	})
	listener := regexp.MustCompile(`moldau\.http\.listener=(\S+:\d+)\s`)
	must.Eventually(t, "the broker opens its HTTP listener", func() bool { return listener.MatchString(log()) })
	j.readyURL = "http://" + listener.FindStringSubmatch(log())[1] + "/readyz"
	return j
}

func (j *joiner) wantReadinessMessage(want string) {
	j.t.Helper()
	var body string
	defer func() {
		if j.t.Failed() {
			j.t.Log(body)
		}
	}()
	must.Eventually(j.t, "/readyz contains "+want, func() bool {
		_, body, _ = get(j.t, j.readyURL, "")
		return strings.Contains(body, want)
	})
}

func loginAtControllers(user, password string) string {
	return `listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule ` +
		`required username="` + user + `" password="` + password + `";`
}

// A broker that lacks the permissions to join the cluster reports which ACLs it needs. Granting those ACLs must let it
// join.
func TestJoiningBrokerReportsMissingACLs(t *testing.T) {
	t.Parallel()
	first := prepareNodeOn(t, memfs.New(), securedSettings("log.dirs=/data")...)
	logged := logToFile(t, &first.cfg)
	first.start()
	j := startJoining(t, first.Addr("CONTROLLER").String(), nil,
		securedSettings(loginAtControllers("alice", "hush-alice"))...)
	allow := func(op kadm.ACLOperation) {
		acls := kadm.NewACLs().Allow("User:alice").Clusters().Operations(op).ResourcePatternType(kadm.ACLPatternLiteral)
		results, err := kadm.NewClient(first.client(loginAs("root"))).CreateACLs(t.Context(), acls)
		if err != nil || results[0].Err != nil {
			t.Fatal(results, err)
		}
	}
	const denied = "the controllers deny this node access: it needs the ACL CLUSTER_ACTION on the cluster, and ALTER"
	j.wantReadinessMessage("formatting the log directories: " + denied)
	if !strings.Contains(logged(), "moldau acls allow User:alice cluster-action,alter --cluster") {
		t.Errorf("the controller's first hint does not name both ACLs:\n%s", logged())
	}
	allow(kadm.OpAlter)
	j.wantReadinessMessage("metadata from the controllers: " + denied)
	allow(kadm.OpClusterAction)
	<-j.started
	if j.err != nil {
		t.Fatal(j.err)
	}
}

func TestJoiningBrokerReportsWhyItCannotConnect(t *testing.T) {
	t.Parallel()
	ca, untrusted := newTestCA(t), newTestCA(t)
	plaintext := startNode(t)
	withSASL := startNode(t, securedSettings()...)
	withTLS := startNode(t, ca.settings()...)
	foreignKey := "ssl.keystore.location=" + untrusted.store("node", time.Hour)
	wrongPassword := securedSettings(loginAtControllers("alice", "wrong"))
	const controller, tlsFailed, dropped = "CONTROLLER", "the TLS handshake with", "reject or drop requests"
	for name, test := range map[string]struct {
		node      *testNode
		listener  string
		overrides []string
		want      string
	}{
		"wrong password":       {withSASL, controller, wrongPassword, "SASL authentication"},
		"SASL is missing":      {withSASL, controller, nil, dropped},
		"untrusted controller": {withTLS, controller, untrusted.settings(), tlsFailed},
		"untrusted broker":     {withTLS, controller, ca.settings(foreignKey), tlsFailed},
		"TLS is missing":       {withTLS, controller, nil, dropped},
		"TLS is not expected":  {plaintext, controller, ca.settings(), tlsFailed},
		"a broker's listener":  {plaintext, "PLAINTEXT", nil, "names a broker listener"},
		"SASL is not expected": {plaintext, controller, securedSettings(), "SASL authentication"},
	} {
		t.Run(name, func(t *testing.T) {
			address := test.node.Addr(test.listener).String()
			startJoining(t, address, nil, test.overrides...).wantReadinessMessage(test.want)
			startJoining(t, address, []string{"CLUSTER_ID=abc"}, test.overrides...).wantReadinessMessage(test.want)
		})
	}
	foreign := startJoining(t, plaintext.Addr(controller).String(), []string{"CLUSTER_ID=abc"})
	foreign.wantReadinessMessage("belong to another cluster")
}
