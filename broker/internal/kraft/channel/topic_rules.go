package channel

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka/config"
)

// withTopicRules wraps an operation so that it enforces the topic rules for the caller. The requests that a node sends
// for itself are exempt.
func (l *Local) withTopicRules(op quorum.Operation, caller Caller, req kmsg.Request) quorum.Operation {
	changesTopics, isDryRun := true, false
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest:
		isDryRun = req.ValidateOnly
	case *kmsg.CreatePartitionsRequest:
		isDryRun = req.ValidateOnly
	case *kmsg.AlterConfigsRequest:
		isDryRun = req.ValidateOnly
	case *kmsg.IncrementalAlterConfigsRequest:
		isDryRun = req.ValidateOnly
	case *kmsg.AlterPartitionAssignmentsRequest:
	default:
		changesTopics = false
	}
	if !changesTopics || caller.isNode() {
		return op
	}
	requester := controller.Requester{
		Principal: cmp.Or(caller.User.Principal, caller.Principal), IsService: caller.HasClusterAction,
	}
	return func(c *controller.Core, now time.Time) controller.Result {
		result, violations := c.WithTopicRules(requester, func() controller.Result { return op(c, now) })
		if !isDryRun && l.OnViolation != nil {
			for _, v := range violations {
				l.OnViolation(caller, kmsg.Key(req.Key()), v)
			}
		}
		return result
	}
}

// isNode reports whether a node sends the request for itself. A request of another node arrives on a controller
// listener without an envelope. A client that sends such a request with CLUSTER_ACTION counts as a node too. It gains
// nothing by that, because the permission also lets it send an envelope with any principal.
func (c Caller) isNode() bool {
	isOtherNode := c.IsDirect && c.HasClusterAction
	return c.Principal == "" || isOtherNode
}

// author returns the caller as the author of a setting.
func (c Caller) author() config.Author {
	author := config.Author{Principal: c.Principal}
	if c.Addr.IsValid() {
		author.Host = c.Addr.Unmap().String()
	}
	return author
}
