package peer

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// DoOnce sends one request to an address over a new connection, and closes the connection. It is for callers that do
// not know the ID of the node at the address. It ignores o.Address, and sets the version of req to the newest one.
func DoOnce(ctx context.Context, o Options, address string, req kmsg.Request) (kmsg.Response, error) {
	const unknownNode kafka.NodeID = -2
	o.Address = func(kafka.NodeID) (string, bool) { return address, true }
	client := New(o)
	defer client.Close()
	req.SetVersion(req.MaxVersion())
	return client.Do(ctx, unknownNode, req)
}
