package admin

import (
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newPartitionsThrottle() *cobra.Command {
	return &cobra.Command{
		Use:   "throttle RATE|off",
		Short: "Change the rate limit of partition moves in progress",
		Long: `Limit how many bytes per second each broker copies for the moves in progress. In-sync
replicas are never throttled, but their traffic counts towards the limit. A move never
completes if the limit is below the rate of the producers.

'off' removes the throttles from all topics and brokers. Run it after a move that was
started with --no-wait, or the throttles will slow down a broker that catches up after
a restart.`,
		Example: `  moldau partitions throttle 200MB
  moldau partitions throttle off`,
		Args: cmdline.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var rate human.Size
			if args[0] != "off" && (rate.Set(args[0]) != nil || rate == 0) {
				return cmdline.Usagef("%s: want bytes per second, such as 50MB, or off", args[0])
			}
			return t.run(func(ctx context.Context, s *session, _ []string) error {
				return s.changeThrottle(ctx, rate)
			})(cmd, args)
		},
	}
}

// changeThrottle sets the replication throttle of all partition reassignments in progress, and prints those
// reassignments. A rate of 0 removes all throttles.
func (s *session) changeThrottle(ctx context.Context, rate human.Size) error {
	moves, err := s.admin.SetThrottle(ctx, int64(rate))
	if err != nil {
		return err
	}
	return s.writeMoves(moves)
}
