//go:build e2e && linux

package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/security/ssl"
)

const (
	examples = "../../../examples/kubernetes/"
	password = "shop-secret"
)

var nodeAddresses = []string{"10.200.0.11", "10.200.0.12", "10.200.0.13"}

// TestSecured runs the example with separate controllers, racks, TLS, SASL and an apply file. It uses 'helm template'
// and 'kubectl apply' instead of 'helm install', and its client connects from outside through node ports.
func TestSecured(t *testing.T) {
	r := newRelease(t, "secured")
	ca, err := ssl.NewCA("test", 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AddCert(ca.Certificate)
	w := newWorkload(t, kgo.SeedBrokers(nodeAddresses[0]+":30092", nodeAddresses[0]+":30093"), kgo.DialTLSConfig(trust),
		kgo.SASL(scram.Auth{User: "shop", Pass: password}.AsSha512Mechanism()))
	render := func(t *testing.T, args ...string) string {
		return r.run(t, "helm", append([]string{
			"template", "moldau", chart, "-f", examples + "values.yaml", "--set-file",
			"apply.file=" + examples + "cluster.yaml", "--set", "external.type=NodePort",
		}, args...)...)
	}
	awaitJobs := func(t *testing.T) {
		r.kubectl(t, "wait", "jobs", "--all", "--for", "condition=Complete", "--timeout", waitLimit.String())
	}

	step(t, "install", func(t *testing.T) {
		r.issueCertificate(t, ca)
		r.kubectl(t, "create", "secret", "generic", "moldau-passwords", "--from-literal", "SHOP_PASSWORD="+password)
		// Argo CD runs the pre-upgrade hook before the first installation.
		r.apply(t, render(t, "--show-only", "templates/decommission.yaml"))
		awaitJobs(t)
		r.apply(t, render(t))
		r.awaitPods(t, 6)
		awaitJobs(t)
		w.awaitBalance(t, 3)
		w.awaitTopic(t, checkRacks)
	})
	step(t, "access control", func(t *testing.T) { r.checkAccess(t, w, trust) })
	w.planned(t, "certificate renewal", func(t *testing.T) { r.renewCertificate(t, ca, trust) })
	w.planned(t, "restart of brokers and controllers", func(t *testing.T) {
		r.apply(t, render(t, "--set", `settings.num\.partitions=3`))
		r.awaitPods(t, 6)
		w.awaitBalance(t, 3)
	})
	step(t, "delete", func(t *testing.T) {
		r.kubectl(t, "delete", "statefulsets", "--all")
		r.awaitPods(t, 0)
	})
}

func checkRacks(brokers kadm.BrokerDetails, _ []kadm.PartitionDetail) error {
	for _, b := range brokers {
		if want := "zone-" + b.Host[len(b.Host)-1:]; b.Rack == nil || *b.Rack != want {
			return fmt.Errorf("broker %d at %s is not in the rack %s", b.NodeID, b.Host, want)
		}
	}
	return nil
}

// issueCertificate writes the Secret that cert-manager would write, and returns the new certificate.
func (r release) issueCertificate(t *testing.T, ca *ssl.CA) *x509.Certificate {
	domain := r.namespace + ".svc.cluster.local"
	hosts := []string{"*.moldau-brokers." + domain, "*.moldau-controllers." + domain, "moldau-http." + domain}
	identity, err := ca.Issue(ssl.Subject{Name: "moldau", Hosts: append(hosts, nodeAddresses...)}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	key, _ := pem.Decode(identity.PEM())
	r.apply(t, r.kubectl(t, "create", "secret", "generic", "moldau-tls", "--dry-run=client", "-o", "yaml",
		"--from-literal", "tls.key="+string(pem.EncodeToMemory(key)),
		"--from-literal", "tls.crt="+string(identity.CertificatePEM()),
		"--from-literal", "ca.crt="+string(ca.CertificatePEM())))
	return identity.Certificate
}

// renewCertificate replaces the Secret, and waits until every listener presents the new certificate.
func (r release) renewCertificate(t *testing.T, ca *ssl.CA, trust *tls.Config) {
	processes := []string{"get", "pods", "-o", "jsonpath={.items[*].status.containerStatuses[0].containerID}"}
	before := r.kubectl(t, processes...)
	renewed := r.issueCertificate(t, ca)
	for id := range 3 {
		controller := fmt.Sprintf("moldau-controller-%d.moldau-controllers.%s.svc.cluster.local", 1000+id, r.namespace)
		for _, address := range []string{
			r.host(id) + ":9092", r.host(id) + ":9094", r.host(id) + ":9080", controller + ":9093",
		} {
			eventually(t, func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				conn, err := (&tls.Dialer{Config: trust}).DialContext(ctx, "tcp", address)
				if err != nil {
					return err
				}
				defer conn.Close()
				if !conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Equal(renewed) {
					return errors.New(address + " presents the old certificate")
				}
				return nil
			})
		}
	}
	if r.kubectl(t, processes...) != before {
		t.Error("the renewal restarted a container")
	}
}

// checkAccess checks that the user of the apply file has only the permissions in that file, over Kafka and over HTTP.
func (r release) checkAccess(t *testing.T, w *workload, trust *tls.Config) {
	_, err := kadm.NewClient(w.client(t)).DeleteTopic(t.Context(), topic)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("deleting the topic returned %v, want TOPIC_AUTHORIZATION_FAILED", err)
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust}}
	defer client.CloseIdleConnections()
	login := "shop:" + password + "@"
	for _, c := range []struct {
		login, path string
		port        int
		status      int
		body        string
	}{
		{"", "/metrics", 9080, http.StatusOK, "moldau_node_info"},
		{"", "/", 9080, http.StatusOK, "<title>"},
		{"", "/rest/topics", 9080, http.StatusUnauthorized, ""},
		{login, "/rest/topics", 9080, http.StatusOK, topic},
		{login, "/subjects", 8081, http.StatusOK, topic + "-value"},
	} {
		url := "https://" + c.login + r.host(0) + ":" + strconv.Itoa(c.port) + c.path
		if status, body, err := get(client, url); status != c.status || !strings.Contains(body, c.body) {
			t.Errorf("GET %s returned %d %.200q (%v), want %d with %q", url, status, body, err, c.status, c.body)
		}
	}
}
