package jdbc

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/security/ssl"
)

// jdbcURL is a parsed URL of the form jdbc:scheme://host:port,host:port/database?name=value&name=value.
type jdbcURL struct {
	scheme   string
	hosts    []hostPort
	database string
	// parameters holds the parameters that have not been taken yet. The names are in lower case.
	parameters map[string]string
	// err joins the mistakes in the parameters that have been taken.
	err error
}

type hostPort struct {
	host string
	port uint16
}

func (h hostPort) String() string { return kafka.HostPort(h.host, h.port) }

func parseURL(text string) (*jdbcURL, error) {
	malformed := errors.New("the URL must have the form jdbc:postgresql://host:port/database?name=value")
	parts := regexp.MustCompile(`^jdbc:(\w+):([^?]*)\??(.*)$`).FindStringSubmatch(text)
	if parts == nil {
		return nil, malformed
	}
	u := &jdbcURL{scheme: parts[1], parameters: map[string]string{}}
	defaultPort, ok := map[string]string{"postgresql": "5432", "mysql": "3306", "mariadb": "3306"}[u.scheme]
	if !ok {
		return nil, fmt.Errorf("jdbc:%s is not supported, only jdbc:postgresql, jdbc:mysql and jdbc:mariadb. "+
			"Run this connector on a Java worker", u.scheme)
	}
	authority, path := "", parts[2]
	if rest, ok := strings.CutPrefix(path, "//"); ok {
		authority, path, _ = strings.Cut(rest, "/")
	} else if strings.Contains(path, ":") {
		return nil, malformed
	}
	var err error
	if u.database, err = url.PathUnescape(path); err != nil {
		return nil, malformed
	}
	address := regexp.MustCompile(`^(?:\[([0-9A-Fa-f:.]+)\]|([\w.-]*))(?::(\d+))?$`)
	for host := range strings.SplitSeq(authority, ",") {
		match := address.FindStringSubmatch(host)
		if match == nil {
			return nil, malformed
		}
		port, err := strconv.ParseUint(cmp.Or(match[3], defaultPort), 10, 16)
		if err != nil {
			return nil, malformed
		}
		u.hosts = append(u.hosts, hostPort{cmp.Or(match[1], match[2], "localhost"), uint16(port)})
	}
	for parameter := range strings.SplitSeq(parts[3], "&") {
		name, value, hasValue := strings.Cut(parameter, "=")
		if !hasValue {
			value = "true"
		}
		if value, err = url.QueryUnescape(value); err != nil {
			return nil, malformed
		}
		if name != "" {
			u.parameters[strings.ToLower(name)] = value
		}
	}
	return u, nil
}

// addProperties adds parameters from the connector's settings. The URL takes precedence in PostgreSQL's Java driver,
// and the properties do so in MySQL's.
func (u *jdbcURL) addProperties(properties map[string]string) {
	for name, value := range properties {
		name = strings.ToLower(name)
		if value != "" && (u.scheme == "mysql" || u.parameters[name] == "") {
			u.parameters[name] = value
		}
	}
}

// take removes a parameter and returns its value, or "" if it is missing. If allowed is not empty, the result is the
// element that equals the value without regard to case.
func (u *jdbcURL) take(name string, allowed ...string) string {
	value := u.parameters[strings.ToLower(name)]
	delete(u.parameters, strings.ToLower(name))
	if value == "" || allowed == nil {
		return value
	}
	if i := slices.IndexFunc(allowed, func(a string) bool { return strings.EqualFold(a, value) }); i >= 0 {
		return allowed[i]
	}
	u.err = errors.Join(u.err, fmt.Errorf("the parameter %s supports only these values: %s", name,
		strings.Join(allowed, ", ")))
	return ""
}

func (u *jdbcURL) takeBool(name string) string { return u.take(name, "true", "false") }

func (u *jdbcURL) takeConnectTimeout(unit time.Duration) time.Duration {
	n, err := strconv.ParseUint(cmp.Or(u.take("connectTimeout"), "0"), 10, 31)
	if err != nil {
		u.err = errors.Join(u.err, errors.New("the parameter connectTimeout must be a positive integer"))
	}
	return cmp.Or(time.Duration(n)*unit, defaultConnectTimeout)
}

// finish returns an error for the invalid parameters, and for all remaining ones except for those that cannot change
// any result. harmless has the names of these, separated by spaces.
func (u *jdbcURL) finish(harmless string) error {
	for name := range strings.FieldsSeq(harmless) {
		u.take(name)
	}
	if len(u.parameters) == 0 {
		return u.err
	}
	return errors.Join(
		u.err,
		fmt.Errorf("these parameters are not supported: %s. Remove them, or run the connector on a "+
			"Java worker", strings.Join(sorts.SortedKeys(u.parameters), ", ")),
	)
}

// tlsMode says whether a connection is encrypted, and what is checked. The values are PostgreSQL's.
type tlsMode string

const (
	tlsDisable    tlsMode = "disable"
	tlsPrefer     tlsMode = "prefer"
	tlsRequire    tlsMode = "require"
	tlsVerifyCA   tlsMode = "verify-ca"
	tlsVerifyFull tlsMode = "verify-full"
)

// config returns the TLS configuration for a host, or nil for tlsDisable. stores holds Kafka's ssl.* settings.
func (m tlsMode) config(host string, files connect.Files, stores map[string]string) (*tls.Config, error) {
	if m == tlsDisable {
		return nil, nil
	}
	loaded, err := ssl.LoadFrom(files, func(key string) string { return stores[key] })
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificates that the URL names: %w", err)
	}
	if m == tlsVerifyCA {
		return loaded.ClientVerifyingCA(host), nil
	}
	config := loaded.Client()
	config.ServerName, config.InsecureSkipVerify = host, m != tlsVerifyFull
	return config, nil
}
