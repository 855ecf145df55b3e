// Package nodetag defines how a client reads the facts about a node that Kafka's APIs do not offer: its software
// version, the storage of its data directories, the exposure of its listeners, and its certificates.
//
// The client sends a Query as JSON in a tagged field of DescribeCluster, and the broker returns a Report in the same
// field. This requires the DESCRIBE_CONFIGS permission on the cluster. Clients usually cannot reach a node that is only
// a controller, so the broker forwards a query for such a node to its controller listener, which requires the
// CLUSTER_ACTION permission. Apache Kafka ignores the field.
package nodetag

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

var (
	// NodeReport asks a broker for its own report, or for that of a voter.
	NodeReport = rpc.Method[Query, *Report]{Name: "node-report"}
	// ControllerReport is the call with which a broker asks a controller for its own report.
	ControllerReport = rpc.Method[Query, *Report]{Name: "controller-report"}
)

// ErrUnsupported indicates that a node has ignored the query.
var ErrUnsupported = kafka.Errorf(kerr.UnsupportedVersion, "The node does not run Moldau 0.2 or later.")

// Query selects the node to report on. It is either the broker that receives the query, or a voter.
type Query struct {
	Node int32 `json:"node"`
}

// Report describes a node.
type Report struct {
	// Version is the node's release of Moldau, such as "0.2.0".
	Version      string        `json:"version"`
	Dirs         []Dir         `json:"dirs"`
	Listeners    []Listener    `json:"listeners"`
	Certificates []Certificate `json:"certificates"`
	Access       Access        `json:"access"`
	// ShareSkips counts the records that share groups have skipped on a broker since it started.
	ShareSkips []Skip `json:"shareSkips,omitempty"`
	// ListenerErrors has one message for each listener that the broker is configured to have, but cannot open.
	ListenerErrors []string `json:"listenerErrors,omitempty"`
	// HeldBack names the kinds of background work that have had little more than their minimum share for minutes.
	HeldBack []string `json:"heldBack,omitempty"`
	// IgnoresDisklessDefault is true if the broker has log.diskless.enable=true, but no store for diskless topics.
	IgnoresDisklessDefault bool `json:"ignoresDisklessDefault,omitempty"`
}

// Skip counts the records that were skipped for one reason.
type Skip struct {
	Reason string `json:"reason"`
	Count  int64  `json:"count"`
	// LastMs is the time of the last skip in Unix milliseconds, or 0.
	LastMs int64 `json:"lastMs"`
}

// Dir describes a log directory or the metadata log directory.
type Dir struct {
	// Path is absolute.
	Path string `json:"path"`
	// Volatile is empty if the node knows no reason why the directory would lose its files.
	Volatile Volatility `json:"volatile,omitempty"`
	// TotalBytes and UsableBytes are the size and the free space of the file system. Both are 0 if they are unknown.
	TotalBytes  int64 `json:"totalBytes"`
	UsableBytes int64 `json:"usableBytes"`
}

// Volatility is the reason why a directory does not keep its files.
type Volatility string

const (
	// TempDir is a directory that the operating system cleans, such as /tmp.
	TempDir Volatility = "temp-dir"
	// Memory is a file system in memory, such as tmpfs.
	Memory Volatility = "memory"
	// ContainerLayer is the overlay file system of a container.
	ContainerLayer Volatility = "container-layer"
	// EmptyDir is a Kubernetes volume of type emptyDir.
	EmptyDir Volatility = "empty-dir"
)

// TempRoot returns the temporary directory of Linux or macOS that contains the absolute path dir, or "" if none does.
func TempRoot(dir string) string {
	for _, root := range []string{
		"/tmp", "/var/tmp", "/dev/shm", "/var/folders", "/private/tmp", "/private/var/tmp", "/private/var/folders",
	} {
		if strings.HasPrefix(path.Clean(dir)+"/", root+"/") {
			return root
		}
	}
	return ""
}

// Listener describes an open port.
type Listener struct {
	// Name is the name of a Kafka listener, or the configuration key of an HTTP listener.
	Name    string `json:"name"`
	Address string `json:"address"`
	// HTTP is true for a port of the console, the schema registry or the REST proxy. A port that serves only health
	// checks and metrics is not listed.
	HTTP bool `json:"http,omitempty"`
	// Remote is true if the port serves clients on other machines.
	Remote bool `json:"remote"`
	// Authenticated is true if clients must log in or present a certificate.
	Authenticated bool `json:"authenticated"`
	Encrypted     bool `json:"encrypted"`
}

// Certificate describes a certificate that a node uses.
type Certificate struct {
	Listener string `json:"listener"`
	// Store is "keystore" or "truststore".
	Store     string    `json:"store"`
	Subject   string    `json:"subject"`
	NotBefore time.Time `json:"notBefore"`
	NotAfter  time.Time `json:"notAfter"`
}

// Access summarizes how a node authorizes requests.
type Access struct {
	// Authorizer is true if the node enforces ACLs.
	Authorizer bool `json:"authorizer"`
	// AllowIfNoACL is the value of allow.everyone.if.no.acl.found.
	AllowIfNoACL bool `json:"allowIfNoAcl"`
	// AnonymousSuperUser is true if super.users includes User:ANONYMOUS.
	AnonymousSuperUser bool `json:"anonymousSuperUser"`
}

// Read calls NodeReport or ControllerReport for a node. It returns ErrUnsupported if the receiver has ignored the
// query, a *kafka.Error if it has rejected the query, and otherwise the error of send.
func Read(ctx context.Context, send rpc.Sender, method rpc.Method[Query, *Report], node int32) (*Report, error) {
	report, err := rpc.Call(ctx, send, method, Query{Node: node})
	isIgnored := errors.Is(err, rpc.ErrUnsupported) || errors.Is(err, kerr.UnsupportedVersion)
	isEmpty := err == nil && report == nil
	if isIgnored || isEmpty {
		return nil, ErrUnsupported
	}
	return report, err
}
