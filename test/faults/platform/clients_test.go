//go:build e2e

package platform

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
)

// operatorUser creates the connectors, and reads the statuses. It is not a super user.
const operatorUser = "operator"

func passwordOf(user string) string { return user + "-secret" }

func (c *cluster) addOperator() {
	c.addUser(operatorUser, "all --cluster --topic * --group * --transactional-id *")
}

// addUser creates a SCRAM user. Each permission has the arguments of "moldau acls allow USER".
func (c *cluster) addUser(name string, permissions ...string) {
	c.p.await("the user "+name, func(ctx context.Context) error {
		_, err := c.tryCommand(ctx, "users set --mechanism SCRAM-SHA-512 "+name, passwordOf(name))
		return err
	})
	for _, permission := range permissions {
		c.command("acls allow %s %s", name, permission)
	}
}

// command runs an idempotent command of the CLI until it succeeds, and returns its output. Spaces separate arguments.
func (c *cluster) command(format string, args ...any) (output []byte) {
	c.p.t.Helper()
	line := fmt.Sprintf(format, args...)
	c.p.await("moldau "+line, func(ctx context.Context) (err error) {
		output, err = c.tryCommand(ctx, line, "")
		return err
	})
	return output
}

// tryCommand runs a command of the CLI once, as the administrator.
func (c *cluster) tryCommand(ctx context.Context, line, input string) ([]byte, error) {
	var stderr strings.Builder
	cmd := c.newCommand(ctx, line)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	output, err := cmd.Output()
	if err != nil {
		return output, fmt.Errorf("%w\n%s%s", err, output, &stderr)
	}
	return output, nil
}

// newCommand returns a command of the CLI that connects as the administrator.
func (c *cluster) newCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, binary, strings.Fields(line)...)
	cmd.Env = []string{
		"MOLDAU_BROKERS=" + strings.Join(c.addresses(adminListener), ","),
		"MOLDAU_CONFIG=" + c.p.certFile("admin.properties"),
	}
	return cmd
}

// connectFlags returns the flags with which a command of the CLI reaches the Connect worker.
func (c *cluster) connectFlags() string {
	return fmt.Sprintf("--connect https://%s/connect -X connect.basic.auth.user.info=%s:%s",
		c.nodes[0].http, operatorUser, passwordOf(operatorUser))
}

// serviceFlags is like connectFlags, for both the Connect worker and the SQL service.
func (c *cluster) serviceFlags() string {
	return fmt.Sprintf("%s --server https://%s/sql -X sql.basic.auth.user.info=%s:%s",
		c.connectFlags(), c.nodes[0].http, operatorUser, passwordOf(operatorUser))
}

func (c *cluster) createTopic(name string) { c.command("topics create --if-not-exists %s", name) }

// connect returns a client with the administrator's certificate.
func (c *cluster) connect(options ...kgo.Opt) *kgo.Client { return c.connectAs("admin", options...) }

// connectAs returns a client with the certificate of a user.
func (c *cluster) connectAs(user string, options ...kgo.Opt) *kgo.Client {
	config, file := trust(c.p.t, c.p.certFile("ca.pem")), c.p.certFile(user+".pem")
	config.Certificates = []tls.Certificate{must.Get(tls.LoadX509KeyPair(file, file))(c.p.t)}
	return must.Get(kgo.NewClient(append(options, kgo.SeedBrokers(c.addresses(adminListener)...),
		kgo.DialTLSConfig(config), client.WatchBrokers(), kgo.MetadataMinAge(250*time.Millisecond))...))(c.p.t)
}

func (c *cluster) disconnect() {
	if c.admin != nil {
		c.admin.Close()
	}
}

// trust returns a TLS configuration that accepts the certificates of a CA.
func trust(t must.TB, caFile string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must.Get(os.ReadFile(caFile))(t))
	return &tls.Config{RootCAs: roots}
}

// balancedURL is the address of a cluster for the clients of newHTTPClient. The nodes' certificates have this host.
const balancedURL = "https://localhost"

// newHTTPClient returns a client that connects to any server that is up, as it would through a load balancer.
func newHTTPClient(t must.TB, caFile string, servers []string) *http.Client {
	dial := func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		for _, i := range rand.Perm(len(servers)) {
			if conn, err = new(net.Dialer).DialContext(ctx, network, servers[i]); err == nil {
				break
			}
		}
		return conn, err
	}
	return &http.Client{Transport: &http.Transport{
		TLSClientConfig: trust(t, caFile), DialContext: dial, DisableKeepAlives: true,
	}}
}

// httpClient returns a client for the nodes of the cluster, and a URL with the credentials of a user.
func (c *cluster) httpClient(user string) (_ *http.Client, url string) {
	servers := c.addresses(httpListener)[:len(c.nodes)]
	return newHTTPClient(c.p.t, c.p.certFile("ca.pem"), servers),
		strings.Replace(balancedURL, "//", "//"+user+":"+passwordOf(user)+"@", 1)
}

// request sends a request to an HTTP service as the operator. The body and the result are JSON, and may be nil.
func (c *cluster) request(ctx context.Context, method, path string, body, result any) error {
	var content io.Reader
	if body != nil {
		content = bytes.NewReader(must.Get(json.Marshal(body))(c.p.t))
	}
	httpClient, url := c.httpClient(operatorUser)
	req := must.Get(http.NewRequestWithContext(ctx, method, url+path, content))(c.p.t)
	req.Header.Set("Content-Type", "application/json")
	resp, err := httpClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		return errors.Join(err, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text))
	}
	if result != nil {
		err = json.Unmarshal(text, result)
	}
	return err
}

func (c *cluster) get(ctx context.Context, path string, result any) error {
	return c.request(ctx, http.MethodGet, path, nil, result)
}

// send repeats an idempotent request until it succeeds.
func (c *cluster) send(method, path string, body, result any) {
	c.p.t.Helper()
	c.p.await(method+" "+path, func(ctx context.Context) error { return c.request(ctx, method, path, body, result) })
}
