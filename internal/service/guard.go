package service

import (
	"cmp"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/kafka/config"
)

// Guard keeps foreign web pages from using the browser of a user who can reach the ports.
type Guard struct {
	hosts, origins []string
	forgery        *http.CrossOriginProtection
}

// NewGuard returns a guard that accepts the given host names in addition to the configured ones.
func NewGuard(c config.HTTP, names []string) Guard {
	return Guard{
		hosts:   slices.Concat([]string{"localhost", "*.localhost"}, names, c.AllowedHosts),
		origins: c.AllowedOrigins, forgery: http.NewCrossOriginProtection(),
	}
}

// Protect applies the console's rules to a handler that is not a service, such as the one for metrics. Clients that
// are not browsers, such as Prometheus and the kubelet, may use any host name.
func (g Guard) Protect(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := g.check(Console, w, r); err != nil {
			WriteError(w, err)
			return
		}
		handler.ServeHTTP(w, r)
	})
}

// check refuses what a foreign page has sent, and answers the preflights of allowed ones.
func (g Guard) check(service Name, w http.ResponseWriter, r *http.Request) (responded bool, err error) {
	header := w.Header()
	header.Set("X-Content-Type-Options", "nosniff")
	if len(r.Host)+len(r.Header.Get("X-Forwarded-Proto"))+len(r.Header.Get("X-Forwarded-Host"))+len(r.Header.Get("X-Forwarded-Prefix")) > maxBaseURL {
		return false, Errorf(http.StatusRequestHeaderFieldsTooLarge, "Host and X-Forwarded-Proto, -Host and -Prefix have more than %d bytes: call this server by a shorter address", maxBaseURL)
	}
	if !fromBrowser(r) {
		return false, nil // Containers call each other by names that nobody has configured.
	}
	header.Set("X-Frame-Options", "DENY")
	header.Add("Vary", "Origin")
	if service != Console { // Records and schemas are what others have written.
		header.Set("Content-Security-Policy", "default-src 'none'")
		header.Set("Cache-Control", "no-store")
	}
	if host := (&url.URL{Host: r.Host}).Hostname(); !g.knows(host) {
		return false, Errorf(40303, "Browsers may not call this server %q, since a foreign page can give it any name (DNS rebinding): if the name is yours, add it to moldau.http.allowed.hosts", host)
	}
	if g.isOwn(service, r) {
		return false, nil
	}
	origin := r.Header.Get("Origin")
	if service == Console || origin == "" || !slices.Contains(g.origins, origin) && !slices.Contains(g.origins, "*") {
		return false, Errorf(40304, "A page of %s may not use this server: if the page is yours, add its origin to moldau.http.allowed.origins", cmp.Or(origin, "another site"))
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

// isOwn tells that no foreign page is behind a request, or only a link to the console. A GET is not
// harmless here: it polls a consumer, or has gigabytes searched.
func (g Guard) isOwn(service Name, r *http.Request) bool {
	dest := r.Header.Get("Sec-Fetch-Dest") // Over plain HTTP there is none.
	if service == Console && r.Method == http.MethodGet && (dest == "document" || dest == "" && r.Header.Get("Origin") == "") {
		return true
	}
	if page, err := url.Parse(r.Referer()); dest == "" && (err != nil || page.Host != "" && page.Host != r.Host) {
		return false
	}
	return g.forgery.Check(&http.Request{Method: http.MethodPost, Host: r.Host, URL: r.URL, Header: r.Header}) == nil
}

func (g Guard) knows(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return slices.ContainsFunc(g.hosts, func(pattern string) bool {
		matches, _ := path.Match(strings.ToLower(pattern), host) // A wrong pattern matches nothing.
		return matches
	})
}

// fromBrowser tells by any sign, since a page can remove some: in Firefox it may choose the
// User-Agent, and over plain HTTP there is no Sec-Fetch-Site. It can change Accept-Language but not
// leave it out. Node's fetch has that too, but unlike a browser Sec-Fetch-Mode without -Site.
func fromBrowser(r *http.Request) bool {
	has := func(name string) bool { return r.Header[name] != nil }
	return has("Origin") || has("Sec-Fetch-Site") || has("Referer") || strings.HasPrefix(r.UserAgent(), "Mozilla/") ||
		has("Accept-Language") && !has("Sec-Fetch-Mode")
}

// maxBaseURL bounds in bytes what BaseURL is made of: an answer may have it a hundred thousand times.
const maxBaseURL = 512

// BaseURL returns the address of a request's service as its client sees it, without a slash at the
// end. It believes X-Forwarded-Proto, -Host and -Prefix: it is for links, not for decisions.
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
	if r.RequestURI != "" { // A request from Host.Call has none, and must not inherit its caller's mount point.
		mount, _ = r.Context().Value(mountKey{}).(string)
	}
	return cmp.Or(forwarded("Proto"), scheme) + "://" + cmp.Or(forwarded("Host"), r.Host) + strings.TrimSuffix(forwarded("Prefix"), "/") + mount
}
