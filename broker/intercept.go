package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// ClientRequest is a request that Config.Intercept receives. It is valid only until Intercept returns.
type ClientRequest struct {
	// Key identifies the API.
	Key kmsg.Key
	// Version is the version of the API. The node may not support it.
	Version int16
	// ClientID is the client's client.id.
	ClientID string
	// Listener is the name of the listener that the client is connected to.
	Listener string

	raw *network.Request
}

// Decode returns the body of the request, or an error if it is malformed. The caller must not modify the result or keep
// it after Intercept returns, because it refers to a buffer that the node reuses.
func (r *ClientRequest) Decode() (kmsg.Request, error) {
	return protocol.Decode(r.raw.Header, r.raw.Body)
}

// Interception is the result of Config.Intercept and determines what happens to the request. With the zero value, the
// node handles the request normally. If several fields are set, the one that is declared first takes precedence.
type Interception struct {
	// Response, if not nil, is sent instead of handling the request. It must have the request's API and version.
	Response kmsg.Response
	// Disconnect closes the connection instead of handling the request.
	Disconnect bool
	// DropResponse handles the request, and then closes the connection instead of responding. The client cannot know
	// whether the request took effect.
	DropResponse bool
}

// interceptor is the type of Config.Intercept.
type interceptor func(ctx context.Context, r *ClientRequest) Interception

// handle implements node.Config.Intercept.
func (intercept interceptor) handle(ctx context.Context, r *network.Request) (isComplete bool) {
	result := intercept(ctx, &ClientRequest{
		Key:      kmsg.Key(r.Header.Key),
		Version:  r.Header.Version,
		ClientID: r.Header.ClientID,
		Listener: r.Conn.Listener,
		raw:      r,
	})
	switch {
	case result.Response != nil:
		r.Respond(network.Response{Message: result.Response})
	case result.Disconnect:
		r.Drop()
		r.RespondNothing()
	case result.DropResponse:
		r.Drop()
	}
	return result.Response != nil || result.Disconnect
}
