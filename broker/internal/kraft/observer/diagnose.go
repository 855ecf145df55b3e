package observer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/ssl"
)

// failureCause classifies why a request to a controller did not find the active controller. If the controllers fail in
// different ways, the cause with the lowest value is reported.
type failureCause int

const (
	causeDenied failureCause = iota
	causeLogin
	causeTLS
	causeNoLeader
	causeOtherCluster
	causeBrokerListener
	causeProtocol
	causeUnreachable
)

// causeOf classifies the error of a request to a controller.
func causeOf(err error) failureCause {
	network, _ := errors.AsType[*net.OpError](err)
	timeout, _ := errors.AsType[net.Error](err)
	_, rejected := errors.AsType[*kerr.Error](err)
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		return causeDenied
	case errors.Is(err, sasl.ErrLogin):
		// Check for a SASL failure first, because it may wrap a network error from a token endpoint or a KDC.
		return causeLogin
	case timeout != nil && timeout.Timeout():
		return causeUnreachable
	case errors.Is(err, ssl.ErrHandshake), network != nil && network.Op == "remote error":
		return causeTLS // TLS 1.3 rejects a client's certificate only after the handshake, with an alert.
	case errors.Is(err, errNoLeader):
		return causeNoLeader
	case errors.Is(err, kerr.InconsistentClusterID), errors.Is(err, kerr.RebootstrapRequired):
		return causeOtherCluster
	case errors.Is(err, kerr.MismatchedEndpointType), errors.Is(err, kerr.UnknownTopicID):
		return causeBrokerListener
	case rejected, errors.Is(err, peer.ErrInvalidFrame),
		errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return causeProtocol
	}
	return causeUnreachable
}

// explain returns a message that describes the failure cause and how to fix it. key is the name of the config that
// lists the controllers.
func (c failureCause) explain(key string) string {
	switch c {
	case causeDenied:
		return "the controllers deny this node access: it needs the ACL CLUSTER_ACTION on the cluster, and ALTER on " +
			"the cluster to learn the cluster ID at its first start. To grant both without a restart, run " +
			"'moldau acls allow PRINCIPAL cluster-action,alter --cluster' as an administrator. " +
			"The controllers' log names the principal. A controller must be in super.users on every node instead"
	case causeLogin:
		return "SASL authentication with the controllers failed: check sasl.mechanism.controller.protocol and the " +
			"sasl.jaas.config of the controller listener"
	case causeTLS:
		return "the TLS handshake with the controllers failed: check listener.security.protocol.map, and the key " +
			"stores and trust stores of this node and the controllers"
	case causeNoLeader:
		return "the controllers have no leader: a majority of them must be up and reach each other"
	case causeOtherCluster:
		return "the controllers belong to another cluster than this node's log directories, " +
			"have lost their metadata, or have other node IDs: " +
			"correct " + key + " or log.dirs"
	case causeBrokerListener:
		return key + " names a broker listener: use the port of a listener in controller.listener.names"
	case causeProtocol:
		return "the controllers accept connections but reject or drop requests: check that " +
			"listener.security.protocol.map has the same protocol for the controller listener on all nodes, " +
			"and that the controllers are running if they are behind a proxy"
	}
	return "cannot reach any controller: start them, or correct " + key
}

// diagnose returns an error that explains why no active controller is known, followed by the latest error of each
// controller.
func (c *controllerAddresses) diagnose() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.outcomes) == 0 {
		return errors.New("no controller has responded yet")
	}
	reported := causeUnreachable
	var details []string
	descending := func(a, b kafka.NodeID) int { return cmp.Compare(b, a) }
	for _, id := range sorts.SortedKeysFunc(c.outcomes, descending) {
		err := c.outcomes[id]
		cause := causeOf(err)
		reported = min(reported, cause)
		address, _ := c.addressLocked(id)
		if i := int(firstBootstrap - id); i >= 0 && i < len(c.bootstrap) {
			address = c.bootstrap[i]
		}
		if network, ok := errors.AsType[*net.OpError](err); ok && cause == causeUnreachable {
			err = network.Err // Unwrap the network error, because the outer message only repeats the address.
		}
		details = append(details, fmt.Sprintf("%s: %v", cmp.Or(address, fmt.Sprintf("controller %d", id)), err))
	}
	return fmt.Errorf("%s (%s)", reported.explain(c.key), strings.Join(details, "; "))
}
