package cmdline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/web"
)

// Registry is how a command reaches a schema registry: by its flag, and by the properties of its
// Connection. It is for one goroutine.
type Registry struct {
	conn    *Connection
	address string
}

// RegistryHelp tells in lines where a Registry is, and how it logs in.
const RegistryHelp = `The registry is on port 8081 of the first broker, or where --registry,
-X schema.registry.url or $MOLDAU_REGISTRY says. On a broker's host it gets the
login of the cluster (sasl.*), by https or on this machine. Any other takes
-X basic.auth.user.info=USER:PASSWORD or -X bearer.auth.token, best in the file
of --command-config.`

const registryPrefix = "schema.registry."

// registryProperties have the names of Confluent's serializers. Every command takes them: they share a file.
func registryProperties() []Property {
	return []Property{
		{Name: registryPrefix + "url", Doc: "the schema registry; of several, the first"},
		{Name: registryPrefix + "ssl.truststore.location", Doc: "file with the certificates to trust for the registry"},
		{Name: registryPrefix + "ssl.truststore.password", Doc: "the password of that file"},
		{Name: "basic.auth.user.info", Doc: "user:password at the registry"},
		{Name: "basic.auth.credentials.source", Doc: "SASL_INHERIT gives the login of the cluster to the registry, wherever that is"},
		{Name: "bearer.auth.token", Doc: "a token for the registry (default what $MOLDAU_REGISTRY_TOKEN says)"},
	}
}

// NewRegistry adds the flag that names a registry to a command; its children inherit it.
func NewRegistry(conn *Connection, cmd *cobra.Command) *Registry {
	r := &Registry{conn: conn}
	cmd.PersistentFlags().StringVar(&r.address, "registry", "", "`URL` of the schema registry (default port 8081 of the first broker)")
	return r
}

// Ask sends a request of Confluent's API, with JSON or nil, and reads the answer into out. A refusal
// has a *web.Error in its chain.
func (r *Registry) Ask(ctx context.Context, method, target string, body []byte, out any) error {
	s, err := r.conn.settings()
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, r.base(s)+target, bytes.NewReader(body))
	if err != nil {
		return Usagef("the address of the registry is no URL") // The error would show the password.
	}
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	req.Header.Set("Confluent-Accept-Unknown-Properties", "true")
	client, err := s.httpClient(req.URL.Hostname())
	if err := errors.Join(err, r.logIn(s, req)); err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return WithHint(fmt.Errorf("no schema registry answers: %w", err), "'moldau start' runs one; --registry names another")
	}
	defer resp.Body.Close()
	answer := web.Answer{Status: resp.StatusCode}
	if answer.Body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	switch err := answer.Decode(out); resp.StatusCode {
	case http.StatusUnauthorized:
		return WithHint(err, "set basic.auth.user.info=USER:PASSWORD, or basic.auth.credentials.source=SASL_INHERIT, by -X or --command-config")
	case http.StatusNotFound:
		return WithHint(err, "'moldau schemas list --deleted' lists what there is")
	default:
		return err
	}
}

func (r *Registry) base(s *settings) string {
	first, _, _ := strings.Cut(s.values[registryPrefix+"url"], ",")
	base := cmp.Or(r.address, first, r.conn.env.Getenv("MOLDAU_REGISTRY"), net.JoinHostPort(hostOf(s.seeds[0]), "8081"))
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	return strings.TrimSuffix(base, "/")
}

// logIn does not, unasked, give the cluster's password to a stranger or send it over a network in the clear.
func (r *Registry) logIn(s *settings, req *http.Request) error {
	host := req.URL.Hostname()
	addr, _ := netip.ParseAddr(host) // A name is not of the loopback interface.
	safe := s.hasBrokerAt(host) && (req.URL.Scheme == "https" || host == "localhost" || addr.IsLoopback())
	user, password, given := strings.Cut(s.values["basic.auth.user.info"], ":")
	switch token := cmp.Or(s.values["bearer.auth.token"], r.conn.env.Getenv("MOLDAU_REGISTRY_TOKEN")); {
	case req.URL.User != nil:
	case given:
		req.SetBasicAuth(user, password)
	case token != "":
		req.Header.Set("Authorization", "Bearer "+token)
	case s.security.authorization != nil && (safe || s.values["basic.auth.credentials.source"] == "SASL_INHERIT"):
		header, err := s.security.authorization(req.Context())
		req.Header.Set("Authorization", header)
		return err
	}
	return nil
}

func (s *settings) httpClient(host string) (_ *http.Client, err error) {
	secure := s.tls
	if file := s.values[registryPrefix+"ssl.truststore.location"]; file != "" {
		secure, err = sslKeys{"ssl.truststore.location": file, "ssl.truststore.password": s.values[registryPrefix+"ssl.truststore.password"]}.load()
	} else if !s.hasBrokerAt(host) {
		secure = nil
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if secure != nil {
		transport.TLSClientConfig = secure(host)
	}
	return &http.Client{Transport: transport, Timeout: s.apiTimeout}, err
}

func (s *settings) hasBrokerAt(host string) bool {
	return slices.ContainsFunc(s.seeds, func(seed string) bool { return strings.EqualFold(hostOf(seed), host) })
}

func hostOf(address string) string { return (&url.URL{Host: address}).Hostname() }
