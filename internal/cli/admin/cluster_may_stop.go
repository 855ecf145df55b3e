package admin

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newClusterMayStop() *cobra.Command {
	var wait time.Duration
	var req admin.MayStopRequest
	cmd := &cobra.Command{
		Use:   "may-stop NODE",
		Short: "Ask whether a node may stop, and exit with 1 if not",
		Long: `Ask the active controller whether a node may stop. It may if no other node is restarting,
every partition keeps min.insync.replicas without it, and the metadata quorum keeps its
majority. Partitions and quorums that are too small ever to meet this do not count.
The exit code is 0 if the node may stop, 1 if it may not, and 4 if the controller has not
decided, for example because it is unreachable or has denied the request.

The command does not stop the node. If the node may stop, the controller refuses all
other nodes until this node has restarted and caught up, for at most one minute.

A node with moldau.shutdown.wait.ms asks the same question itself when it is told to stop.`,
		Example: `  moldau cluster may-stop 2 --wait 10m && ssh node2 systemctl restart moldau
  moldau cluster may-stop 2 --dry-run -o json`,
		Args: cmdline.Args(1, 1),
	}
	cmd.Flags().DurationVarP(&wait, "wait", "w", 0, "wait up to this `duration` until the node may stop, such as 10m")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "only check, and do not keep other nodes from stopping")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if req.NodeID, err = parseNodeID(args[0]); err != nil {
			return err
		}
		d, err := awaitResult(t, cmd, wait, stopRefusal,
			func(ctx context.Context, s *session) (*admin.StopDecision, error) { return s.admin.MayStop(ctx, req) })
		if err != nil {
			return cmdline.Incomplete(err)
		}
		if err := t.out.Write(d, func() error { return t.printStopDecision(d) }); err != nil {
			return err
		}
		return stopRefusal(d)
	}
	return cmd
}

// printStopDecision prints a positive decision. A refusal is reported as the error of the command.
func (t *commandGroup) printStopDecision(d *admin.StopDecision) error {
	if !d.MayStop {
		return nil
	}
	for _, note := range d.Notes {
		t.env.Notef("moldau: %s", note)
	}
	return t.env.Printf("Node %d may stop", d.NodeID)
}

// stopRefusal returns an error that lists the obstacles, or nil if the node may stop.
func stopRefusal(d *admin.StopDecision) error {
	if d.MayStop {
		return nil
	}
	return fmt.Errorf("node %d may not stop yet:\n%s", d.NodeID, strings.Join(d.Obstacles, "\n"))
}
