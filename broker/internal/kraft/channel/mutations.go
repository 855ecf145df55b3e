package channel

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/quota"
)

// refusableSince has the first versions whose clients know THROTTLING_QUOTA_EXCEEDED (KIP-599).
// Older ones have their way, and wait afterwards.
var refusableSince = map[kmsg.Key]int16{kmsg.CreateTopics: 6, kmsg.DeleteTopics: 5, kmsg.CreatePartitions: 3}

// metered holds an operation to the caller's controller_mutation_rate.
func (l *Local) metered(op quorum.Operation, caller Caller, req kmsg.Request) quorum.Operation {
	since, mutates := refusableSince[kmsg.Key(req.Key())]
	if !mutates || !l.Quotas.Has(quota.Mutation) {
		return op
	}
	client := quota.ClientOf(caller.Principal, caller.ClientID)
	return func(c *controller.Core, now time.Time) controller.Result {
		var wait time.Duration
		admit := func(partitions int) bool {
			if req.GetVersion() < since {
				wait = l.Quotas.Mutate(client, partitions)
				return true
			}
			if wait == 0 {
				wait = l.Quotas.TryMutate(client, partitions)
			}
			return wait == 0
		}
		result := c.Metered(admit, func() controller.Result { return op(c, now) })
		if resp, ok := result.Response.(kmsg.SetThrottleResponse); ok {
			resp.SetThrottle(int32(wait.Milliseconds()))
		}
		return result
	}
}
