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
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// Service connects a command to an HTTP service of the cluster, such as the schema registry. It takes the address and
// credentials from a flag and from the properties of its Connection. It is not safe for concurrent use.
type Service struct {
	// DefaultPort is tried on the bootstrap servers if a broker does not say where the service is. The constructors set
	// the conventional port of the service. It may be changed before the first request.
	DefaultPort string

	conn *Connection
	// title names the service in messages. name is its key in a broker's servicetag.Directory.
	title, name string
	// flagName is the flag for the URL. It defaults to name.
	flagName string
	// prefix starts the client properties for the URL and the trust store, and loginPrefix those for the credentials.
	prefix, loginPrefix string
	// variable is the environment variable with the URL. The one with a bearer token has the suffix _TOKEN.
	variable string
	// listCommand is the hint for the status 404.
	listCommand string
	// contentType, if not empty, replaces that of the registry. warningHeader names a response header to print.
	contentType, warningHeader string
	// isPublic is true if the command's requests need no login.
	isPublic bool
	// clusterID asks the service for the ID of its Kafka cluster.
	clusterID func(context.Context, registryclient.Transport) (string, error)

	// flag is the value of the flag.
	flag string
	// endpoint is nil until a request has located the service.
	endpoint *endpoint
	// warnings lists the warnings that have been printed. A validation and the change after it have the same ones.
	warnings []string
}

// maxServiceResponse limits a response in bytes. It is enough for a page of 500 schemas of 2 MiB.
const maxServiceResponse = 1 << 30

// maxErrorResponse limits the body of an error response in bytes.
const maxErrorResponse = 64 << 10

func newService(conn *Connection, cmd *cobra.Command, r Service) *Service {
	r.conn, conn.services = conn, append(conn.services, &r)
	r.flagName = cmp.Or(r.flagName, r.name)
	cmd.PersistentFlags().StringVar(&r.flag, r.flagName, "",
		"`URL` of the "+r.title+" (default: the one that belongs to the cluster)")
	return &r
}

// Send sends an HTTP request to the service, and decodes the JSON response into out, unless that is nil. target is the
// path and query. Send adds hints to common errors. The first call locates the service.
func (r *Service) Send(ctx context.Context, method, target string, body []byte, out any) error {
	s, err := r.locate(ctx)
	if err != nil {
		return err
	}
	err = r.transport(s, r.endpoint)(ctx, method, target, body, out)
	if r.endpoint.broker != "" && isDialError(err) && ctx.Err() == nil {
		// The node has failed since the last request, and has not received this one.
		if e, failure := r.find(ctx, s); failure == nil {
			r.endpoint = e
			err = r.transport(s, e)(ctx, method, target, body, out)
		}
	}
	return r.explain(err)
}

func isDialError(err error) bool {
	cause, ok := errors.AsType[*net.OpError](err)
	return ok && cause.Op == "dial"
}

// Post is like Send for a response that may last for any time. The caller must check its status and close its body.
func (r *Service) Post(ctx context.Context, target string, body []byte) (*http.Response, error) {
	s, err := r.locate(ctx)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.endpoint.base+target, bytes.NewReader(body))
	if err != nil {
		// The error would quote the URL, which may contain a password.
		return nil, Usagef("the address of the %s is not a valid URL", r.title)
	}
	resp, err := r.do(s, r.endpoint, req, 0)
	if err != nil && ctx.Err() == nil {
		r.endpoint = nil // The node may have failed, so the next request locates the service again.
	}
	if err == nil && resp.StatusCode == http.StatusUnauthorized {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorResponse)) // The status suffices after an error.
		return nil, r.withLoginHint(s, r.endpoint, fmt.Errorf("the %s needs valid credentials: %w", r.title,
			httperror.DecodeResponse(resp.StatusCode, text, nil)))
	}
	if err == nil && resp.StatusCode == http.StatusNotFound {
		_ = resp.Body.Close()
		return nil, WithHint(fmt.Errorf("%s responded with 404 Not Found", req.URL.Redacted()), "%s", r.listCommand)
	}
	return resp, r.explain(err)
}

// locate finds the URL of the service if it is not known yet, and returns the settings of the connection.
func (r *Service) locate(ctx context.Context) (*settings, error) {
	s, err := r.conn.settings()
	if err == nil && r.endpoint == nil {
		r.endpoint, err = r.find(ctx, s)
	}
	return s, err
}

func (r *Service) withLoginHint(s *settings, e *endpoint, err error) error {
	if u, _ := url.Parse(e.base); e.broker != "" && s.hasLogin() && u != nil && !isConfidential(u) {
		return WithHint(err, "the command sends your login only over HTTPS: set moldau.http.ssl.enable=true on the "+
			"brokers, or accept the risk with -X %sbasic.auth.credentials.source=SASL_INHERIT", r.loginPrefix)
	}
	return WithHint(err, "set %sbasic.auth.user.info=USER:PASSWORD, or "+
		"%[1]sbasic.auth.credentials.source=SASL_INHERIT, with -X or --command-config", r.loginPrefix)
}

func (r *Service) explain(err error) error {
	switch {
	case errors.As(err, new(*url.Error)):
		return WithHint(err, "start a node with 'moldau start', or name another %s with --%s", r.title, r.flagName)
	case registryclient.StatusOf(err) == http.StatusNotFound:
		return WithHint(err, "%s", r.listCommand)
	default:
		return err
	}
}

// IsNamed reports whether the user has configured the URL of the service. Call it only after the connection's settings
// have been read, as when a client has been created.
func (r *Service) IsNamed() bool {
	named, _ := r.namedURL()
	return named != ""
}

// Address returns the URL of the service without its password. It is empty until a request has located the service.
func (r *Service) Address() string {
	if r.endpoint == nil {
		return ""
	}
	u, err := url.Parse(r.endpoint.base)
	if err != nil {
		return ""
	}
	return u.Redacted()
}

// transport returns the transport for the service at an endpoint.
func (r *Service) transport(s *settings, e *endpoint) registryclient.Transport {
	transport := registryclient.HTTP{
		URL:             e.base,
		Do:              func(req *http.Request) (*http.Response, error) { return r.do(s, e, req, s.apiTimeout) },
		MaxResponseSize: maxServiceResponse,
	}
	return func(ctx context.Context, method, target string, body []byte, out any) error {
		err := transport.Send(ctx, method, target, body, out)
		switch {
		case errors.Is(err, registryclient.ErrInvalidURL):
			return Usagef("%v", err)
		case registryclient.StatusOf(err) == http.StatusUnauthorized:
			return r.withLoginHint(s, e, err)
		}
		return err
	}
}

// do sends an HTTP request with the TLS settings and the credentials for its endpoint. A timeout of 0 means no limit.
//
// If the service rejects the login, do repeats the request once with a new login token. A service checks the login
// before it acts, and a node forgets its logins when it restarts.
func (r *Service) do(s *settings, e *endpoint, req *http.Request, timeout time.Duration) (*http.Response, error) {
	client, err := s.httpClient(r.prefix, e, req.URL.Hostname())
	if err != nil {
		return nil, err
	}
	client.Timeout = timeout
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	for isRetry := false; ; isRetry = true {
		mayRetry, err := r.authenticate(s, e, req)
		if err != nil {
			return nil, err
		}
		if r.conn.verbosity > 0 {
			r.conn.env.Notef("%s %s", req.Method, req.URL.Redacted())
		}
		resp, err := client.Do(req)
		if err != nil {
			return nil, fmt.Errorf("cannot reach the %s: %w", r.title, err)
		}
		if resp.StatusCode != http.StatusUnauthorized || !mayRetry || isRetry {
			r.printWarnings(resp)
			return resp, nil
		}
		_ = resp.Body.Close()
		e.requireNewToken()
		req = req.Clone(req.Context())
		req.Body, _ = req.GetBody() // The body is in memory, so this cannot fail.
	}
}

func (r *Service) printWarnings(resp *http.Response) {
	for _, warning := range resp.Header.Values(r.warningHeader) {
		if !slices.Contains(r.warnings, warning) {
			r.warnings = append(r.warnings, warning)
			r.conn.env.Warning(warning)
		}
	}
}
