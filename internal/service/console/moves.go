package console

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	ops "moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/service"
)

const (
	minMovesInterval = 2 * time.Second
	// movesTimeout limits the wait for the active controller. Without one, a broker holds a request for a minute.
	movesTimeout = 10 * time.Second
	// maxMoves is the number of moves that the console lists.
	maxMoves = 1000
)

// movesView is the JSON for the page of moves and decommissions.
type movesView struct {
	// Moves lists the first of Total moves in progress.
	Moves []moveRow `json:"moves"`
	Total int       `json:"total"`
	// Balancer and Decommissions are nil if the active controller does not have these features.
	Balancer      *ops.BalancerStatus `json:"balancer"`
	Decommissions []ops.Decommission  `json:"decommissions"`
}

type moveRow struct {
	admin.Reassignment
	// Reason is the balancer's reason for the move. It is empty if a user has started the move.
	Reason string `json:"reason"`
}

func readMoves(ctx context.Context, id *service.Identity, _ *movesView) (*movesView, error) {
	ctx, cancel := context.WithTimeout(ctx, movesTimeout)
	defer cancel()
	cl := adminClient(id)
	moves, err := cl.ListMoves(ctx)
	if err != nil {
		return nil, err
	}
	// Read the reasons after the moves, so that a move that the balancer has just started is not shown as a user's.
	balancer, err := cl.BalancerStatus(ctx)
	if err != nil && !errors.Is(err, rpc.ErrUnsupported) {
		return nil, err
	}
	decommissions, err := cl.Decommissions(ctx)
	if err != nil && !errors.Is(err, rpc.ErrUnsupported) {
		return nil, err
	}
	return newMovesView(moves, balancer, decommissions, withBrokers(id)), nil
}

// newMovesView adds the reasons to the moves, and applies rewrite to the commands in the hints. It modifies its
// arguments.
func newMovesView(
	moves []admin.Reassignment, balancer *ops.BalancerStatus, decommissions []ops.Decommission,
	rewrite func(command string) string,
) *movesView {
	reasons := map[kafka.TopicPartition]string{}
	if balancer != nil {
		for _, m := range balancer.Moves {
			reasons[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m.Reason
		}
		balancer.Moves = nil // The page does not need them twice.
		for i, s := range balancer.Stalls {
			balancer.Stalls[i].Hint = client.RewriteCommands(s.Hint, rewrite)
		}
	}
	for _, d := range decommissions {
		for i, s := range d.Stalls {
			d.Stalls[i].Hint = client.RewriteCommands(s.Hint, rewrite)
		}
	}
	v := &movesView{Moves: []moveRow{}, Total: len(moves), Balancer: balancer, Decommissions: decommissions}
	for _, m := range moves[:min(len(moves), maxMoves)] {
		row := moveRow{Reassignment: m}
		if m.LogDir == nil {
			row.Reason = reasons[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}]
		}
		v.Moves = append(v.Moves, row)
	}
	return v
}

func (c *console) serveMoves(r *http.Request, id *service.Identity) (any, error) {
	if err := id.Authorize(r.Context(), cluster, service.ClusterName, kmsg.ACLOperationDescribe); err != nil {
		return nil, err
	}
	return c.moves.get(r.Context(), id)
}
