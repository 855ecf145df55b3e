package planstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// ErrActive indicates that the group of an application has members.
var ErrActive = errors.New("the application has running instances")

// joinTimeoutMs is the default of session.timeout.ms, which brokers are most likely to allow. Nothing waits for it.
const joinTimeoutMs = 45_000

// ClearTopology makes the coordinator forget the topology of an application, and keeps the committed offsets. The group
// then accepts any topology. Apache Kafka 4.4 otherwise rejects a changed topology, even if the group is empty.
//
// The error wraps ErrActive if the group has members. ClearTopology does nothing if there is no streams group. It
// retries temporary errors until ctx ends, and it is idempotent.
//
// A coordinator replaces an empty streams group with a classic group when it receives a JoinGroup request. A request
// without a member ID is enough, although it is rejected with MEMBER_ID_REQUIRED (KIP-394). ClearTopology never sends
// the second request that would complete the join. This has three benefits:
//
//   - It does not wait for group.initial.rebalance.delay.ms.
//   - The classic group is always empty. If the caller crashes, no member remains that would block the application.
//   - The classic group has no protocol type, so each offset still expires offsets.retention.minutes after its commit.
func ClearTopology(ctx context.Context, cl *kgo.Client, application string) error {
	err := backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}.Retry(ctx, func() error {
		// Apache Kafka responds to JoinGroup before the conversion is replicated, so check the result.
		for {
			isStreams, err := isEmptyStreamsGroup(ctx, cl, application)
			if err != nil || !isStreams {
				return err
			}
			if err := convertToClassic(ctx, cl, application); err != nil {
				return err
			}
		}
	}, backoff.If(fetch.IsTransient))
	if err != nil {
		return fmt.Errorf("clear the topology of group %s: %w", application, err)
	}
	return nil
}

// isEmptyStreamsGroup reports whether a streams group exists. It returns ErrActive if a group of that name has members.
func isEmptyStreamsGroup(ctx context.Context, cl *kgo.Client, name string) (bool, error) {
	for _, groupType := range []string{client.StreamsGroup, client.ClassicGroup} {
		g := &client.Group{Group: name, Type: groupType}
		switch err := client.DescribeGroups(ctx, cl, g); {
		case err != nil:
			return false, err
		case len(g.Members) > 0:
			return false, ErrActive
		case g.State != "":
			return groupType == client.StreamsGroup, nil
		}
	}
	return false, nil
}

func convertToClassic(ctx context.Context, cl *kgo.Client, group string) error {
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.ProtocolType = group, "consumer"
	join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = joinTimeoutMs, joinTimeoutMs
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "clear-topology"}}
	joined, err := join.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	switch err := kerr.ErrorForCode(joined.ErrorCode); {
	case errors.Is(err, kerr.InconsistentGroupProtocol):
		return ErrActive // An instance has joined in the meantime.
	case err != nil && !errors.Is(err, kerr.MemberIDRequired):
		return err
	}
	// Release the member ID that the coordinator has reserved. The response does not matter: the reservation does not
	// count as a member, and an instance may already have replaced the classic group.
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.Group, leave.Members = group, []kmsg.LeaveGroupRequestMember{{MemberID: joined.MemberID}}
	_, err = leave.RequestWith(ctx, cl)
	return err
}
