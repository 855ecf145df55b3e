package console

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/service"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
)

// streamsClient returns a client for streams applications that acts as the user.
func streamsClient(id *service.Identity) *streamsadmin.Client {
	return &streamsadmin.Client{
		Kafka: id.Client(), Cluster: adminClient(id),
		MayRead: func(ctx context.Context, name string) bool {
			return id.IsAllowed(ctx, topic, name, kmsg.ACLOperationRead)
		},
	}
}

func listApplications(ctx context.Context, c *call) (any, error) {
	return listResult(streamsClient(c.id).List(ctx, nil, false))
}

func describeApplication(ctx context.Context, c *call) (any, error) {
	return objectResult(streamsClient(c.id).Describe(ctx, c.args[0]))
}
