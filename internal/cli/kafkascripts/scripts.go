package kafkascripts

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// kafkaRelease is the output of --version: the release of Apache Kafka whose scripts this package implements.
const kafkaRelease = "4.4.0"

// script describes one of Kafka's scripts.
type script struct {
	// name is the file name of the script without ".sh".
	name string
	// summary is one sentence that says what the script does.
	summary string
	// equivalent is the moldau command for the same task.
	equivalent string
	// classes holds the names of the main class of Kafka's tool without the package, for kafka-run-class.
	classes []string
	// replacement is set if the script is not implemented. It says what to use instead, and is all that the script
	// prints.
	replacement string
	// syntax is the Java library with which Kafka's tool parses its flags.
	syntax syntax
	flags  []flag
	// commands are the subcommands. If there are any, the command line must name one.
	commands []subcommand
	// run runs the script. It is nil if the script has subcommands.
	run func(ctx context.Context, in *invocation) error
}

// subcommand is a subcommand of a script, such as "format" in kafka-storage. The flags of the script are also accepted
// after the subcommand's name.
type subcommand struct {
	name    string
	summary string
	flags   []flag
	run     func(ctx context.Context, in *invocation) error
}

// allScripts returns the implemented scripts in the order of their names.
func allScripts() []script {
	scripts := append(schemaScripts(),
		aclsScript(),
		brokerAPIVersionsScript(),
		clusterScript(),
		configsScript(),
		consoleConsumerScript(),
		consoleProducerScript(),
		consumerGroupsScript(),
		consumerPerfTestScript(),
		deleteRecordsScript(),
		featuresScript(),
		getOffsetsScript(),
		leaderElectionScript(),
		logDirsScript(),
		metadataQuorumScript(),
		producerPerfTestScript(),
		reassignPartitionsScript(),
		runClassScript(),
		serverStartScript(),
		storageScript(),
		topicsScript(),
	)
	sorts.SortFunc(scripts, func(a, b script) int { return strings.Compare(a.name, b.name) })
	return scripts
}

// LinkNames returns the file names under which the binary acts as a script: each script with ".sh", as in Apache
// Kafka's archive, and without it, as in Confluent's packages. It includes the scripts that only print their
// replacement.
func LinkNames() []string {
	var names []string
	for _, s := range slices.Concat(allScripts(), replacedScripts()) {
		names = append(names, s.name, s.name+".sh")
	}
	return names
}

// IsScript reports whether program, which may be a path, is the name of a script.
func IsScript(program string) bool {
	_, ok := findScript(program)
	return ok
}

func findScript(program string) (script, bool) {
	name := strings.TrimSuffix(filepath.Base(program), ".sh")
	scripts := replacedScripts()
	if strings.HasPrefix(name, "kafka-") { // Do not build the larger table at every start of the binary.
		scripts = append(scripts, allScripts()...)
	}
	i := slices.IndexFunc(scripts, func(s script) bool { return s.name == name })
	if i < 0 {
		return script{}, false
	}
	return scripts[i], true
}

// Run runs the script program, reports its error, and returns the exit code. Scripts that start or format a node do so
// through moldau.
func Run(ctx context.Context, env *cmdline.Env, moldau Moldau, program string, args []string) int {
	s, ok := findScript(program)
	if !ok {
		env.Report(unknownScript(program))
		return cmdline.ExitUsage
	}
	in := &invocation{env: env, moldau: moldau, script: s}
	defer in.close()
	return in.report(ctx, in.run(ctx, args))
}

func unknownScript(name string) error {
	return cmdline.WithHint(cmdline.Usagef("there is no script %q", name), "'moldau scripts list' lists the scripts")
}
