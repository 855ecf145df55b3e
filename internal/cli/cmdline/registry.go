package cmdline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/service"
)

// Registry is how a command reaches a schema registry: by its flag, and by the properties of its
// Connection. It is for one goroutine.
type Registry struct {
	conn *Connection
	// defaultPort is where discover looks first.
	defaultPort string
	// base is the URL of the registry. It is empty until the first request.
	base string
}

// RegistryVariable is the environment variable that names a registry if neither a flag nor a property does.
const RegistryVariable = "MOLDAU_REGISTRY"

// RegistryHelp tells in lines where a Registry is, and how it logs in.
const RegistryHelp = `--registry, -X schema.registry.url or $MOLDAU_REGISTRY names the registry. By
default the command looks on port 8081 of the brokers and at the ports in their
configuration, and uses only a registry that reports the ID of the cluster.

A registry on a broker's host gets the login of the cluster (sasl.*), if it is
reached by HTTPS or runs on this machine. Any other takes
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
	cmd.PersistentFlags().StringVar(&conn.registry, "registry", "",
		"`URL` of the schema registry (default: the one that belongs to the cluster)")
	return &Registry{conn: conn, defaultPort: "8081"}
}

// Ask sends a request of Confluent's API, with JSON or nil, and reads the answer into out. A refusal
// has a *service.Error in its chain.
func (r *Registry) Ask(ctx context.Context, method, target string, body []byte, out any) error {
	s, err := r.conn.settings()
	if err != nil {
		return err
	}
	if r.base == "" {
		if r.base, err = r.find(ctx, s); err != nil {
			return err
		}
	}
	switch err := r.send(ctx, s, method, r.base+target, body, out); {
	case errors.As(err, new(*url.Error)):
		return WithHint(err, "'moldau start' runs one; --registry names another")
	case statusOf(err) == http.StatusNotFound:
		return WithHint(err, "'moldau schemas list --deleted' lists what there is")
	default:
		return err
	}
}

// send makes one request to a full URL and decodes the response into out.
func (r *Registry) send(ctx context.Context, s *settings, method, target string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return Usagef("the address of the registry is no URL") // The error would show the password.
	}
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	req.Header.Set("Confluent-Accept-Unknown-Properties", "true")
	client, err := s.httpClient(req.URL.Hostname())
	if err := errors.Join(err, r.logIn(s, req)); err != nil {
		return err
	}
	if r.conn.verbosity > 0 {
		r.conn.env.Notef("%s %s", method, req.URL.Redacted())
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("cannot reach the schema registry: %w", err)
	}
	defer resp.Body.Close()
	response := service.Answer{Status: resp.StatusCode}
	if response.Body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	if err = response.Decode(out); resp.StatusCode == http.StatusUnauthorized {
		return WithHint(err, "set basic.auth.user.info=USER:PASSWORD, or basic.auth.credentials.source=SASL_INHERIT, "+
			"by -X or --command-config")
	}
	return err
}

// statusOf returns the HTTP status with which the registry refused a request, or 0 for any other error.
func statusOf(err error) int {
	if refusal := (*service.Error)(nil); errors.As(err, &refusal) {
		return refusal.Status()
	}
	return 0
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
