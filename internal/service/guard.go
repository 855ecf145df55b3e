package service

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/kafka/config"
)

// Guard prevents web pages of other origins from reaching the HTTP ports through a user's browser. It protects against
// cross-site request forgery and DNS rebinding.
type Guard struct {
	hosts, origins []string
	forgery        interface{ Check(*http.Request) error }
	// metricsToken is empty if the metrics are public.
	metricsToken string
}

// NewGuard returns a Guard against cross-origin browser requests. It accepts the given host names in addition to the
// configured ones.
func NewGuard(c config.HTTP, names []string) Guard {
	return Guard{
		hosts:   slices.Concat([]string{"localhost", "*.localhost"}, names, c.AllowedHosts),
		origins: c.AllowedOrigins, forgery: http.NewCrossOriginProtection(), metricsToken: c.MetricsToken,
	}
}

// Protect applies the console's checks against cross-origin requests and DNS rebinding to a handler that is not a
// service, such as the one for metrics. Clients that are not browsers, such as Prometheus and the kubelet, may use any
// host name.
func (g Guard) Protect(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := g.check(Console, w, r); err != nil {
			WriteError(w, err)
			return
		}
		handler.ServeHTTP(w, r)
	})
}

// ProtectMetrics is like Protect, but also requires moldau.http.metrics.token if that is set. It does not use the
// logins of Kafka, because metrics must be available on a controller, and while the cluster is down.
func (g Guard) ProtectMetrics(handler http.Handler) http.Handler {
	return g.Protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !g.maySeeMetrics(r) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			WriteError(w, Errorf(40101, "This path needs a token: send moldau.http.metrics.token as a bearer token"))
			return
		}
		handler.ServeHTTP(w, r)
	}))
}

// ProtectHealth is like ProtectMetrics, but a client without the token still gets the status of the response. The body
// of a health check can name topics and nodes.
func (g Guard) ProtectHealth(handler http.Handler) http.Handler {
	return g.Protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !g.maySeeMetrics(r) {
			w = withoutBody{w}
		}
		handler.ServeHTTP(w, r)
	}))
}

type withoutBody struct{ http.ResponseWriter }

func (withoutBody) Write(p []byte) (int, error) { return len(p), nil }

func (g Guard) maySeeMetrics(r *http.Request) bool {
	if g.metricsToken == "" {
		return true
	}
	c, _ := headerCredentials(r)
	got, want := sha256.Sum256([]byte(c.token)), sha256.Sum256([]byte(g.metricsToken))
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1
}

// check returns an error for a browser request with an unknown host name or from an origin that is not allowed. It
// responds to the CORS preflight requests of allowed origins, and reports whether it has done so.
func (g Guard) check(service Name, w http.ResponseWriter, r *http.Request) (responded bool, err error) {
	header := w.Header()
	header.Set("X-Content-Type-Options", "nosniff")
	if len(r.Host)+len(r.Header.Get("X-Forwarded-Proto"))+len(r.Header.Get("X-Forwarded-Host"))+
		len(r.Header.Get("X-Forwarded-Prefix")) > maxBaseURL {
		return false, Errorf(http.StatusRequestHeaderFieldsTooLarge, "The headers Host, X-Forwarded-Proto, "+
			"X-Forwarded-Host and X-Forwarded-Prefix together exceed %d bytes: use a shorter address for this server",
			maxBaseURL)
	}
	if !isFromBrowser(r) {
		// Clients that are not browsers may use any host name, because containers often use names that are not
		// configured.
		return false, nil
	}
	header.Set("X-Frame-Options", "DENY")
	header.Add("Vary", "Origin")
	if service != Console { // Records and schemas are untrusted content, which a browser must not execute or cache.
		header.Set("Content-Security-Policy", "default-src 'none'")
		header.Set("Cache-Control", "no-store")
	}
	if host := (&url.URL{Host: r.Host}).Hostname(); !g.allowsHost(host) {
		return false, Errorf(40303, "Browsers may not use the host name %q for this server, to prevent DNS "+
			"rebinding: if the name is yours, add it to moldau.http.allowed.hosts", host)
	}
	if g.isSameOrigin(service, r) {
		return false, nil
	}
	origin := r.Header.Get("Origin")
	if service == Console || origin == "" || !slices.Contains(g.origins, origin) && !slices.Contains(g.origins, "*") {
		return false, Errorf(40304, "A page from %s may not use this server: "+
			"if the page is yours, add its origin to moldau.http.allowed.origins", cmp.Or(origin, "another site"))
	}
	r.Header.Del("Cookie")
	header.Set("Access-Control-Allow-Origin", origin)
	if r.Method != http.MethodOptions {
		return false, nil
	}
	header.Set("Access-Control-Allow-Methods", "GET, POST, PUT, PATCH, DELETE")
	header.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	header.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true, nil
}

// isSameOrigin reports whether a request comes from a page of this server, or only follows a link to the console. It
// checks GET requests like POST requests, because a GET can poll a consumer or search gigabytes of records.
func (g Guard) isSameOrigin(service Name, r *http.Request) bool {
	dest := r.Header.Get("Sec-Fetch-Dest") // Sec-Fetch-Dest is empty over plain HTTP, where browsers do not send it.
	if service == Console && r.Method == http.MethodGet &&
		(dest == "document" || dest == "" && r.Header.Get("Origin") == "") {
		return true
	}
	if page, err := url.Parse(r.Referer()); dest == "" && (err != nil || page.Host != "" && page.Host != r.Host) {
		return false
	}
	return g.forgery.Check(&http.Request{Method: http.MethodPost, Host: r.Host, URL: r.URL, Header: r.Header}) == nil
}

func (g Guard) allowsHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return slices.ContainsFunc(g.hosts, func(pattern string) bool {
		// Ignore the error, so that a malformed host name pattern matches nothing.
		matches, _ := path.Match(strings.ToLower(pattern), host)
		return matches
	})
}

// isFromBrowser reports whether a request shows any sign of a browser. It checks several headers because a page can
// suppress some of them. Firefox lets a page choose the User-Agent, and browsers send no Sec-Fetch-Site over plain
// HTTP. A page can change Accept-Language but cannot remove it. The fetch function of Node.js also sends
// Accept-Language, but unlike a browser it sends Sec-Fetch-Mode without Sec-Fetch-Site.
func isFromBrowser(r *http.Request) bool {
	has := func(name string) bool { return r.Header[name] != nil }
	return has("Origin") || has("Sec-Fetch-Site") || has("Referer") || strings.HasPrefix(r.UserAgent(), "Mozilla/") ||
		has("Accept-Language") && !has("Sec-Fetch-Mode")
}

// maxBaseURL limits the total size in bytes of the headers that BaseURL uses, because one response may repeat the base
// URL a hundred thousand times.
const maxBaseURL = 512

// BaseURL returns the URL of a request's service as the client sees it, without a trailing slash. It trusts
// X-Forwarded-Proto, X-Forwarded-Host and X-Forwarded-Prefix, so use it only for links and never for access decisions.
func BaseURL(r *http.Request) string {
	forwarded := func(name string) string {
		first, _, _ := strings.Cut(r.Header.Get("X-Forwarded-"+name), ",")
		return strings.TrimSpace(first)
	}
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	mount := ""
	if r.RequestURI != "" {
		// Add the service's path prefix only for requests from HTTP clients. An internal request from Host.Call would
		// get the prefix of the calling service, which is still in its context. Internal requests have no RequestURI.
		mount, _ = r.Context().Value(mountKey{}).(string)
	}
	return cmp.Or(forwarded("Proto"), scheme) + "://" + cmp.Or(forwarded("Host"), r.Host) +
		strings.TrimSuffix(forwarded("Prefix"), "/") + prefixOf(r) + mount
}
