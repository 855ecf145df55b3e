package kafkascripts

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
)

// featuresScript corresponds to FeatureCommand.
func featuresScript() script {
	metadata := flag{name: "metadata", arg: "version", help: "The new metadata.version, such as 4.0-IV3. Deprecated."}
	release := flag{name: "release-version", arg: "release", help: "Use the feature levels of this Kafka release."}
	level := flag{name: "feature", arg: "name=level", repeated: true, help: "A feature and its level."}
	unsafe := flag{name: "unsafe", help: "Downgrade even if metadata is lost."}
	dryRun := flag{name: "dry-run", help: "Only validate the change."}
	return script{
		name:       "kafka-features",
		summary:    "Describe, upgrade and downgrade the feature levels of the cluster.",
		equivalent: "moldau cluster",
		classes:    []string{"FeatureCommand"},
		syntax:     argparse,
		flags:      connectionFlags(bootstrapControllerFlag()),
		commands: append([]subcommand{
			{name: "describe", summary: "List the features.", run: describeFeatures, flags: []flag{
				{name: "node-id", arg: "id", bits: 32, help: "The node to query."},
			}},
			{
				name: "upgrade", summary: "Raise the levels of features.", run: changeFeatures,
				flags: []flag{metadata, release, level, dryRun},
			},
			{
				name: "downgrade", summary: "Lower the levels of features.", run: changeFeatures,
				flags: []flag{metadata, release, level, unsafe, dryRun},
			},
			{name: "disable", summary: "Lower the levels of features to 0.", run: changeFeatures, flags: []flag{
				{name: "feature", arg: "name", repeated: true, help: "A feature."}, unsafe, dryRun,
			}},
		}, featureTableCommands()...),
	}
}

// featureTableCommands returns the subcommands that need no cluster. kafka-features and kafka-storage both have them.
func featureTableCommands() []subcommand {
	return []subcommand{
		{
			name: "version-mapping", summary: "Print the feature levels of a Kafka release.", run: printVersionMapping,
			flags: []flag{{
				name: "release-version", aliases: []string{"r"}, arg: "release",
				fallback: offline.NewestMetadataVersion.String(), help: "The release.",
			}},
		},
		{
			name: "feature-dependencies", summary: "Print what feature levels require.", run: printFeatureDependencies,
			flags: []flag{{
				name: "feature", aliases: []string{"f"}, arg: "name=level", repeated: true, required: true,
				help: "A feature and its level.",
			}},
		},
	}
}

func describeFeatures(ctx context.Context, in *invocation) error {
	if id := in.int32("node-id"); id < 0 {
		return usagef("Invalid node id %d: must be non-negative.", id)
	}
	c, err := in.connectToEither(ctx)
	if err != nil {
		return err
	}
	var node kmsg.Requestor = c
	if in.has("node-id") {
		if node, err = in.connectToNode(ctx, c, in.int32("node-id")); err != nil {
			return err
		}
	}
	resp, err := admin.ReadAPIVersions(ctx, node)
	if err != nil {
		return err
	}
	epoch := missingValue
	if resp.FinalizedFeaturesEpoch >= 0 {
		epoch = strconv.FormatInt(resp.FinalizedFeaturesEpoch, 10)
	}
	for _, f := range admin.ParseFeatures(resp) {
		in.printf("Feature: %-40s  SupportedMinVersion: %-15s  SupportedMaxVersion: %-15s  "+
			"FinalizedVersionLevel: %-15s  Epoch: %s\n", f.Feature, formatLevel(f.Feature, f.Min),
			formatLevel(f.Feature, f.Max), formatLevel(f.Feature, f.FinalizedLevel()), epoch)
	}
	return nil
}

func formatLevel(feature string, level int16) string {
	switch v := offline.MetadataVersion(level); {
	case feature != admin.MetadataVersion:
		return strconv.Itoa(int(level))
	case v.IsSupported():
		return v.String()
	default:
		return fmt.Sprint("UNKNOWN ", level)
	}
}

// changeFeatures runs the subcommands upgrade, downgrade and disable.
func changeFeatures(ctx context.Context, in *invocation) error {
	verb := in.command.name
	levels, err := requestedLevels(in)
	if err != nil {
		return err
	}
	if len(levels) == 0 {
		return usagef("You must specify at least one feature to %s", verb)
	}
	c, err := in.connectToEither(ctx)
	if err != nil {
		return err
	}
	errs, err := updateFeatures(ctx, in, c, levels)
	if err != nil {
		return err
	}
	refusal, outcome := "Could not", "was"
	if in.has("dry-run") {
		refusal, outcome = "Can not", "can be"
	}
	failures := 0
	for _, name := range sorts.SortedKeys(levels) {
		target := ""
		if verb != "disable" {
			target = fmt.Sprint(" to ", levels[name])
		}
		if errs[name] == nil {
			in.printf("%s %s %sd%s.\n", name, outcome, verb, target)
			continue
		}
		in.printf("%s %s %s%s. %s\n", refusal, verb, name, target, javaMessage(errs[name]))
		failures++
	}
	if failures > 0 {
		return failf("%d out of %d operation(s) failed.", failures, len(levels))
	}
	return nil
}

// requestedLevels returns the new level of each feature that the command line changes.
func requestedLevels(in *invocation) (map[string]int16, error) {
	levels := map[string]int16{}
	disable := in.command.name == "disable"
	switch {
	case disable:
	case in.has("release-version") && in.count("metadata", "feature") > 0:
		return nil, usagef("Can not specify `release-version` with other feature flags.")
	case in.has("release-version"):
		v, err := parseRelease(in.value("release-version"))
		levels = offline.ReleaseLevels(v)
		if in.command.name == "upgrade" {
			maps.DeleteFunc(levels, func(_ string, level int16) bool { return level == 0 })
		}
		return levels, err
	case in.has("metadata"):
		in.println(" `metadata` flag is deprecated and may be removed in a future release.")
		v, err := parseRelease(in.value("metadata"))
		if err != nil {
			return nil, err
		}
		levels[admin.MetadataVersion] = int16(v)
	}
	for _, text := range in.values("feature") {
		if disable {
			text += "=0"
		}
		name, level, err := parseFeatureLevel(text)
		if err != nil {
			return nil, err
		}
		if _, twice := levels[name]; twice {
			return nil, usagef("Feature %s was specified more than once.", name)
		}
		levels[name] = level
	}
	return levels, nil
}

func parseRelease(name string) (offline.MetadataVersion, error) {
	if v, ok := offline.ParseMetadataVersion(name); ok {
		return v, nil
	}
	var all []offline.MetadataVersion
	for v := offline.OldestMetadataVersion; v.IsSupported(); v++ {
		all = append(all, v)
	}
	return 0, failf("Unknown metadata.version '%s'. Supported metadata.version are: %s", name, joinValues(all, ", "))
}

func parseFeatureLevel(text string) (name string, level int16, _ error) {
	name, number, ok := strings.Cut(text, "=")
	if !ok {
		return "", 0, usagef("Can't parse feature=level string %s: equals sign not found.", text)
	}
	number = strings.TrimSpace(number)
	n, err := strconv.ParseInt(number, 10, 16)
	if err != nil {
		return "", 0, usagef("Can't parse feature=level string %s: unable to parse %s as a short.", text, number)
	}
	return strings.TrimSpace(name), int16(n), nil
}

// updateFeatures requests the levels, and returns the error of each feature.
func updateFeatures(
	ctx context.Context, in *invocation, c *cluster, levels map[string]int16,
) (map[string]error, error) {
	update := admin.FeatureUpdate{Levels: levels, Type: admin.SafeDowngrade, DryRun: in.has("dry-run")}
	if in.command.name == "upgrade" {
		update.Type = admin.Upgrade
	} else if in.has("unsafe") {
		update.Type = admin.UnsafeDowngrade
	}
	if update.Type == admin.Upgrade && slices.Contains(slices.Collect(maps.Values(levels)), 0) {
		return nil, usagef("The upgradeType flag should be set to SAFE_DOWNGRADE or UNSAFE_DOWNGRADE when the " +
			"provided maxVersionLevel:0 is < 1.")
	}
	errs, err := update.Send(ctx, c, c.timeoutMs)
	if err != nil {
		return nil, err
	}
	c.awaitMetadata(ctx)
	return errs, nil
}

func printVersionMapping(_ context.Context, in *invocation) error {
	v, err := parseRelease(in.value("release-version"))
	if err != nil {
		return err
	}
	in.printf("%s=%d (%s)\n", admin.MetadataVersion, v, in.value("release-version"))
	for _, f := range offline.ReleaseFeatures() {
		in.printf("%s=%d\n", f.Name, offline.ReleaseLevel(f, v))
	}
	return nil
}

func printFeatureDependencies(_ context.Context, in *invocation) error {
	for _, text := range in.values("feature") {
		name, level, err := parseFeatureLevel(text)
		if err != nil {
			return err
		}
		f, known := offline.LookupFeature(name)
		valid := level >= f.Min && level <= f.Max
		switch required := f.RequiredMetadataVersion(level); {
		case !known:
			return failf("Unknown feature: %s", name)
		case name == admin.MetadataVersion && !valid:
			return failf("Unknown metadata.version %d", level)
		case name == admin.MetadataVersion:
			in.printf("%s=%d (%s) has no dependencies.\n", name, level, formatLevel(name, level))
		case !valid:
			return failf("No feature:%s with feature level %d", name, level)
		case required > offline.OldestMetadataVersion:
			in.printf("%s=%d requires:\n    %s=%d (%v)\n", name, level, admin.MetadataVersion, required, required)
		default:
			in.printf("%s=%d has no dependencies.\n", name, level)
		}
	}
	return nil
}
