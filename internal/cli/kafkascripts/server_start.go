package kafkascripts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// serverStartScript corresponds to kafka-server-start.sh and the class kafka.Kafka.
func serverStartScript() script {
	return script{
		name:       "kafka-server-start",
		summary:    "Run a node with the properties file that is given as the argument.",
		equivalent: "moldau start",
		classes:    []string{"Kafka"},
		flags: []flag{
			{name: "daemon", help: "Run in the background, and write the log to $LOG_DIR/kafkaServer.out."},
			{name: "override", arg: "key=value", repeated: true, help: "A setting that replaces the one in the file."},
		},
		run: runServerStart,
	}
}

func runServerStart(ctx context.Context, in *invocation) error {
	switch {
	case len(in.positional) == 0 || in.positional[0] == "":
		return usagef("USAGE: kafka-server-start [-daemon] server.properties [--override property=value]*")
	case len(in.positional) > 1:
		return usagef("Found non argument parameters: %s", strings.Join(in.positional[1:], ","))
	}
	args := []string{"start"}
	for _, pair := range in.values("override") {
		key, value, _ := strings.Cut(pair, "=")
		args = append(args, "--override", key+"="+value)
	}
	args = append(args, "--", in.positional[0])
	if in.has("daemon") {
		return startDaemon(ctx, in, args)
	}
	env := *in.env
	env.Err = env.Out // Kafka logs to standard output.
	if in.moldau.Execute(ctx, &env, args) != cmdline.ExitOK {
		return exitCode(cmdline.ExitFailure)
	}
	return nil
}

// startDaemon runs this binary with args in a new session. Like Kafka's script, it does not wait for the node.
func startDaemon(ctx context.Context, in *invocation, args []string) error {
	binary, err := os.Executable()
	if err == nil {
		// Follow the link by which the script was called, or the child would run the script again.
		binary, err = filepath.EvalSymlinks(binary)
	}
	if err != nil {
		return fmt.Errorf("find the path of this binary: %w", err)
	}
	log, err := createDaemonLog(in.env.Getenv("LOG_DIR"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // Only the child writes to the file.
	cmd := exec.CommandContext(context.WithoutCancel(ctx), binary, args...)
	cmd.Args[0] = "moldau"
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = daemonProcAttr()
	if err := cmd.Start(); err != nil {
		return err
	}
	in.warnf("The node runs as process %d and logs to %s.", cmd.Process.Pid, log.Name())
	return cmd.Process.Release()
}

// createDaemonLog creates the log file in dir, or a temporary file if dir is empty. Kafka's default is a directory of
// its installation, which a single binary does not have.
func createDaemonLog(dir string) (*os.File, error) {
	if dir == "" {
		return os.CreateTemp("", "kafkaServer-*.out")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(dir, "kafkaServer.out"))
}
