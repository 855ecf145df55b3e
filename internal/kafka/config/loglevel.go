package config

import "log/slog"

// logLevels are the levels of KIP-412, from the most severe on, and what they are in slog.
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

// ParseLogLevel returns the level of one of Kafka's names, in upper case.
func ParseLogLevel(name string) (level slog.Level, ok bool) {
	for _, l := range logLevels {
		if l.name == name {
			return l.level, true
		}
	}
	return 0, false
}

// LogLevelName gives Kafka's name of a level: that of the least severe lines it shows.
func LogLevelName(level slog.Level) string {
	name := logLevels[0].name
	for _, l := range logLevels {
		if level <= l.level {
			name = l.name
		}
	}
	return name
}
