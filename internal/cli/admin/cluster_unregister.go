package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newClusterUnregister() *cobra.Command {
	var controller bool
	cmd := &cobra.Command{
		Use:   "unregister NODE",
		Short: "Unregister a node that is permanently gone",
		Long:  "Unregister a broker that is stopped and has no replicas, or a controller that is not a\nvoter. Until then, a broker counts as fenced and may be assigned new partitions. A\nregistered node also blocks upgrades to features that it does not support.",
		Example: `  moldau cluster unregister 3
  moldau cluster unregister --controller 3`,
		Args: cmdline.Args(1, 1),
	}
	cmd.Flags().BoolVar(&controller, "controller", false, "unregister the controller with this ID, not the broker")
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		id, err := parseNodeID(args[0])
		if err != nil {
			return err
		}
		o, err := s.readOverview(ctx)
		if err != nil {
			return err
		}
		n := Node{NodeID: id}
		if i := slices.IndexFunc(o.Nodes, func(other Node) bool { return other.NodeID == n.NodeID }); i >= 0 {
			n = o.Nodes[i]
		}
		role, unregister := "broker", s.unregisterBroker
		if controller {
			role, unregister = "controller", s.unregisterController
		}
		if err := unregister(ctx, &n); err != nil {
			return fmt.Errorf("unregister %s %d: %w", role, id, err)
		}
		return s.out.Write(map[string]int32{"nodeId": id}, func() error { return s.env.Printf("Unregistered %s %d", role, id) })
	})
	return cmd
}

func (s *session) unregisterBroker(ctx context.Context, n *Node) error {
	switch {
	case n.Replicas > 0:
		return cmdline.WithHint(fmt.Errorf("it has %s", human.Count(n.Replicas, "replica")), "'moldau partitions move --from %d' moves them to other brokers", n.NodeID)
	case n.Broker && !n.Fenced:
		return cmdline.WithHint(fmt.Errorf("it serves at %s", n.Address()), "stop it first")
	}
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = n.NodeID
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (s *session) unregisterController(ctx context.Context, n *Node) error {
	if n.Controller {
		return cmdline.WithHint(errors.New("it is a voter"), "'moldau quorum remove %d' removes it from the voters", n.NodeID)
	}
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = n.NodeID
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}
