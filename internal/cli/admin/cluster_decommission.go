package admin

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

func (t *commandGroup) newClusterDecommission() *cobra.Command {
	var c clusterDecommission
	cmd := &cobra.Command{
		Use:   "decommission [NODE...]",
		Short: "Move all data off nodes and remove them from the cluster",
		Long: `Remove brokers and controllers from the cluster, whether they are running or not. The
controller places no new replicas on such a node, moves its replicas to other brokers,
removes its vote and unregisters it. The node can then be stopped.

The command asks for confirmation and shows the progress. If it is interrupted, the
cluster continues; run it again to see the progress. Without arguments, it lists the
decommissions.

A decommissioned node does not join the cluster again until --cancel is used or its
disks are replaced. --keep declares which nodes the cluster should have: it decommissions
all other nodes, and cancels the decommissions of the listed ones.`,
		Example: `  moldau cluster decommission 3
  moldau cluster decommission 3 4 --dry-run
  moldau cluster decommission                          # list decommissions
  moldau cluster decommission --cancel 3
  moldau cluster decommission --keep 0-2,1000-1002 --yes`,
		ValidArgsFunction: t.conn.CompleteBrokers,
	}
	flags := cmd.Flags()
	flags.BoolVar(&c.cancel, "cancel", false, "stop the decommission of the nodes, or let them join again")
	flags.StringVar(&c.keep, "keep", "", "decommission all nodes except these `IDs`, such as 0-2,1000")
	flags.BoolVar(&c.dryRun, "dry-run", false, "show what would be done, and change nothing")
	flags.BoolVar(&c.noWait, "no-wait", false, "do not wait until the nodes have left the cluster")
	c.confirmation = cmdline.NewConfirmation(t.env, cmd)
	cmdline.Excludes(cmd, "cancel", "keep", "no-wait")
	cmdline.OnlyIf(cmd, func(args []string) bool { return len(args) > 0 || c.keep != "" }, "without a NODE",
		"cancel", "no-wait")
	cmdline.Check(cmd, c.parse)
	cmd.RunE = t.run(c.run)
	return cmd
}

type clusterDecommission struct {
	keep                   string
	cancel, dryRun, noWait bool
	confirmation           *cmdline.Confirmation
	// request is set by parse.
	request operations.DecommissionRequest
}

func (c *clusterDecommission) parse(args []string) (err error) {
	if c.keep != "" {
		if len(args) > 0 {
			return cmdline.Usagef("--keep and NODE arguments exclude each other")
		}
		c.request.Keep, err = parseNodeRanges(c.keep)
		return err
	}
	var nodes []int32
	for _, arg := range args {
		id, err := parseNodeID(arg)
		if err != nil {
			return err
		}
		nodes = append(nodes, id)
	}
	if c.cancel {
		c.request.Cancel = nodes
	} else {
		c.request.Start = nodes
	}
	return nil
}

// parseNodeRanges parses a list of node IDs and ranges, such as 0-2,1000.
func parseNodeRanges(list string) (ranges []operations.NodeRange, err error) {
	for item := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(strings.TrimSpace(item), "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.ParseUint(from, 10, 31)
		last, lastErr := strconv.ParseUint(to, 10, 31)
		if firstErr != nil || lastErr != nil || first > last {
			return nil, cmdline.Usagef("--keep: %q is neither a node ID nor a range such as 0-2", item)
		}
		ranges = append(ranges, operations.NodeRange{First: int32(first), Last: int32(last)})
	}
	return ranges, nil
}

func (c *clusterDecommission) run(ctx context.Context, s *session, args []string) error {
	if len(args) == 0 && c.keep == "" {
		return listDecommissions(ctx, s)
	}
	preview := c.request
	preview.DryRun = true
	changes, err := s.admin.AlterDecommissions(ctx, preview)
	if err != nil {
		return err
	}
	for _, id := range c.request.Cancel {
		if !slices.Contains(changes.Canceled, id) {
			s.env.Notef("moldau: node %d has no decommission to cancel; 'moldau cluster decommission' lists them", id)
		}
	}
	if c.dryRun {
		return s.out.Write(changes, func() error { return writeDecommissionPlan(s, changes) })
	}
	if changes, err = c.apply(ctx, s, changes); err != nil {
		return err
	}
	if !c.noWait && len(changes.Decommissions) > 0 {
		if changes.Decommissions, err = awaitDecommissions(ctx, s, changes.Decommissions); err != nil {
			return err
		}
	}
	return s.out.Write(changes, func() error { return writeDecommissionResult(s, changes) })
}

// apply asks for confirmation and makes the previewed changes. The request names the nodes, so that --keep cannot
// affect a node that has joined since the preview.
func (c *clusterDecommission) apply(
	ctx context.Context, s *session, preview *operations.DecommissionChanges,
) (*operations.DecommissionChanges, error) {
	if len(preview.Started)+len(preview.Canceled) == 0 {
		return preview, nil
	}
	if len(preview.Started) > 0 {
		if c.confirmation.WillPrompt() && !s.out.JSON() {
			if err := writeDecommissions(s, preview.Decommissions); err != nil {
				return nil, err
			}
		}
		if err := c.confirmation.Ask(ctx, "Decommission %s?", nodesText(preview.Started)); err != nil {
			return nil, err
		}
	}
	return s.admin.AlterDecommissions(ctx, operations.DecommissionRequest{
		Start:  decommissionedNodes(preview.Decommissions),
		Cancel: preview.Canceled,
	})
}

func decommissionedNodes(all []operations.Decommission) (nodes []int32) {
	for _, d := range all {
		nodes = append(nodes, d.NodeID)
	}
	return nodes
}

func nodesText(nodes []int32) string {
	if len(nodes) == 1 {
		return "node " + joinIDs(nodes)
	}
	return "nodes " + joinIDs(nodes)
}

func listDecommissions(ctx context.Context, s *session) error {
	all, err := s.admin.Decommissions(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(all, func() error {
		if len(all) == 0 {
			return s.env.Printf("No node is being decommissioned")
		}
		return writeDecommissions(s, all)
	})
}

func writeDecommissions(s *session, all []operations.Decommission) error {
	table := cmdline.NewTable(s.env, ">NODE", "PHASE", ">PARTITIONS", ">MOVING", ">TO COPY", "VOTER")
	for _, d := range all {
		phase := string(d.Phase)
		if len(d.Stalls) > 0 {
			phase += ", " + s.env.Bad("stalled")
		}
		voter := "no"
		if d.Voter {
			voter = "yes"
		}
		table.Row(d.NodeID, phase, d.PartitionsLeft, d.PartitionsMoving, formatKnownSize(orUnknown(d.BytesLeft)), voter)
	}
	if err := table.WriteUnlessEmpty(); err != nil {
		return err
	}
	for _, note := range stallNotes(all) {
		s.env.Notef("%s", s.env.SuggestIn(note))
	}
	return nil
}

func stallNotes(all []operations.Decommission) (notes []string) {
	for _, d := range all {
		for _, stall := range d.Stalls {
			notes = append(notes,
				fmt.Sprintf("node %d cannot leave yet: %s\nhint: %s", d.NodeID, stall.Reason, stall.Hint))
		}
	}
	return notes
}

func writeDecommissionPlan(s *session, changes *operations.DecommissionChanges) error {
	if err := writeDecommissions(s, changes.Decommissions); err != nil {
		return err
	}
	var lines []string
	if len(changes.Canceled) > 0 {
		lines = append(lines, "Would cancel the decommission of "+nodesText(changes.Canceled))
	}
	if len(changes.Started) > 0 {
		lines = append(lines, "Would decommission "+nodesText(changes.Started))
	}
	return writeLinesOrNothingToDo(s, lines)
}

func writeDecommissionResult(s *session, changes *operations.DecommissionChanges) error {
	var lines []string
	if len(changes.Canceled) > 0 {
		lines = append(lines, "Canceled the decommission of "+nodesText(changes.Canceled))
	}
	for _, d := range changes.Decommissions {
		if d.IsComplete() {
			lines = append(lines, fmt.Sprintf("Node %d has left the cluster and can be stopped", d.NodeID))
		} else {
			lines = append(lines, s.env.SuggestIn(fmt.Sprintf(
				"Node %d is being decommissioned; 'moldau cluster decommission' shows the progress", d.NodeID)))
		}
	}
	return writeLinesOrNothingToDo(s, lines)
}

func writeLinesOrNothingToDo(s *session, lines []string) error {
	if len(lines) == 0 {
		return s.env.Printf("Nothing to do")
	}
	return s.env.Printf("%s", strings.Join(lines, "\n"))
}

// awaitDecommissions waits until the decommissions are complete, and shows their progress on standard error.
func awaitDecommissions(
	ctx context.Context, s *session, started []operations.Decommission,
) ([]operations.Decommission, error) {
	progress := decommissionProgress{env: s.env, update: progressLine(s.env), lastLogged: s.env.Now()}
	nodes := decommissionedNodes(started)
	done, err := s.admin.AwaitDecommissions(ctx, nodes, progress.show)
	progress.clear()
	if ctx.Err() != nil {
		s.env.Notef("%s", s.env.SuggestIn(fmt.Sprintf("moldau: the cluster continues to decommission %s: "+
			"'moldau cluster decommission' shows the progress", nodesText(nodes))))
	}
	return done, err
}

// progressLogInterval is how often the progress is printed if standard error is not a terminal, as in the log of a job.
const progressLogInterval = 10 * time.Second

// decommissionProgress shows the progress of decommissions, and prints each stall when it begins.
type decommissionProgress struct {
	env *cmdline.Env
	// update replaces the progress line of a terminal. It is nil without a terminal.
	update     func(status string)
	lastLogged time.Time
	stalls     []string
}

func (p *decommissionProgress) show(all []operations.Decommission) {
	stalls := stallNotes(all)
	for _, note := range stalls {
		if !slices.Contains(p.stalls, note) {
			p.clear()
			p.env.Notef("%s", p.env.SuggestIn(note))
		}
	}
	p.stalls = stalls
	var parts []string
	for i := range all {
		parts = append(parts, fmt.Sprintf("node %d: %s", all[i].NodeID, progressText(&all[i])))
	}
	status := strings.Join(parts, "; ")
	if p.update != nil {
		p.update(status)
	} else if now := p.env.Now(); now.Sub(p.lastLogged) >= progressLogInterval {
		p.lastLogged = now
		p.env.Notef("%s", status)
	}
}

func (p *decommissionProgress) clear() {
	if p.update != nil {
		p.update("")
	}
}

func progressText(d *operations.Decommission) string {
	if d.Phase != operations.DecommissionMovingReplicas {
		return strings.ReplaceAll(string(d.Phase), "-", " ")
	}
	text := fmt.Sprintf("%d of %s left", d.PartitionsLeft, human.Count(d.Partitions, "partition"))
	if d.BytesLeft != nil {
		text += fmt.Sprintf(", %s to copy", human.Bytes(*d.BytesLeft))
	}
	return text
}
