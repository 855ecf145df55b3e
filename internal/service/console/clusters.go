package console

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/internal/service"
)

// Label names a cluster in the header of the console.
type Label struct {
	// Name must need no escaping in a URL path.
	Name  string `json:"name"`
	Color string `json:"color"`
}

// Labels holds the label of a console's own cluster, and those of all clusters that the user can switch to. It is empty
// for a cluster without a name, whose ID the console shows instead.
type Labels struct {
	Own Label   `json:"own"`
	All []Label `json:"all"`
}

// Cluster is one of several clusters that share a port.
type Cluster struct {
	Name string
	// Host serves only this cluster, so its sessions, clients and limits are separate from those of other clusters.
	Host *service.Host
	// Check returns an error unless the cluster responds and has the expected ID. Calls do not overlap.
	Check func(context.Context) error
}

const (
	checkTimeout = 5 * time.Second
	// checkInterval is how long a successful check stays valid, and recheckDelay is how long a failed one does.
	checkInterval, recheckDelay = 10 * time.Second, 2 * time.Second
)

// ServeClusters returns a handler that serves each cluster below /clusters/NAME/, and redirects / to the first one.
func ServeClusters(clusters []Cluster) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", redirect("clusters/"+clusters[0].Name+"/"))
	for _, c := range clusters {
		prefix := "/clusters/" + c.Name
		mux.Handle(prefix, redirect(c.Name+"/"))
		mux.Handle(prefix+"/", service.BelowPrefix(prefix, &checkedCluster{Cluster: c}))
	}
	return mux
}

// redirect keeps the target relative, unlike http.Redirect, so that it works below the path of a reverse proxy.
func redirect(target string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", target)
		w.WriteHeader(http.StatusFound)
	}
}

// checkedCluster passes requests to a cluster only while its check succeeds. A user's password is therefore not sent to
// another cluster that has taken over the address. Requests to an unreachable cluster also fail quickly, and do not
// occupy the few connections that a browser opens to one port.
type checkedCluster struct {
	Cluster

	mu         sync.Mutex // mu guards the fields below. It is not held during a check.
	err        error
	validUntil time.Time
	// checking is closed when the running check ends. It is nil if no check is running.
	checking chan struct{}
}

func (c *checkedCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	isPage := r.Method == http.MethodGet && r.URL.Path == "/"
	isAsset := r.Method == http.MethodGet && strings.Count(r.URL.Path, "/") == 1 && strings.Contains(r.URL.Path, ".")
	isLogout := r.Method == http.MethodDelete && r.URL.Path == "/session"
	switch {
	case isLogout || !isAsset && c.check() == nil:
	case isPage || isAsset:
		// The page must load in any case, because it has the links to the other clusters. Without credentials, the
		// request does not reach the cluster.
		r = r.Clone(r.Context())
		r.Header.Del("Cookie")
		r.Header.Del("Authorization")
	default:
		// The user may not have logged in, so only the log names addresses and IDs.
		service.WriteError(w, service.Errorf(50301, "The cluster %s does not respond, or its address belongs to "+
			"another cluster now: see the log of the console", c.Name))
		return
	}
	c.Host.Serve(service.Console, w, r)
}

// check returns the result of a recent check. It blocks for up to checkTimeout if there is none. After a failure, only
// the request that starts the next check waits for it.
func (c *checkedCluster) check() error {
	c.mu.Lock()
	previous, running := c.err, c.checking
	if time.Now().Before(c.validUntil) || running != nil && previous != nil {
		c.mu.Unlock()
		return previous
	}
	if running != nil {
		c.mu.Unlock()
		<-running
		return c.check()
	}
	done := make(chan struct{})
	defer close(done)
	c.checking = done
	c.mu.Unlock()

	ctx, cancel := context.WithTimeout(c.Host.Context(), checkTimeout)
	defer cancel()
	err, validity := c.Check(ctx), checkInterval
	if err != nil {
		validity = recheckDelay
	}
	if err != nil && (previous == nil || previous.Error() != err.Error()) {
		c.Host.Logger.Warn("Cannot serve a cluster", "error", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err, c.validUntil, c.checking = err, time.Now().Add(validity), nil
	return err
}
