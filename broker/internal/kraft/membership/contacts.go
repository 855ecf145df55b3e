package membership

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// contactExpiry is how long a contact keeps a controller from creating a cluster. A running node renews its contact
	// much more often.
	contactExpiry = 10 * time.Second
	maxContacts   = 100
)

// contact is a node of an existing cluster that has sent a request to a controller without a metadata log.
type contact struct {
	id        kafka.NodeID
	clusterID string
	// address is the node's controller listener. It is empty for a broker.
	address string
	at      time.Time
}

// contacts holds the latest contact with each node. The zero value is empty, and it is safe for concurrent use.
type contacts struct {
	mu  sync.Mutex
	all []contact // Oldest first.
}

func (c *contacts) add(latest contact) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = slices.DeleteFunc(c.all, func(old contact) bool { return old.id == latest.id })
	c.all = append(c.all[max(0, len(c.all)-maxContacts+1):], latest)
}

// recent returns the contacts that have not expired, in the order of their node IDs.
func (c *contacts) recent(now time.Time) []contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	recent := slices.DeleteFunc(slices.Clone(c.all), func(old contact) bool { return now.Sub(old.at) > contactExpiry })
	sorts.SortFunc(recent, func(a, b contact) int { return int(a.id) - int(b.id) })
	return recent
}

// candidateHandler handles the requests on the controller listener during a Formation. It responds to ApiVersions and
// to probes. It closes the connection after any other request, and records the sender as a contact if only a member of
// a cluster would send that request.
type candidateHandler struct {
	formation   *Formation
	apiVersions network.Handler
}

// Handle implements network.Handler.
func (h candidateHandler) Handle(ctx context.Context, r *network.Request) {
	switch r.Header.Key {
	case protocol.APIVersionsKey:
		h.apiVersions.Handle(ctx, r)
		return
	case protocol.RaftMessagesKey, kmsg.Fetch.Int16(), kmsg.DescribeCluster.Int16():
		req, err := protocol.Decode(r.Header, r.Body)
		if err != nil {
			break
		}
		if describe, ok := req.(*kmsg.DescribeClusterRequest); ok && probe.IsRequested(describe) {
			resp := describe.ResponseKind().(*kmsg.DescribeClusterResponse)
			resp.EndpointType = kafka.EndpointController
			h.formation.state(time.Now()).AddTo(resp)
			r.Respond(network.Response{Message: resp})
			return
		}
		h.recordSender(req)
	}
	r.Drop()
	r.RespondNothing()
}

func (h candidateHandler) recordSender(req kmsg.Request) {
	f := h.formation
	var c contact
	switch req := req.(type) {
	case *protocol.RaftMessagesRequest:
		if kafka.NodeID(req.To) == f.Static.Broker.NodeID {
			address := kafka.HostPort(req.Host, req.Port)
			c = contact{id: kafka.NodeID(req.From), clusterID: req.ClusterID, address: address}
		}
	case *kmsg.FetchRequest:
		// A Fetch request for offset 0 does not prove that a cluster already exists. It may come from a new broker that
		// is starting at the same time as the first controller.
		if req.ClusterID != nil && len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1 &&
			req.Topics[0].Partitions[0].FetchOffset > 0 {
			c = contact{id: kafka.NodeID(max(req.ReplicaID, req.ReplicaState.ID)), clusterID: *req.ClusterID}
		}
	}
	switch {
	case c.clusterID == "", f.ClusterID != "" && c.clusterID != f.ClusterID:
		return
	}
	// Copy the cluster ID, because the string may point into the request's buffer.
	c.clusterID = strings.Clone(c.clusterID)
	c.at = time.Now()
	f.contacts.add(c)
}
