package cluster

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
)

// Services is the broker's gateway to its HTTP services.
type Services interface {
	// Directory returns the services as the client reaches them. host is the broker's host for that client.
	Directory(rc *request.Context, host string) servicetag.Directory
	// IssueLoginToken returns a token for the client's principal.
	IssueLoginToken(*request.Context, servicetag.TokenRequest) (servicetag.Token, error)
}

// addServices responds to the queries of package servicetag.
//
// Differs from Kafka: a broker reports the URLs of its HTTP services in tagged field 20150 of DescribeCluster, and
// issues a login token for them in tagged field 20151, if the request has these fields. Neither needs a permission.
func (h *Handlers) addServices(
	rc *request.Context, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse,
) error {
	if h.Services == nil {
		return nil
	}
	if self := h.Image().Broker(rc.Node.ID); self != nil && servicetag.WantsDirectory(req) {
		endpoint, _ := rc.Endpoint(self) // The client has connected through this listener.
		h.Services.Directory(rc, endpoint.Host).AddTo(resp)
	}
	if query, ok := servicetag.TokenRequestOf(req); ok {
		token, err := h.Services.IssueLoginToken(rc, query)
		if err != nil {
			return err
		}
		token.AddTo(resp)
	}
	return nil
}
