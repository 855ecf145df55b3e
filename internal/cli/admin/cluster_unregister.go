package admin

import (
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newClusterUnregister() *cobra.Command {
	var controller bool
	cmd := &cobra.Command{
		Use:   "unregister NODE",
		Short: "Unregister a node that is permanently gone",
		Long: `Unregister a broker that is stopped and has no replicas, or a controller that is not a
voter. Until then, a broker counts as fenced and may be assigned new partitions. A
registered node also blocks upgrades to features that it does not support.

'moldau cluster decommission' also moves the node's replicas and removes its vote.`,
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
		err = s.admin.UnregisterNode(ctx, admin.UnregisterNodeRequest{NodeID: id, Controller: controller})
		if err != nil {
			return err
		}
		role := "broker"
		if controller {
			role = "controller"
		}
		return s.out.Write(map[string]int32{"nodeId": id}, func() error {
			return s.env.Printf("Unregistered %s %d", role, id)
		})
	})
	return cmd
}
