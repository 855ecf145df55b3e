package console

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	streamsadmin "moldau.dev/moldau/internal/streams/admin"
)

// streams returns a client for streams applications that acts as the user.
func (c *call) streams() *streamsadmin.Client {
	return &streamsadmin.Client{
		Kafka: c.id.Client(), Cluster: c.admin,
		MayRead: func(ctx context.Context, name string) bool {
			return c.id.IsAllowed(ctx, topic, name, kmsg.ACLOperationRead)
		},
	}
}

func listApplications(ctx context.Context, c *call) (any, error) {
	return listResult(c.streams().List(ctx, nil, false))
}

func describeApplication(ctx context.Context, c *call) (any, error) {
	return objectResult(c.streams().Describe(ctx, c.args[0]))
}
