package cmdline

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// find returns the base URL of the service for the Kafka cluster that the command connects to.
//   - It trusts a URL from the command line, or from the properties file that also sets the bootstrap servers.
//   - It rejects a URL from any other source if that service reports a different Kafka cluster ID.
//   - If no URL is configured, it calls discover.
func (r *Service) find(ctx context.Context, s *settings) (string, error) {
	named, origin := r.namedURL()
	base := baseURL(named)
	_, brokers := r.conn.brokerList()
	together := origin == fromFile && brokers == fromFile
	if named != "" && (origin == fromCommandLine || together || brokers == fromDefault) {
		return base, nil
	}
	admin, err := r.conn.Admin(ctx)
	if err != nil {
		return "", err
	}
	defer admin.Close()
	cluster, err := admin.BrokerMetadata(ctx)
	if err != nil {
		return "", r.conn.Explain(err)
	}
	if named == "" {
		return r.discover(ctx, s, admin, cluster)
	}
	// Fail only if the service reports a different cluster ID. Ignore other errors: some services report no
	// ID, and a connection error is reported more clearly by the next request.
	if err := r.verify(ctx, s, base, cluster.Cluster); errors.Is(err, errOtherCluster) {
		namedBy := "$" + r.variable
		if origin == fromFile {
			namedBy, _ = r.conn.configFile()
		}
		err = fmt.Errorf("the %s that %s names does not serve %s: %w", r.title, namedBy, r.conn.address(), err)
		return "", WithHint(err, "name the %s with --%s to skip this check", r.title, r.flagName)
	}
	return base, nil
}

// discover returns the URL of the first service that reports the ID of the connected Kafka cluster. It first
// tries the service's default port on each bootstrap server. It then tries the addresses in a broker's configuration.
func (r *Service) discover(ctx context.Context, s *settings, admin *kadm.Client, c kadm.Metadata) (string, error) {
	var failures []error
	tried := map[string]bool{}
	belongs := func(base string) bool {
		if tried[base] {
			return false
		}
		tried[base] = true
		err := r.verify(ctx, s, base, c.Cluster)
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", base, err))
		}
		return err == nil
	}
	for _, seed := range s.seeds {
		if base := baseURL(net.JoinHostPort(hostOf(seed), r.port)); belongs(base) {
			return base, nil
		}
	}
	if len(c.Brokers) > 0 {
		for _, base := range r.configuredURLs(ctx, admin, c.Brokers[0]) {
			if belongs(base) {
				return base, nil
			}
		}
	}
	err := fmt.Errorf("found no %s of the cluster at %s:\n%w", r.title, r.conn.address(), errors.Join(failures...))
	if _, ok := Hint(err); ok {
		// If the error already has a hint, keep it. It tells the user that a service was found but requires
		// credentials.
		return "", err
	}
	return "", WithHint(err, "name the %s with --%s, or with %surl in the properties file",
		r.title, r.flagName, r.prefix)
}

// configuredURLs returns the URLs at which a Moldau broker is configured to serve the service. It returns nil for
// other brokers, and if the user may not read the configuration.
func (r *Service) configuredURLs(ctx context.Context, admin *kadm.Client, b kadm.BrokerDetail) (urls []string) {
	resources, _ := admin.DescribeBrokerConfigs(ctx, b.NodeID)
	values := map[string]string{}
	for _, resource := range resources {
		for _, c := range resource.Configs {
			values[c.Key] = c.MaybeValue()
		}
	}
	scheme := "http://"
	if secure, _ := strconv.ParseBool(values["moldau.http.ssl.enable"]); secure {
		scheme = "https://"
	}
	for _, l := range []struct{ key, path string }{
		{"moldau." + r.name + ".listener", ""}, {"moldau.http.listener", "/" + r.name},
	} {
		if _, port, err := net.SplitHostPort(values[l.key]); err == nil {
			urls = append(urls, scheme+net.JoinHostPort(b.Host, port)+l.path)
		}
	}
	return urls
}

var errOtherCluster = errors.New("it belongs to another cluster")

// verify checks that the service at the URL base belongs to the Kafka cluster with the given ID. The error
// wraps errOtherCluster if the service reports a different cluster ID.
func (r *Service) verify(ctx context.Context, s *settings, base, clusterID string) error {
	ctx, cancel := context.WithTimeout(ctx, s.dialTimeout)
	defer cancel()
	id, err := r.clusterID(ctx, r.transport(s, base))
	switch {
	case err != nil:
		return err
	case id == "":
		return errors.New("it does not report which cluster it belongs to")
	case id != clusterID:
		return fmt.Errorf("%w (ID %s, not %s)", errOtherCluster, id, clusterID)
	}
	return nil
}

// baseURL adds http:// to an address that has no scheme, and removes a trailing slash.
func baseURL(address string) string {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	return strings.TrimSuffix(address, "/")
}
