package channel

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/quota"
)

// strictQuotaSince maps each API to the first version whose clients understand THROTTLING_QUOTA_EXCEEDED (KIP-599).
// Requests of older versions are always executed, and the client is throttled afterwards.
var strictQuotaSince = map[kmsg.Key]int16{kmsg.CreateTopics: 6, kmsg.DeleteTopics: 5, kmsg.CreatePartitions: 3}

// withMutationQuota wraps an operation so that it enforces the caller's controller_mutation_rate quota.
func (l *Local) withMutationQuota(op quorum.Operation, caller Caller, req kmsg.Request) quorum.Operation {
	since, mutates := strictQuotaSince[kmsg.Key(req.Key())]
	if !mutates || !l.Quotas.Has(quota.Mutation) {
		return op
	}
	client := quota.ClientOf(cmp.Or(caller.User.Principal, caller.Principal), caller.ClientID)
	return func(c *controller.Core, now time.Time) controller.Result {
		var wait time.Duration
		admit := func(partitions int) bool {
			if req.GetVersion() < since {
				wait = l.Quotas.RecordMutation(client, partitions)
				return true
			}
			if wait == 0 {
				wait = l.Quotas.TryRecordMutation(client, partitions)
			}
			return wait == 0
		}
		result := c.WithMutationQuota(admit, func() controller.Result { return op(c, now) })
		if resp, ok := result.Response.(kmsg.SetThrottleResponse); ok {
			resp.SetThrottle(int32(wait.Milliseconds()))
		}
		return result
	}
}
