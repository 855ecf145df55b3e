package cluster

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

var endpointNames = map[int8]string{kafka.EndpointBroker: "BROKER", kafka.EndpointController: "CONTROLLER"}

// DescribeCluster returns the brokers, or the controllers if the request arrived on a controller listener. Each node is
// listed with its endpoint for the client's listener. If the request carries a private call, that call runs instead.
func (h *Handlers) DescribeCluster(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeClusterRequest,
) (*kmsg.DescribeClusterResponse, error) {
	if resp, err := h.dispatchCall(ctx, rc, req); resp != nil || err != nil {
		return resp, err
	}
	expected := kafka.EndpointBroker
	if rc.OnControllerListener {
		expected = kafka.EndpointController
	}
	if err := checkEndpoint(rc, req, expected); err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.EndpointType = expected
	resp.ClusterID = h.ClusterID
	resp.ControllerID = -1
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = rc.AuthorizedOperations(request.Cluster)
	}
	image := h.Image()
	if rc.OnControllerListener {
		// The controllers do not register at an old metadata.version, and a client would retry an empty list forever.
		if v := image.MetadataVersion(); v != 0 && !v.ControllerRegistrationSupported() && !probe.IsRequested(req) {
			return nil, kafka.Errorf(kerr.UnsupportedVersion,
				"Direct-to-controller communication is not supported with the current MetadataVersion.")
		}
		h.addControllers(resp, image, rc.Listener)
		if h.ControllerState != nil && probe.IsRequested(req) {
			h.ControllerState().AddTo(resp)
		}
		return resp, nil
	}
	h.addHistory(rc, req, resp)
	var live []int32
	for b := range image.Brokers() {
		endpoint, ok := rc.Endpoint(b)
		isHidden := b.Fenced && !req.IncludeFencedBrokers
		if !ok || isHidden {
			continue
		}
		rb := kmsg.NewDescribeClusterResponseBroker()
		rb.NodeID = int32(b.ID)
		rb.Host = endpoint.Host
		rb.Port = int32(endpoint.Port)
		rb.Rack = b.Rack
		rb.IsFenced = b.Fenced
		resp.Brokers = append(resp.Brokers, rb)
		if !b.Fenced {
			live = append(live, rb.NodeID)
		}
	}
	if len(live) > 0 {
		// Report a random broker as the controller, because every broker forwards requests to the active controller.
		resp.ControllerID = live[rand.IntN(len(live))]
	}
	if err := h.addServices(rc, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// checkEndpoint rejects a request whose endpoint type does not match the listener. On a controller listener, it also
// requires the ALTER permission on the cluster.
func checkEndpoint(rc *request.Context, req *kmsg.DescribeClusterRequest, expected int8) error {
	wanted := req.EndpointType
	if req.Version == 0 {
		wanted = kafka.EndpointBroker
	}
	unsupported := kerr.UnsupportedEndpointType
	mismatched := kerr.MismatchedEndpointType
	if req.Version == 0 {
		unsupported = kerr.InvalidRequest
		mismatched = kerr.InvalidRequest
	}
	if rc.OnControllerListener {
		if err := rc.Authorize(kmsg.ACLOperationAlter, request.Cluster); err != nil {
			return err
		}
	}
	switch {
	case endpointNames[wanted] == "":
		return kafka.Errorf(unsupported, "Unsupported endpoint type %d", wanted)
	case wanted != expected:
		return kafka.Errorf(mismatched,
			"The request was sent to an endpoint of type %s, but we wanted an endpoint of type %s",
			endpointNames[expected], endpointNames[wanted])
	}
	return nil
}

func (h *Handlers) addControllers(resp *kmsg.DescribeClusterResponse, image *metadata.Image, listener string) {
	active := h.ActiveController()
	for c := range image.Controllers() {
		for _, endpoint := range c.Endpoints {
			if endpoint.Name != listener {
				continue
			}
			rb := kmsg.NewDescribeClusterResponseBroker()
			rb.NodeID = int32(c.ID)
			rb.Host = endpoint.Host
			rb.Port = int32(endpoint.Port)
			resp.Brokers = append(resp.Brokers, rb)
			if c.ID == active {
				resp.ControllerID = int32(active)
			}
		}
	}
}
