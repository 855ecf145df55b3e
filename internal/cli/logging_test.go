package cli

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func TestLogFlagsSelectFormatAndLevel(t *testing.T) {
	for name, test := range map[string]struct {
		flags    logFlags
		variable string
		want     string // want is a substring of a logged warning, or the prefix of the expected error.
		level    slog.Level
	}{
		"text": {logFlags{format: "text"}, "", `level=WARN msg=disk took=5ms`, slog.LevelInfo},
		"json": {
			logFlags{format: "json", level: "debug"},
			"",
			`"level":"WARN","msg":"disk","took":"5ms"`,
			slog.LevelDebug,
		},
		"level from the variable of Kafka's image": {logFlags{format: "text"}, "ERROR", "", slog.LevelError},
		"the flag takes precedence over the variable": {
			logFlags{format: "text", level: "warn"},
			"ERROR",
			"WARN",
			slog.LevelWarn,
		},
		"no such format":              {logFlags{format: "xml"}, "", "--log-format xml: want text or json", 0},
		"no such level":               {logFlags{format: "text", level: "loud"}, "", "--log-level loud: want", 0},
		"no such level in a variable": {logFlags{format: "text"}, "loud", "$KAFKA_LOG4J_ROOT_LOGLEVEL loud: want", 0},
	} {
		var out bytes.Buffer
		logger, level, err := test.flags.newLogger(&out, func(string) string { return test.variable })
		if err != nil {
			if !strings.HasPrefix(err.Error(), test.want) || cmdline.ExitCode(err) != cmdline.ExitUsage {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		logger.Warn("disk", "took", 5*time.Millisecond)
		got := out.String()
		if !strings.Contains(got, test.want) || (test.want == "") != (got == "") || level.Level() != test.level {
			t.Errorf("%s: %q at %v", name, got, level)
		}
	}
}
