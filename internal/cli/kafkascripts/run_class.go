package kafkascripts

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/cli/cmdline"
)

const runClassName = "kafka-run-class"

// runClassScript corresponds to kafka-run-class.sh. It only provides the help, because selectClass replaces it with the
// script of the class.
func runClassScript() script {
	return script{
		name:       runClassName,
		summary:    "Run the script whose Java class is the first argument.",
		equivalent: "moldau scripts run",
	}
}

// selectClass returns the script that a command line of kafka-run-class names, and the arguments of that script.
func selectClass(args []string) (script, []string, error) {
	self := runClassScript()
	var daemon []string
	for ; len(args) > 0 && strings.HasPrefix(args[0], "-"); args = args[1:] {
		switch arg := args[0]; {
		case arg == "-daemon":
			daemon = []string{arg}
		case arg == "-name" && len(args) > 1:
			args = args[1:]
		case arg == "-loggc", strings.HasPrefix(arg, "-D"), strings.HasPrefix(arg, "-X"): // These configure the JVM.
		default:
			return self, args[:1], nil
		}
	}
	if len(args) == 0 {
		return self, nil, nil
	}
	class := args[0]
	isKafkas := slices.ContainsFunc([]string{"kafka.", "org.apache.kafka.", "io.confluent."}, func(prefix string) bool {
		return strings.HasPrefix(class, prefix)
	})
	for _, s := range slices.Concat(allScripts(), replacedScripts(), replacedClasses()) {
		if isKafkas && slices.Contains(s.classes, simpleName(class)) {
			if s.replacement != "" {
				s.name = class
			}
			return s, append(daemon, args[1:]...), nil
		}
	}
	return self, nil, cmdline.WithHint(failf("Moldau has no JVM and does not include the class %s.", class),
		"run it with Apache Kafka's own script; 'moldau scripts list' lists the tools that Moldau includes")
}
