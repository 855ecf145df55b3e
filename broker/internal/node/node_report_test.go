package node

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

func requestReport(t *testing.T, client *kgo.Client, node int32) (*nodetag.Report, error) {
	t.Helper()
	return nodetag.Read(t.Context(), client.SeedBrokers()[0].Request, nodetag.NodeReport, node)
}

func TestBrokerForwardsAuthorizedReportQueriesToController(t *testing.T) {
	t.Parallel()
	// Only the controller has a certificate, on its HTTP port.
	ca := newTestCA(t)
	controller := startNodeOn(t, memfs.New(), securedSettings("process.roles=controller", "node.id=1",
		"listeners=CONTROLLER://localhost:0", "moldau.http.listener=localhost:0", "moldau.http.ssl.enable=true",
		"ssl.keystore.location="+ca.store("node", 10*time.Hour))...)
	n := startNodeOn(t, memfs.New(), securedSettings("process.roles=broker", "node.id=2",
		"listeners=PLAINTEXT://localhost:0",
		"controller.quorum.bootstrap.servers="+controller.Addr("CONTROLLER").String())...)
	root, alice := n.client(loginAs("root")), n.client(loginAs("alice"))

	for id, want := range map[int32]struct {
		listener           string
		dirs, certificates int
	}{1: {"CONTROLLER", 1, 1}, 2: {"PLAINTEXT", 2, 0}} {
		r, err := requestReport(t, root, id)
		if err != nil {
			t.Fatalf("node %d: %v", id, err)
		}
		l := r.Listeners[0]
		if r.Version != version.Number || !r.Access.Authorizer || len(r.Dirs) != want.dirs ||
			len(r.Certificates) != want.certificates || l.Name != want.listener || l.Remote || !l.Authenticated {
			t.Errorf("node %d: got %+v, want %+v", id, r, want)
		}
		if _, err := requestReport(t, alice, id); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("node %d, without permission: got %v, want CLUSTER_AUTHORIZATION_FAILED", id, err)
		}
	}
	if _, err := requestReport(t, root, 7); !errors.Is(err, kerr.BrokerNotAvailable) {
		t.Errorf("unknown node: got %v, want BROKER_NOT_AVAILABLE", err)
	}
}
