package kafkascripts

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// invocation is one run of a script. Except for warnf, its methods are not safe for concurrent use.
type invocation struct {
	options
	env    *cmdline.Env
	moldau Moldau
	script script
	// conn is nil until the script connects.
	conn *cmdline.Connection
	// cleanups run in reverse order when the script ends.
	cleanups []func()
	// writeErr is the first error of a write to standard output.
	writeErr error
	// warnMu serializes the writes of warnf.
	warnMu sync.Mutex
}

// run parses the command line, handles --help and --version, and runs the script.
func (in *invocation) run(ctx context.Context, args []string) error {
	var err error
	if in.script.name == runClassName {
		if in.script, args, err = selectClass(args); err != nil {
			return err
		}
	}
	if in.script.replacement != "" {
		return cmdline.WithHint(failf("Moldau does not include %s.", in.script.name), "%s", in.script.replacement)
	}
	in.options, err = parse(in.script, args)
	switch {
	case err != nil:
		return err
	case in.has("help") && in.script.syntax == argparse:
		in.printf("%s", usage(in.script, in.command))
		return in.writeErr
	case in.has("help"), len(args) == 0:
		// Kafka's tools that use JOpt Simple print their help to standard error and fail.
		_, _ = fmt.Fprint(in.env.Err, usage(in.script, in.command))
		return exitCode(cmdline.ExitFailure)
	case in.has("version"):
		in.println(kafkaRelease)
		return in.writeErr
	}
	if err := in.checkRequired(); err != nil {
		return err
	}
	run := in.script.run
	if in.command != nil {
		run = in.command.run
	}
	if run == nil {
		return usagef("too few arguments: name a subcommand")
	}
	err = run(ctx, in)
	return cmp.Or(err, in.writeErr)
}

func (in *invocation) close() {
	for _, cleanup := range slices.Backward(in.cleanups) {
		cleanup()
	}
}

// Write writes to standard output. A write error also makes the script fail when it ends, so callers may ignore it.
func (in *invocation) Write(p []byte) (int, error) {
	n, err := in.env.Out.Write(p)
	in.writeErr = cmp.Or(in.writeErr, err)
	return n, err
}

// printf writes to standard output. It adds no line ending.
func (in *invocation) printf(format string, args ...any) { _, _ = fmt.Fprintf(in, format, args...) }

// println writes a line to standard output.
func (in *invocation) println(line string) { in.printf("%s\n", line) }

// warnf writes a line to standard error.
func (in *invocation) warnf(format string, args ...any) {
	in.warnMu.Lock()
	defer in.warnMu.Unlock()
	_, _ = fmt.Fprintf(in.env.Err, format+"\n", args...)
}
