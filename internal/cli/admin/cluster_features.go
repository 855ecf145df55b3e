package admin

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

// kraftVersion is the feature that turns a static quorum into a dynamic one.
const kraftVersion = "kraft.version"

func (t *commandGroup) newFeaturesUpgrade() *cobra.Command {
	return t.withFeatureUpdate(admin.Upgrade, &cobra.Command{
		Use:   "upgrade [FEATURE=LEVEL...]",
		Short: "Raise feature levels",
		Long: `Raise the levels of the named features, or with --release those of all features. Every
registered node must support the new levels. Either all levels change or none.

Do this only when all nodes run the new version and you no longer want to roll back.
Most levels of metadata.version cannot be lowered again, and neither can kraft.version.
At a terminal the command therefore asks for confirmation. Elsewhere it needs -y.

--release leaves out kraft.version, which turns a static quorum into a dynamic one.`,
		Example: `  moldau cluster features upgrade --release 4.4 --dry-run
  moldau cluster features upgrade metadata.version=4.4 share.version=2
  moldau cluster features upgrade kraft.version=1`,
	})
}

func (t *commandGroup) newFeaturesDowngrade() *cobra.Command {
	return t.withFeatureUpdate(admin.SafeDowngrade, &cobra.Command{
		Use:   "downgrade [FEATURE=LEVEL...]",
		Short: "Lower feature levels",
		Long: `Lower the levels of the named features, or with --release those of all features except
kraft.version. The level 0 disables a feature. Either all levels change or none.

As in Apache Kafka, metadata.version cannot be lowered below a level that changed the
format of the metadata, and kraft.version cannot be lowered at all.`,
		Example: `  moldau cluster features downgrade share.version=1 --dry-run
  moldau cluster features downgrade streams.version=0`,
	})
}

// featureUpdate holds the flags of the commands upgrade and downgrade.
type featureUpdate struct {
	admin.FeatureUpdate
	release string
	// confirm is nil for a downgrade, which an upgrade can undo.
	confirm *cmdline.Confirmation
}

// withFeatureUpdate adds the flags and the implementation to the command upgrade or downgrade.
func (t *commandGroup) withFeatureUpdate(direction admin.UpgradeType, cmd *cobra.Command) *cobra.Command {
	u := &featureUpdate{FeatureUpdate: admin.FeatureUpdate{Type: direction}}
	cmd.Flags().StringVar(&u.release, "release", "", "use the levels of this Kafka `version`, such as 4.4")
	cmd.Flags().BoolVar(&u.DryRun, "dry-run", false, "check and show the changes, but do not make them")
	if direction == admin.Upgrade {
		u.confirm = cmdline.NewConfirmation(t.env, cmd)
	}
	cmd.Args = cobra.ArbitraryArgs
	cmdline.Check(cmd, u.parse)
	cmd.RunE = t.run(u.run)
	return cmd
}

// parse sets u.Levels from the arguments or from the release.
func (u *featureUpdate) parse(args []string) error {
	if (u.release == "") == (len(args) == 0) {
		return cmdline.Usagef("want either --release or arguments of the form FEATURE=LEVEL")
	}
	if u.release != "" {
		v, ok := offline.ParseMetadataVersion(u.release)
		if !ok {
			return cmdline.Usagef("--release %s: want a Kafka version from %v to %v",
				u.release, offline.OldestMetadataVersion, offline.NewestMetadataVersion)
		}
		u.Levels = offline.ReleaseLevels(v)
		return nil
	}
	u.Levels = map[string]int16{}
	for _, arg := range args {
		name, text, _ := strings.Cut(arg, "=")
		level, ok := parseFeatureLevel(name, text)
		if !ok {
			return cmdline.Usagef("%s: want FEATURE=LEVEL, such as share.version=2 or metadata.version=4.4", arg)
		}
		if _, twice := u.Levels[name]; twice {
			return cmdline.Usagef("%s is named twice", name)
		}
		u.Levels[name] = level
	}
	return nil
}

// parseFeatureLevel parses a number or, for metadata.version, a name such as 4.4 or 4.4-IV1.
func parseFeatureLevel(feature, text string) (int16, bool) {
	if v, ok := offline.ParseMetadataVersion(text); ok && feature == admin.MetadataVersion {
		return int16(v), true
	}
	level, err := strconv.ParseInt(text, 10, 16)
	return int16(level), err == nil && level >= 0
}

func (u *featureUpdate) run(ctx context.Context, s *session, _ []string) error {
	if u.release != "" {
		features, err := s.admin.ListFeatures(ctx)
		if err != nil {
			return err
		}
		u.Levels = u.applicableLevels(features)
	}
	if u.confirm != nil && !u.DryRun {
		if err := u.confirmUpgrade(ctx, s); err != nil {
			return err
		}
	}
	changes, err := s.admin.UpdateFeatures(ctx, u.FeatureUpdate)
	if err != nil {
		return err
	}
	return s.out.Write(changes, func() error {
		if len(changes) == 0 {
			return s.env.Printf("No feature needs to change")
		}
		table := cmdline.NewTable(s.env, "FEATURE", ">FROM", ">TO", "ABOUT")
		for _, c := range changes {
			table.Row(c.Feature, c.From, c.To, (&admin.Feature{Feature: c.Feature, Level: &c.To}).Description())
		}
		if u.DryRun {
			defer s.env.Notef("The controller would accept these changes. Nothing has changed yet.")
		}
		return table.Write()
	})
}

// confirmUpgrade has the controller check the upgrade, and prompts for confirmation if a level would change.
func (u *featureUpdate) confirmUpgrade(ctx context.Context, s *session) error {
	check := u.FeatureUpdate
	check.DryRun = true
	changes, err := s.admin.UpdateFeatures(ctx, check)
	if err != nil || len(changes) == 0 {
		return err
	}
	var steps []string
	for _, c := range changes {
		steps = append(steps, fmt.Sprintf("%s from %d to %d", c.Feature, c.From, c.To))
	}
	return u.confirm.Ask(ctx, "Not every level can be lowered again, and a binary without the new levels cannot "+
		"join the cluster.\nRaise %s?", strings.Join(steps, ", "))
}

// applicableLevels returns the levels of the release that change a feature of the cluster in the command's direction.
func (u *featureUpdate) applicableLevels(features []admin.Feature) map[string]int16 {
	levels := map[string]int16{}
	for _, f := range features {
		level, ok := u.Levels[f.Feature]
		if ok && f.Feature != kraftVersion && (level > f.FinalizedLevel()) == (u.Type == admin.Upgrade) {
			levels[f.Feature] = level
		}
	}
	return levels
}
