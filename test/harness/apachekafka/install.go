package apachekafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// LibsVariable is the environment variable that names the directory of jars.
const LibsVariable = "KAFKA_LIBS"

// ErrNotInstalled indicates that Java or Apache Kafka's jars are missing.
var ErrNotInstalled = errors.New("cannot find Apache Kafka")

// These constants are the main classes of Apache Kafka's tools.
const (
	DumpLogSegments      = "org.apache.kafka.tools.DumpLogSegments"
	TopicCommand         = "org.apache.kafka.tools.TopicCommand"
	ConfigCommand        = "org.apache.kafka.tools.ConfigCommand"
	ConsumerGroupCommand = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
	QuorumCommand        = "org.apache.kafka.tools.MetadataQuorumCommand"
	ReassignCommand      = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
	ConsoleConsumer      = "org.apache.kafka.tools.consumer.ConsoleConsumer"
	MetadataShell        = "org.apache.kafka.shell.MetadataShell"
	ProducerPerformance  = "org.apache.kafka.tools.ProducerPerformance"
	ConsumerPerformance  = "org.apache.kafka.tools.ConsumerPerformance"
	StorageTool          = "kafka.tools.StorageTool"
	brokerClass          = "kafka.Kafka"
	toolsPackage         = "org.apache.kafka.tools."
)

// toolsDir is an optional subdirectory of KAFKA_LIBS with the jars of the command-line tools. The tools may come from a
// different release than the broker, and jars of two releases cannot share a class path.
const toolsDir = "tools"

// Install holds the paths of the java executable and of Apache Kafka's jars.
type Install struct {
	java, libs, tools string
}

// Find locates java (through JAVA_HOME, then PATH) and Apache Kafka's jars (through KAFKA_LIBS). If either is missing,
// the error wraps ErrNotInstalled.
func Find() (*Install, error) {
	libs := os.Getenv(LibsVariable)
	if libs == "" {
		return nil, fmt.Errorf("%w: %s is not set; run `make exchange` to download the jars",
			ErrNotInstalled, LibsVariable)
	}
	libs, err := filepath.Abs(libs)
	if err != nil {
		return nil, err
	}
	if jars, err := filepath.Glob(filepath.Join(libs, "kafka-server-*.jar")); err != nil || len(jars) == 0 {
		return nil, fmt.Errorf("%w: %s=%s contains no kafka-server jar", ErrNotInstalled, LibsVariable, libs)
	}
	java := filepath.Join(os.Getenv("JAVA_HOME"), "bin", "java")
	if os.Getenv("JAVA_HOME") == "" {
		if java, err = exec.LookPath("java"); err != nil {
			return nil, fmt.Errorf("%w: java not found: %w", ErrNotInstalled, err)
		}
	}
	i := &Install{java: java, libs: libs, tools: libs}
	if _, err := os.Stat(filepath.Join(libs, toolsDir)); err == nil {
		i.tools = filepath.Join(libs, toolsDir)
	}
	return i, nil
}

// Version returns the broker's release, which it takes from the name of the kafka-server jar.
func (i *Install) Version() string {
	jars, err := filepath.Glob(filepath.Join(i.libs, "kafka-server-[0-9]*.jar"))
	if err != nil || len(jars) == 0 {
		return "(unknown version)"
	}
	return strings.TrimSuffix(strings.TrimPrefix(filepath.Base(jars[0]), "kafka-server-"), ".jar")
}

// commonFlags reduce the memory use and startup time of a JVM, which suits short tests.
var commonFlags = []string{"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-Djava.awt.headless=true"}

// runClassFlags are the JVM flags that all of Apache Kafka's scripts share.
var runClassFlags = []string{
	"-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
	"-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true",
}

// StartScriptFlags are the JVM flags that Apache Kafka's start script uses. They are meant for benchmarks.
var StartScriptFlags = append([]string{"-Xmx1G", "-Xms1G"}, runClassFlags...)

// PerfTest returns a command that runs ProducerPerformance or ConsumerPerformance with the JVM flags of its script.
// The caller must start the command.
func (i *Install) PerfTest(ctx context.Context, class string, args ...string) *exec.Cmd {
	return i.jvm(ctx, i.tools, "", append([]string{"-Xmx512M"}, runClassFlags...), class, args...)
}

// Tool returns a command that runs a command-line tool. The caller must start the command.
func (i *Install) Tool(ctx context.Context, class string, args ...string) *exec.Cmd {
	return i.command(ctx, "", class, args...)
}

// command returns the command that runs a main class.
func (i *Install) command(ctx context.Context, log4j, class string, args ...string) *exec.Cmd {
	libs := i.libs
	if strings.HasPrefix(class, toolsPackage) {
		libs = i.tools
	}
	cmd := i.jvm(ctx, libs, log4j, slices.Concat([]string{"-Xmx512m"}, commonFlags), class, args...)
	cmd.Cancel = func() error { return cmd.Process.Kill() }
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// jvm returns the command that runs a main class with the given JVM flags.
func (i *Install) jvm(ctx context.Context, libs, log4j string, flags []string, class string, args ...string) *exec.Cmd {
	all := slices.Clone(flags)
	if log4j != "" {
		all = append(all, "-Dlog4j2.configurationFile="+log4j)
	}
	all = append(all, "-cp", filepath.Join(libs, "*"), class)
	return exec.CommandContext(ctx, i.java, append(all, args...)...)
}

// RunTool runs an Apache Kafka command-line tool and waits for it to exit. If the tool fails, the error includes the
// end of its output.
func (i *Install) RunTool(ctx context.Context, class string, args ...string) (stdout, stderr string, err error) {
	var out, errs bytes.Buffer
	cmd := i.Tool(ctx, class, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String(), errs.String(), fmt.Errorf("%s: %w\n%s%s",
			class[strings.LastIndex(class, ".")+1:], err, tail(out.String()), tail(errs.String()))
	}
	return out.String(), errs.String(), nil
}

// tail returns the last 8 KiB of s, to keep error messages readable.
func tail(s string) string {
	const limit = 8 << 10
	if len(s) > limit {
		return "...\n" + s[len(s)-limit:]
	}
	return s
}
