package kafkascripts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// storageScript corresponds to StorageTool.
func storageScript() script {
	configFlag := flag{
		name: "config", aliases: []string{"c"}, arg: "file", required: true, help: "The node's properties file.",
	}
	return script{
		name:       "kafka-storage",
		summary:    "Format or inspect the log directories of a node.",
		equivalent: "moldau format",
		classes:    []string{"StorageTool"},
		syntax:     argparse,
		commands: append([]subcommand{
			{name: "random-uuid", summary: "Print a new cluster ID.", run: runRandomUUID},
			{name: "info", summary: "Describe the log directories.", flags: []flag{configFlag}, run: runStorageInfo},
			{name: "format", summary: "Format the log directories.", run: runStorageFormat, flags: []flag{
				configFlag,
				{name: "cluster-id", aliases: []string{"t"}, arg: "id", required: true, help: "The cluster's ID."},
				{name: "ignore-formatted", aliases: []string{"g"}, help: "Skip directories that are formatted."},
				{name: "standalone", aliases: []string{"s"}, help: "Make this node the only initial controller."},
				{
					name: "initial-controllers", aliases: []string{"I"}, arg: "id@host:port:directory-id,...",
					help: "The initial controllers of a dynamic quorum.",
				},
				{name: "no-initial-controllers", aliases: []string{"N"}, help: "Join an existing dynamic quorum."},
				{
					name: "add-scram", aliases: []string{"S"}, arg: "credential", repeated: true,
					help: "An initial user, such as SCRAM-SHA-512=[name=alice,password=secret].",
				},
				{
					name: "release-version", aliases: []string{"r"}, arg: "release",
					help: "The Kafka release whose feature levels the cluster starts with.",
				},
				{
					name: "feature", aliases: []string{"f"}, arg: "name=level", repeated: true,
					help: "The initial level of a feature.",
				},
			}},
		}, featureTableCommands()...),
	}
}

func runRandomUUID(_ context.Context, in *invocation) error {
	in.println(kafka.NewUUID().String())
	return nil
}

// logDirectories returns the node's sorted log directories, including the metadata directory.
func logDirectories(file string) ([]string, error) {
	if file == "" { // An unset shell variable must not select the default settings.
		return nil, usagef("Option config requires an argument")
	}
	static, _, err := config.Load(config.Sources{File: file, Environ: os.Environ()})
	if err != nil {
		return nil, err
	}
	dirs := slices.Concat(static.Broker.LogDirs, []string{static.Broker.MetadataDir})
	sorts.Sort(dirs)
	return slices.Compact(dirs), nil
}

// readMetaProperties returns the contents of the file meta.properties in a log directory.
func readMetaProperties(dir string) (map[string]string, error) {
	return readProperties(filepath.Join(dir, "meta.properties"))
}

// readProperties reads a properties file without trimming its values.
func readProperties(file string) (map[string]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return propfile.ParseMap(text)
}

func runStorageFormat(ctx context.Context, in *invocation) error {
	if in.value("cluster-id") == "" { // Format would generate an ID, which an unset shell variable must not cause.
		return usagef("You must specify the cluster id.")
	}
	dirs, err := logDirectories(in.value("config"))
	if err != nil {
		return err
	}
	newDirs := slices.DeleteFunc(dirs, func(dir string) bool {
		_, err := readMetaProperties(dir)
		return !errors.Is(err, fs.ErrNotExist)
	})
	opts := FormatOptions{
		ClusterID:            in.value("cluster-id"),
		Standalone:           in.has("standalone"),
		NoInitialControllers: in.has("no-initial-controllers"),
		AddSCRAM:             in.values("add-scram"),
		IgnoreFormatted:      in.has("ignore-formatted"),
		ReleaseVersion:       in.value("release-version"),
		Features:             in.values("feature"),
	}
	if in.has("initial-controllers") {
		opts.InitialControllers = strings.Split(in.value("initial-controllers"), ",")
	}
	node, err := in.moldau.Format(ctx, in.env, in.value("config"), opts)
	switch {
	case node.Already && !opts.IgnoreFormatted:
		return failf("Log directory %s is already formatted. "+
			"Use --ignore-formatted to ignore this directory and format the others.", node.Dir)
	case err != nil:
		return err
	case len(newDirs) == 0:
		in.println("All of the log directories are already formatted.")
	}
	for _, dir := range newDirs {
		in.printf("Formatting %s %s with metadata.version %s.\n",
			directoryType(dir, node, opts), dir, node.ReleaseVersion)
	}
	return nil
}

// directoryType returns Kafka's description of a log directory.
func directoryType(dir string, node Formatted, opts FormatOptions) string {
	isVoter := opts.Standalone || slices.ContainsFunc(opts.InitialControllers, func(controller string) bool {
		return strings.HasPrefix(controller, fmt.Sprintf("%d@", node.NodeID))
	})
	switch {
	case dir != node.Dir:
		return "data directory"
	case isVoter:
		return "dynamic metadata voter directory"
	case len(opts.InitialControllers) > 0:
		return "dynamic metadata directory"
	default:
		return "metadata directory"
	}
}

func runStorageInfo(_ context.Context, in *invocation) error {
	dirs, err := logDirectories(in.value("config"))
	if err != nil {
		return err
	}
	var found, problems []string
	var first map[string]string
	for _, dir := range dirs {
		if info, err := os.Stat(dir); err != nil {
			problems = append(problems, dir+" does not exist")
			continue
		} else if !info.IsDir() {
			problems = append(problems, dir+" is not a directory")
			continue
		}
		found = append(found, dir)
		switch meta, err := readMetaProperties(dir); {
		case errors.Is(err, fs.ErrNotExist):
			problems = append(problems, dir+" is not formatted.")
		case err != nil:
			problems = append(problems, fmt.Sprintf("Error loading %s/meta.properties: %v", dir, err))
		case first == nil:
			first = meta
		case meta["cluster.id"] != first["cluster.id"]:
			problems = append(problems, "Mismatched cluster IDs between storage directories.")
		case meta["node.id"] != first["node.id"]:
			problems = append(problems, "Mismatched node IDs between storage directories.")
		}
	}
	printFound(in, "log directory", "log directories", found)
	if first != nil {
		var pairs []string
		for _, key := range sorts.SortedKeys(first) {
			pairs = append(pairs, key+"="+first[key])
		}
		in.printf("Found metadata: {%s}\n\n", strings.Join(pairs, ", "))
	}
	printFound(in, "problem", "problems", problems)
	if len(problems) > 0 {
		return exitCode(cmdline.ExitFailure)
	}
	return nil
}

func printFound(in *invocation, singular, plural string, items []string) {
	switch len(items) {
	case 0:
	case 1:
		in.printf("Found %s:\n  %s\n\n", singular, items[0])
	default:
		in.printf("Found %s:\n  %s\n\n", plural, strings.Join(items, "\n  "))
	}
}
