// Package fetchtest helps to test code that fetches records.
package fetchtest

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// SetQuota limits the fetches of a client ID to a number of bytes per second. An empty ID sets the default for all IDs.
func SetQuota(ctx context.Context, cl *kgo.Client, clientID string, bytesPerSecond float64) error {
	entity := kadm.ClientQuotaEntityComponent{Type: "client-id"}
	if clientID != "" {
		entity.Name = &clientID
	}
	results, err := kadm.NewClient(cl).AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{entity},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: bytesPerSecond}},
	}})
	if err != nil {
		return err
	}
	return results[0].Err
}
