package cli

import (
	"cmp"
	"io"
	"log/slog"
	"math"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/config"
)

// logLevelVariable is the environment variable that sets the log level in Apache Kafka's container image.
const logLevelVariable = "KAFKA_LOG4J_ROOT_LOGLEVEL"

// logFlags holds the values of --log-format and --log-level.
type logFlags struct{ format, level string }

func (l *logFlags) addFlags(env *cmdline.Env, cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.format, "log-format", "text", "log `format`: text or json")
	cmd.Flags().StringVar(&l.level, "log-level", "",
		"log `level`: trace, debug, info, warn, error or fatal (default $"+logLevelVariable+", or info)")
	env.CompleteFlag(cmd, "log-format",
		cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	env.CompleteFlag(cmd, "log-level", cobra.FixedCompletions(
		[]string{"trace", "debug", "info", "warn", "error", "fatal"}, cobra.ShellCompDirectiveNoFileComp))
}

// isSet reports whether the user has chosen a log format or a log level.
func (l *logFlags) isSet(cmd *cobra.Command, getenv func(string) string) bool {
	return cmd.Flags().Changed("log-format") || l.level != "" || getenv(logLevelVariable) != ""
}

// newLogger returns a logger that writes to w, and the variable through which its level can be changed.
func (l *logFlags) newLogger(w io.Writer, getenv func(string) string) (*slog.Logger, *slog.LevelVar, error) {
	level := new(slog.LevelVar)
	name, origin := l.level, "--log-level"
	if name == "" {
		name, origin = cmp.Or(getenv(logLevelVariable), "info"), "$"+logLevelVariable
	}
	at, ok := config.ParseLogLevel(strings.ToUpper(name))
	if !ok {
		return nil, nil, cmdline.Usagef("%s %s: want trace, debug, info, warn, error or fatal", origin, name)
	}
	level.Set(at)
	options := &slog.HandlerOptions{Level: level}
	switch l.format {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), level, nil
	case "json":
		options.ReplaceAttr = durationsWithUnits
		return slog.New(slog.NewJSONHandler(w, options)), level, nil
	default:
		return nil, nil, cmdline.Usagef("--log-format %s: want text or json", l.format)
	}
}

// durationsWithUnits formats durations in JSON logs as strings such as "5ms" instead of as nanoseconds.
func durationsWithUnits(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindDuration {
		a.Value = slog.StringValue(a.Value.Duration().String())
	}
	return a
}

// logRecorder keeps log lines of the level info and above in memory until it is stopped. The zero value is recording.
type logRecorder struct {
	level slog.LevelVar

	mu   sync.Mutex // mu guards text.
	text []byte
}

// handler returns a handler that writes to r in the text format.
func (r *logRecorder) handler() slog.Handler {
	return slog.NewTextHandler(r, &slog.HandlerOptions{Level: &r.level})
}

// Write implements io.Writer.
func (r *logRecorder) Write(line []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.text = append(r.text, line...)
	return len(line), nil
}

// stop ends the recording, and removes and returns its lines.
func (r *logRecorder) stop() []byte {
	r.level.Set(math.MaxInt32)
	r.mu.Lock()
	defer r.mu.Unlock()
	text := r.text
	r.text = nil
	return text
}
