package config

import "log/slog"

// logLevels maps the log levels of KIP-412 to slog levels, most severe first.
var logLevels = []struct {
	name  string
	level slog.Level
}{
	{"FATAL", slog.LevelError + 4},
	{"ERROR", slog.LevelError},
	{"WARN", slog.LevelWarn},
	{"INFO", slog.LevelInfo},
	{"DEBUG", slog.LevelDebug},
	{"TRACE", slog.LevelDebug - 4},
}

// ParseLogLevel returns the slog level for an upper-case Kafka log level name.
func ParseLogLevel(name string) (level slog.Level, ok bool) {
	for _, l := range logLevels {
		if l.name == name {
			return l.level, true
		}
	}
	return 0, false
}

// LogLevelName returns the least severe Kafka log level that is enabled at the given slog level.
func LogLevelName(level slog.Level) string {
	name := logLevels[0].name
	for _, l := range logLevels {
		if level <= l.level {
			name = l.name
		}
	}
	return name
}
