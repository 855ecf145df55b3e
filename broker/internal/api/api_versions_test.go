package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
)

// A client must specify both the expected cluster ID and node ID, or neither (KIP-1242).
func TestApiVersionsRejectsWrongClusterOrNodeID(t *testing.T) {
	v := &apiVersions{clusterID: "c", nodeID: 1, image: metadata.EmptyImage}
	for name, test := range map[string]struct {
		cluster *string
		node    int32
		want    error
	}{
		"neither":                   {nil, -1, nil},
		"matching cluster and node": {kmsg.StringPtr("c"), 1, nil},
		"another node":              {kmsg.StringPtr("c"), 2, kerr.RebootstrapRequired},
		"another cluster":           {kmsg.StringPtr("d"), 1, kerr.RebootstrapRequired},
		"a cluster and no node":     {kmsg.StringPtr("d"), -1, kerr.InvalidRequest},
		"a node and no cluster":     {nil, 1, kerr.InvalidRequest},
	} {
		req := kmsg.NewPtrApiVersionsRequest()
		req.Version = 5
		req.ClientSoftwareName = "a"
		req.ClientSoftwareVersion = "1"
		req.ClusterID = test.cluster
		req.NodeID = test.node
		resp := request.Serve(t.Context(), &request.Context{}, v.ApiVersions, req)
		got := kerr.ErrorForCode(resp.ErrorCode)
		if got != test.want { //nolint:errorlint // Each error code maps to a single error value.
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
		if resp := request.Serve(t.Context(), &request.Context{OnControllerListener: true}, v.ApiVersions,
			req); resp.ErrorCode != 0 {
			t.Errorf("%s: got %v on the controller listener, want no error as in Kafka",
				name, kerr.ErrorForCode(resp.ErrorCode))
		}
	}
}
