// Package quotatest sets client quotas in tests.
package quotatest

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Set sets one quota of an entity, or removes it if the value is 0. The entity is a type with a name, such as
// "user=alice", or only a type for its default. The brokers may apply the quota after Set has returned.
func Set(ctx context.Context, admin *kadm.Client, entity, key string, value float64) error {
	entityType, name, _ := strings.Cut(entity, "=")
	component := kadm.ClientQuotaEntityComponent{Type: entityType}
	if name != "" {
		component.Name = &name
	}
	results, err := admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{component},
		Ops:    []kadm.AlterClientQuotaOp{{Key: key, Value: value, Remove: value == 0}},
	}})
	if err != nil {
		return err
	}
	return results[0].Err
}

// LimitFetches limits the fetches of a client ID to a number of bytes per second. An empty ID sets the default for all
// IDs.
func LimitFetches(ctx context.Context, cl *kgo.Client, clientID string, bytesPerSecond float64) error {
	return Set(ctx, kadm.NewClient(cl), "client-id="+clientID, "consumer_byte_rate", bytesPerSecond)
}
