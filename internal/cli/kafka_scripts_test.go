package cli_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/cli"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/kafkascripts"
	"moldau.dev/moldau/moldautest"
)

// scriptStep is a command line and its expected result.
type scriptStep struct {
	// line is split at spaces. $ADDRESS is the broker's address, and $B is --bootstrap-server with that address.
	line  string
	stdin string
	// stdout is a regular expression for the whole standard output, and stderr one for a part of the standard error.
	stdout, stderr string
	code           int
}

func executeScript(ctx context.Context, line string, stdin io.Reader, stdout, stderr io.Writer) int {
	args := append([]string{"scripts", "run"}, strings.Fields(line)...)
	return cli.Execute(ctx, cmdline.NewEnv(stdin, stdout, stderr), args)
}

func runSteps(t *testing.T, address string, steps []scriptStep) {
	t.Helper()
	variables := strings.NewReplacer("$B", "--bootstrap-server "+address, "$ADDRESS", address)
	for _, s := range steps {
		var stdout, stderr bytes.Buffer
		ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
		code := executeScript(ctx, variables.Replace(s.line), strings.NewReader(s.stdin), &stdout, &stderr)
		cancel()
		if code != s.code || !regexp.MustCompile(`^(?s:`+s.stdout+`)$`).Match(stdout.Bytes()) ||
			!regexp.MustCompile(s.stderr).Match(stderr.Bytes()) {
			t.Errorf("%s\ngot exit code %d, stdout %q, stderr %q\nwant exit code %d, stdout %q, stderr %q",
				s.line, code, &stdout, &stderr, s.code, s.stdout, s.stderr)
		}
	}
}

func TestCommandLinesAreParsedAsInKafka(t *testing.T) {
	t.Parallel()
	runSteps(t, "unused:1", []scriptStep{
		{line: "kafka-topics", code: 1, stderr: "--if-not-exists"},
		{line: "/opt/kafka/bin/kafka-topics.sh --version", stdout: `4\.\d+\.\d+\n`},
		{line: "kafka-topics -vers", stdout: `4\.\d+\.\d+\n`},
		{line: "kafka-topics --zookeeper z:2181 --list", code: 1, stderr: "hint: .*--bootstrap-server"},
		{line: "kafka-topics $B --de", code: 1, stderr: "could mean --describe or --delete"},
		{line: "kafka-topics $B --lisst", code: 1, stderr: `did you mean --list\?`},
		{line: "kafka-topics $B --create --topic", code: 1, stderr: "Option topic requires an argument"},
		{line: "kafka-topics $B --create --topic a --topic b", code: 1, stderr: "Found multiple arguments"},
		{line: "kafka-topics $B --create --topic a --partitions=x", code: 1, stderr: "Cannot parse argument 'x'"},
		{line: "kafka-get-offsets --bootstrap-server=", code: 1, stderr: "requires an argument"},
		{line: "kafka-storage format --help", stdout: ".*--cluster-id.*"},
		{line: "kafka-storage format -c x", code: 1, stderr: "argument --cluster-id is required"},
		{line: "kafka-storage format -c x --cluster-id=", code: 1, stderr: "must specify the cluster id"},
		{line: "kafka-storage format -c x -t --ignore-formatted", code: 1, stderr: "cluster-id requires an argument"},
		{line: "kafka-storage format -c x -t a --standalone=false", code: 1, stderr: "explicit argument 'false'"},
		{line: "kafka-storage info --config=", code: 1, stderr: "config requires an argument"},
		{line: "kafka-broker-api-versions --bootstrap-server ,", code: 1, stderr: "requires an argument"},
		{line: "kafka-storage shred", code: 1, stderr: "invalid choice: 'shred'"},
		{line: "kafka-storage random-uuid x", code: 1, stderr: "unrecognized arguments"},
		{line: "kafka-server-start -daemon", code: 1, stderr: "USAGE"},
		{line: "kafka-console-consumer $B --topic a --formatter my.Class", code: 1, stderr: "moldau consume"},
		{line: "kafka-run-class -name n -Dx=y kafka.admin.TopicCommand --version", stdout: `4\.\d+\.\d+\n`},
		{line: "kafka-run-class kafka.tools.DumpLogSegments --files x", code: 1, stderr: "hint: use 'moldau log dump'"},
		{line: "kafka-run-class my.TopicCommand", code: 1, stderr: "does not include the class my.TopicCommand"},
		{line: "kafka-run-class", code: 1, stderr: "usage: kafka-run-class"},
		{line: "kafka-connect", code: 2, stderr: "there is no script"},
	})
}

// TestCommandsOfComposeFiles covers the forms in which health checks and init containers call the scripts.
func TestCommandsOfComposeFiles(t *testing.T) {
	t.Parallel()
	const create = "kafka-topics.sh $B --create "
	runSteps(t, moldautest.Start(t).Addr(), []scriptStep{
		{line: "kafka-topics.sh --list --bootstrap-server=$ADDRESS --exclude-internal", stdout: `\n`},
		{line: "kafka-topics --bootstrap-server PLAINTEXT://$ADDRESS --describe --exclude-internal"},
		{line: "kafka-broker-api-versions.sh $B", stdout: `\S+ \(id: 1 rack: null .*\tFetch\(1\): .*\)\n`},
		{line: "kafka-cluster.sh cluster-id $B", stdout: `Cluster ID: \S+\n`},
		{line: create + "--topic a --partitions 2 --replication-factor 1", stdout: `Created topic a\.\n`},
		{line: create + "--if-not-exists --topic a"},
		{line: create + "--topic a", code: 1, stdout: `Error while .* : Topic 'a' already exists\.\n`},
		{line: create + "--topic b.c --config cleanup.policy=compact", stdout: `WARNING: .*\nCreated topic b\.c\.\n`},
		{line: "kafka-topics $B --list --exclude-internal", stdout: `a\nb\.c\n`},
		{line: "kafka-topics $B --alter --topic a --partitions 3"},
		{
			line: "kafka-topics $B --describe --topic a",
			stdout: `Topic: a\tTopicId: \S+\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: \S*\n` +
				`(\tTopic: a\tPartition: \d\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n){3}`,
		},
		{line: "kafka-console-producer --broker-list $ADDRESS -topic b.c --property parse.key=true", stdin: "k\tv\n"},
		{line: "kafka-get-offsets $B --topic-partitions a:1-,b.*", stdout: `a:1:0\na:2:0\nb\.c:0:1\n`},
		{line: "kafka-topics $B --delete --topic a,b.*"},
		{line: "kafka-topics $B --describe --topic a", code: 1, stdout: `.*Topic 'a' does not exist as expected\n`},
	})
}

func TestConsoleProducerAndConsumer(t *testing.T) {
	t.Parallel()
	const (
		produce = "kafka-console-producer $B --topic "
		consume = "kafka-console-consumer $B --topic t "
	)
	b := moldautest.Start(t, moldautest.WithTopic("t", 1), moldautest.WithTopic("small", 1, "max.message.bytes=20000"))
	small := strings.Repeat("0123456789\n", 3000)
	runSteps(t, b.Addr(), []scriptStep{
		{
			line:  produce + "t --property parse.headers=true --property parse.key=true --property null.marker=~",
			stdin: "h:1,g:~\tk\t1\r\n~\t~\t2\r~\t\t~",
		},
		{
			line: consume + "--from-beginning --max-messages 3 " +
				"--property print.key=true --property print.headers=true",
			stdout: `h:1,g:null\tk\t1\nNO_HEADERS\tnull\t2\nNO_HEADERS\t\tnull\n`, stderr: "a total of 3 messages",
		},
		{line: "kafka-console-consumer $B --whitelist t|u --from-beginning --max-messages 1", stdout: `1\n`},
		{line: consume + "--partition 0 --offset 1 --max-messages 1", stdout: `2\n`},
		{line: consume + "--timeout-ms 50", stderr: "TimeoutException"},
		{line: consume + "--from-beginning --value-deserializer LongDeserializer", code: 1, stderr: "is not 8"},
		// A group continues after the last record that was printed, not the last that was fetched.
		{line: consume + "--group g --from-beginning --max-messages 1", stdout: `1\n`},
		{line: consume + "--group g --from-beginning --max-messages 1", stdout: `2\n`},
		{
			line: consume + "--group h --from-beginning --max-messages 1 --timeout-ms 20000 " +
				"--command-property auto.commit.interval.ms=0",
			stdout: `1\n`,
		},
		// Records before an invalid line are delivered.
		{line: produce + "t --property parse.key=true", stdin: "k\t4\nbad\n", code: 1, stderr: "line number 2"},
		{line: "kafka-get-offsets $B --topic t", stdout: `t:0:4\n`},
		// Only the oversized record fails.
		{line: produce + "small", stdin: small + strings.Repeat("x", 30000) + "\n" + small, stderr: "RecordTooLarge"},
		{line: "kafka-get-offsets $B --topic small", stdout: `small:0:6000\n`},
		{line: produce + "small --sync --command-property max.request.size=2147483647", stdin: "1\n"},
		{line: produce + "small --timeout 100000", stdin: "1\n", code: 1, stderr: "invalid client configuration"},
		{line: consume + "--command-property fetch.max.wait.ms=1", code: 1, stderr: "invalid client configuration"},
		{line: produce + "small --sync", stdin: strings.Repeat("x", 30000), code: 1, stderr: "RecordTooLarge"},
	})
}

func TestConsoleConsumerCommitsThePositionAtWhichItStarted(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.Produce("t", "0", "1")
	ctx, interrupt := context.WithTimeout(t.Context(), must.Timeout)
	defer interrupt()
	b.Inject(moldautest.Fault{Delay: time.Millisecond, Match: func(kmsg.Request) bool {
		interrupt() // The consumer fetches only after it has found its position.
		return false
	}}, "Fetch")
	executeScript(ctx, "kafka-console-consumer --topic t --group g --bootstrap-server "+b.Addr(),
		nil, io.Discard, io.Discard)
	runSteps(t, b.Addr(), []scriptStep{
		{line: "kafka-consumer-groups $B --describe --group g", stdout: `.*\ng +t +0 +2 +2 +0 .*`},
	})
}

func TestConsoleProducerTimesOutWithoutAResponse(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.Inject(moldautest.Fault{Disconnect: true}, "Produce")
	runSteps(t, b.Addr(), []scriptStep{{
		line:  "kafka-console-producer $B --topic t --sync --command-property delivery.timeout.ms=1000",
		stdin: "1\n", code: 1, stderr: "timed out",
	}})
}

// notifyingWriter calls notify at its first write.
type notifyingWriter struct {
	once   sync.Once
	notify func()
}

func (w *notifyingWriter) Write(p []byte) (int, error) {
	w.once.Do(w.notify)
	return len(p), nil
}

func TestConsoleConsumerFollowsARecreatedTopic(t *testing.T) {
	testtier.RequireFull(t) // franz-go takes several seconds to report the deletion.
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1), moldautest.WithConfig("auto.create.topics.enable=false"))
	b.Produce("t", "old")
	recreate := &notifyingWriter{notify: func() {
		runSteps(t, b.Addr(), []scriptStep{{line: "kafka-topics $B --delete --topic t"}})
		b.CreateTopic("t", 1)
		b.Produce("t", "new")
	}}
	var stdout bytes.Buffer
	line := "kafka-console-consumer --topic t --from-beginning --max-messages 2 --timeout-ms 60000 --bootstrap-server "
	executeScript(t.Context(), line+b.Addr(), nil, io.MultiWriter(&stdout, recreate), io.Discard)
	if stdout.String() != "old\nnew\n" {
		t.Errorf("got %q, want the records of both topics", &stdout)
	}
}

// produceUntilDeletion starts kafka-console-producer, lets it write one record to the topic t, and deletes the topic.
// It returns the producer's input, and a function that closes the input and waits for the result.
func produceUntilDeletion(t *testing.T, b *moldautest.Broker, flags string) (io.Writer, func() (int, string)) {
	t.Helper()
	stdin, input := io.Pipe()
	var stderr bytes.Buffer
	exited := make(chan int, 1)
	go func() {
		line := "kafka-console-producer --topic t --property parse.key=true --bootstrap-server " + b.Addr()
		exited <- executeScript(t.Context(), line+" "+flags, stdin, io.Discard, &stderr)
		_ = stdin.Close()
	}()
	_, _ = io.WriteString(input, "a\told\n")
	b.WantRecords("t", "old")
	runSteps(t, b.Addr(), []scriptStep{{line: "kafka-topics $B --delete --topic t"}})
	return input, func() (int, string) {
		_ = input.Close()
		code := <-exited
		return code, stderr.String()
	}
}

func TestConsoleProducerFollowsARecreatedTopic(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		flags       string
		autoCreated bool
	}{
		"asynchronous":          {},
		"synchronous":           {flags: "--sync"},
		"created by the broker": {autoCreated: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := moldautest.Start(t, moldautest.WithTopic("t", 8))
			input, finish := produceUntilDeletion(t, b, test.flags)
			if !test.autoCreated {
				b.CreateTopic("t", 1)
			}
			// The records must arrive while the input is still open, and although the topic has fewer partitions.
			_, _ = io.WriteString(input, "a\t1\nb\t2\nc\t3\na\t4\n")
			b.WantRecords("t", "1", "2", "3", "4")
			if code, stderr := finish(); code != 0 || stderr != "" {
				t.Errorf("got exit code %d and stderr %q, want 0 and no message", code, stderr)
			}
		})
	}
}

func TestConsoleProducerWaitsForADeletedTopicUntilTheTimeout(t *testing.T) {
	testtier.RequireFull(t)
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1), moldautest.WithConfig("auto.create.topics.enable=false"))
	input, finish := produceUntilDeletion(t, b, "--sync --command-property delivery.timeout.ms=8000")
	start := time.Now()
	_, _ = io.WriteString(input, "a\tnew\n")
	code, stderr := finish()
	if waited := time.Since(start); code != 1 || !strings.Contains(stderr, "UnknownTopic") || waited < 7*time.Second {
		t.Errorf("got exit code %d and stderr %q after %v, want 1 and an unknown topic after 8s", code, stderr, waited)
	}
}

func TestTopicsWaitsForTheBrokerToStart(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.Kill()
	var stdout bytes.Buffer
	// The broker starts only after the script has warned about the failed connection.
	code := executeScript(t.Context(), "kafka-topics --list --topic t --bootstrap-server "+b.Addr(), nil, &stdout,
		&notifyingWriter{notify: b.Start})
	if code != 0 || stdout.String() != "t\n" {
		t.Errorf("got exit code %d and output %q, want the topic t", code, &stdout)
	}
}

func TestHealthChecksFailWithoutABroker(t *testing.T) {
	t.Parallel()
	config := writeFile(t, "default.api.timeout.ms=100")
	runSteps(t, "127.0.0.1:1", []scriptStep{
		{line: "kafka-broker-api-versions $B", code: 1, stderr: "127.0.0.1:1"},
		{line: "kafka-topics $B --list --command-config " + config, code: 1, stdout: ".*Timed out.*"},
		{line: "kafka-cluster cluster-id -C $ADDRESS -c " + config, code: 1, stderr: "TimeoutException"},
	})
}

func writeFile(t *testing.T, lines ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file.properties")
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestStorageFormatsOnce(t *testing.T) {
	t.Parallel()
	config := writeFile(t, "node.id=1", "process.roles=broker,controller", "controller.listener.names=CONTROLLER",
		"listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
		"controller.quorum.bootstrap.servers=localhost:9093", "log.dirs="+t.TempDir())
	format := "kafka-storage.sh format -t KZ8S2o4yRJW9xN0pP3oOrg --standalone -c " + config
	runSteps(t, "", []scriptStep{
		{line: "kafka-storage random-uuid", stdout: `[\w-]{22}\n`},
		{line: "kafka-storage info -c " + config, code: 1, stdout: `.*is not formatted\.\n\n`},
		{
			line:   format + " -r 4.0 --add-scram SCRAM-SHA-256=[name=a,password=b]",
			stdout: `Formatting dynamic metadata voter directory \S+ with metadata\.version 4\.0-IV3\.\n`,
		},
		{line: format, code: 1, stderr: "Use --ignore-formatted"},
		{line: format + " --ignore-formatted", stdout: `All of the log directories are already formatted\.\n`},
		{line: "kafka-storage info -c " + config, stdout: `.*\{cluster\.id=KZ8S2o4yRJW9xN0pP3oOrg, .*version=1\}\n\n`},
	})
}

func TestServerStartRunsMoldauStart(t *testing.T) {
	t.Parallel()
	var got string
	start := func(_ context.Context, _ *cmdline.Env, args []string) int {
		got = strings.Join(args, " ")
		return cmdline.ExitUsage
	}
	env := cmdline.NewEnv(nil, io.Discard, io.Discard)
	code := kafkascripts.Run(t.Context(), env, kafkascripts.Moldau{Execute: start}, "kafka-server-start.sh",
		strings.Fields("server.properties --override a=1 --override b"))
	if want := "start --override a=1 --override b= -- server.properties"; got != want || code != 1 {
		t.Errorf("ran %q with exit code %d, want %q and 1", got, code, want)
	}
}

// Each script either prints its help, or fails and names its replacement. All commands that they name must exist.
func TestBinaryActsAsTheScriptWhoseNameItHas(t *testing.T) {
	t.Parallel()
	root, quoted := newTree(), regexp.MustCompile(`'moldau ([^']*?)( --help)?'`)
	for _, link := range kafkascripts.LinkNames() {
		var out bytes.Buffer
		code := cli.MainAs("/usr/bin/"+link, []string{"--help"}, nil, &out, &out)
		name, text := strings.TrimSuffix(link, ".sh"), out.String()
		isReplaced := code == 1 && strings.HasPrefix(text, "Moldau does not include "+name+".\n  hint: ")
		commands := quoted.FindAllStringSubmatch(text, -1)
		if !isReplaced && !strings.HasPrefix(text, "usage: "+name+" ") || len(commands) == 0 {
			t.Errorf("%s --help printed %q with exit code %d", link, text, code)
		}
		for _, command := range commands {
			if _, rest, err := root.Find(strings.Fields(command[1])); err != nil || len(rest) > 0 {
				t.Errorf("%s names the command %s, which does not exist", link, command[0])
			}
		}
	}
}
