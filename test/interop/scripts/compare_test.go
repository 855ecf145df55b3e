//go:build e2e

package scripts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

// commandTimeout is generous, because the machine may be overloaded.
const commandTimeout = 2 * time.Minute

// mainClasses maps each script to the main class of its Java tool.
var mainClasses = map[string]string{
	"kafka-acls":                "org.apache.kafka.tools.AclCommand",
	"kafka-broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
	"kafka-cluster":             "org.apache.kafka.tools.ClusterTool",
	"kafka-configs":             "kafka.admin.ConfigCommand",
	"kafka-console-consumer":    "org.apache.kafka.tools.consumer.ConsoleConsumer",
	"kafka-console-producer":    "org.apache.kafka.tools.ConsoleProducer",
	"kafka-consumer-groups":     apachekafka.ConsumerGroupCommand,
	"kafka-consumer-perf-test":  "org.apache.kafka.tools.ConsumerPerformance",
	"kafka-delete-records":      "org.apache.kafka.tools.DeleteRecordsCommand",
	"kafka-features":            "org.apache.kafka.tools.FeatureCommand",
	"kafka-get-offsets":         "org.apache.kafka.tools.GetOffsetShell",
	"kafka-leader-election":     "org.apache.kafka.tools.LeaderElectionCommand",
	"kafka-log-dirs":            "org.apache.kafka.tools.LogDirsCommand",
	"kafka-metadata-quorum":     apachekafka.QuorumCommand,
	"kafka-producer-perf-test":  "org.apache.kafka.tools.ProducerPerformance",
	"kafka-reassign-partitions": apachekafka.ReassignCommand,
	"kafka-storage":             apachekafka.StorageTool,
	"kafka-topics":              apachekafka.TopicCommand,
}

var (
	binary string
	// java is shared by all tests, so they must not run in parallel. It is nil if javaErr is not.
	java    *apachekafka.ToolRunner
	javaErr error
	// compared is the number of cases that have run.
	compared int
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "scripts")
	if err != nil {
		panic(err)
	}
	var install *apachekafka.Install
	install, javaErr = apachekafka.Find()
	if javaErr == nil {
		java, javaErr = install.StartToolRunner(dir)
	}
	code := moldau.Main(m, &binary)
	if javaErr == nil {
		java.Close()
	}
	_ = os.RemoveAll(dir)
	fmt.Println("compared", compared, "command lines")
	os.Exit(code)
}

func requireJava(t *testing.T) {
	t.Helper()
	if errors.Is(javaErr, apachekafka.ErrNotInstalled) {
		t.Skip(javaErr)
	}
	must.OK(t, javaErr)
}

// testCase is one command line to compare. Its command lines, input and files may contain these variables:
//
//	$B           --bootstrap-server and the address of node 1
//	$BROKER      the address of the broker listener of node 1
//	$CONTROLLER  the address of the controller listener of node 1
//	$DIR         the directory of the cluster
//	$FILE        the path of a file with the content of the field file
//	$TWIN        "twin1" for the Java tool and "twin2" for Moldau's script
//
// A command that changes a resource either has $TWIN in the resource's name, or has a setup that restores the state.
// Words are separated by spaces, and single quotes group them.
type testCase struct {
	line        string
	stdin, file string
	// setup holds command lines that Moldau's scripts run before each of the two runs. They must succeed.
	setup []string
	// prepare, if not nil, is called after setup with the value of $TWIN.
	prepare func(t *testing.T, twin string)
	// effect is a command line that Moldau's scripts run after each of the two runs. Its output is compared too.
	effect string
	// fails states that the exit code is not 0. It keeps a mistyped case from passing because both tools reject it.
	fails bool
	// stderr also compares the first line of the standard error.
	stderr bool
	// masks are regular expressions. Their matches are replaced with "*" before the comparison.
	masks []string
	// unordered sorts the lines before the comparison.
	unordered bool
	// normalize, if not nil, rewrites the standard output before the masks are applied.
	normalize func(stdout string) string
}

// compare runs the cases in order, each as a subtest. Later cases may depend on the changes of earlier ones.
func (c *cluster) compare(t *testing.T, cases []testCase) {
	t.Helper()
	client := c.client(t)
	awaitMetadata(t, client)
	for _, tc := range cases {
		t.Run(strings.ReplaceAll(tc.line, "/", "_"), func(t *testing.T) {
			compared++
			want := c.observe(t, client, tc, "twin1", runJava)
			got := c.observe(t, client, tc, "twin2", c.runScript)
			t.Logf("Java:\n%s", want)
			if diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(got, "\n")); diff != "" {
				t.Errorf("%s (-Java +Moldau):\n%s", tc.line, diff)
			}
		})
	}
}

// A runner runs a script's name and arguments with one of the two implementations.
type runner func(t *testing.T, stdin string, words []string) apachekafka.ToolResult

// observe runs a case with one implementation, and returns everything that is compared as one text.
func (c *cluster) observe(t *testing.T, client *kgo.Client, tc testCase, twin string, run runner) string {
	t.Helper()
	if tc.file != "" {
		must.OK(t, os.WriteFile(c.expand("$FILE", twin), []byte(c.expand(tc.file, twin)), 0o600))
	}
	for _, line := range tc.setup {
		c.mustRun(t, c.expand(line, twin))
		awaitMetadata(t, client)
	}
	if tc.prepare != nil {
		tc.prepare(t, twin)
		awaitMetadata(t, client)
	}
	result := run(t, c.expand(tc.stdin, twin), splitWords(c.expand(tc.line, twin)))
	awaitMetadata(t, client)
	if failed := result.ExitCode != 0; failed != tc.fails {
		t.Errorf("%s: the exit code is %d\n%s%s", twin, result.ExitCode, result.Stdout, result.Stderr)
	}
	text := fmt.Sprintf("exit code %d\n%s", result.ExitCode, tc.normalized(result.Stdout))
	if tc.stderr {
		message, _, _ := strings.Cut(strings.TrimSpace(result.Stderr), "\n")
		text += "\nstderr: " + tc.masked(message)
	}
	if tc.effect != "" {
		text += "\neffect:\n" + tc.masked(c.mustRun(t, c.expand(tc.effect, twin)))
	}
	return text
}

func (c *cluster) expand(s, twin string) string {
	return strings.NewReplacer(
		"$BROKER", c.brokers[0],
		"$B", "--bootstrap-server "+c.brokers[0],
		"$CONTROLLER", c.controllers[0],
		"$DIR", c.dir,
		"$FILE", filepath.Join(c.dir, "input"),
		"$TWIN", twin,
	).Replace(s)
}

// stackTrace matches the frames and causes of a Java stack trace.
var stackTrace = regexp.MustCompile(`(?m)^(\s+at \S+\(.*\)|\s+\.\.\. \d+ more|Caused by: .*|\s+Suppressed: .*)\n`)

func (tc testCase) normalized(stdout string) string {
	stdout = stackTrace.ReplaceAllString(stdout, "")
	if tc.normalize != nil {
		stdout = tc.normalize(stdout)
	}
	lines := strings.Split(tc.masked(stdout), "\n")
	if tc.unordered {
		slices.Sort(lines)
	}
	return strings.Join(lines, "\n")
}

func (tc testCase) masked(s string) string {
	s = strings.NewReplacer("twin1", "$TWIN", "twin2", "$TWIN").Replace(s)
	for _, mask := range tc.masks {
		s = regexp.MustCompile(mask).ReplaceAllString(s, "*")
	}
	return s
}

var word = regexp.MustCompile(`(?:'[^']*'|[^\s'])+`)

func splitWords(line string) []string {
	words := word.FindAllString(line, -1)
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], "'", "")
	}
	return words
}

func runJava(t *testing.T, stdin string, words []string) apachekafka.ToolResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	result, err := java.Run(ctx, mainClasses[words[0]], stdin, words[1:]...)
	must.OK(t, err)
	return result
}

// runScript runs the moldau binary through a link that has the name of Kafka's script.
func (c *cluster) runScript(t *testing.T, stdin string, words []string) apachekafka.ToolResult {
	t.Helper()
	link := filepath.Join(c.dir, words[0]+".sh")
	if err := os.Symlink(binary, link); !errors.Is(err, os.ErrExist) {
		must.OK(t, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, link, words[1:]...)
	cmd.Env = environ()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil || ctx.Err() != nil {
		t.Fatalf("%s: %v\n%s%s", words, err, &stdout, &stderr)
	}
	return apachekafka.ToolResult{
		Stdout:   stdout.String(),
		Stderr:   stderr.String(),
		ExitCode: cmd.ProcessState.ExitCode(),
	}
}

// mustRun runs a command line with Moldau's scripts and returns its standard output. The script may also be "moldau".
func (c *cluster) mustRun(t *testing.T, line string) string {
	t.Helper()
	result := c.runScript(t, "", splitWords(c.expand(line, "")))
	if result.ExitCode != 0 {
		t.Fatalf("%s: the exit code is %d\n%s%s", line, result.ExitCode, result.Stdout, result.Stderr)
	}
	return result.Stdout
}

// environ returns the environment without the variables that the binary would read as settings.
func environ() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "KAFKA_") || strings.HasPrefix(v, "MOLDAU_")
	})
}
