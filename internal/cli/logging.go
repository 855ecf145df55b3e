package cli

import (
	"cmp"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/config"
)

// logLevelVariable names the level in Apache Kafka's container image.
const logLevelVariable = "KAFKA_LOG4J_ROOT_LOGLEVEL"

// logging is how a node logs.
type logging struct{ format, level string }

func (l *logging) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.format, "log-format", "text", "`format` of the log: text or json")
	cmd.Flags().StringVar(&l.level, "log-level", "", "`level` of the log: trace, debug, info, warn, error or fatal (default info, or what $"+logLevelVariable+" says)")
	// The flags were added above.
	_ = cmd.RegisterFlagCompletionFunc("log-format", cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions([]string{"trace", "debug", "info", "warn", "error", "fatal"}, cobra.ShellCompDirectiveNoFileComp))
}

// open returns the logger that writes to w, and its level, which may be changed.
func (l *logging) open(w io.Writer, getenv func(string) string) (*slog.Logger, *slog.LevelVar, error) {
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

// durationsWithUnits has JSON say "5ms", as text does, and not a number of nanoseconds.
func durationsWithUnits(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindDuration {
		a.Value = slog.StringValue(a.Value.Duration().String())
	}
	return a
}
