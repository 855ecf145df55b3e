package loggers

import (
	"log/slog"
	"strings"
	"testing"
)

func TestLoggerHasTheLevelOfItsNearestAncestor(t *testing.T) {
	var out strings.Builder
	root := new(slog.LevelVar)
	tree := New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: root}), root)
	// The logger is derived before any level changes, as those of a running node are.
	logger := tree.Logger(ReplicaManager).With("partition", "events-0").WithGroup("fetch")
	for _, step := range []struct {
		name   string
		change func()
		want   slog.Level
	}{
		{"root applies by default", func() { tree.Set(Root, slog.LevelWarn) }, slog.LevelWarn},
		{"another branch has no effect", func() { tree.Set(ApacheKafka, slog.LevelError) }, slog.LevelWarn},
		{"a sibling has no effect", func() { tree.Set(ControllerServer, slog.LevelError) }, slog.LevelWarn},
		{"an ancestor overrides root", func() { tree.Set(Kafka, slog.LevelDebug) }, slog.LevelDebug},
		{"the own level overrides an ancestor", func() { tree.Set(ReplicaManager, slog.LevelError) }, slog.LevelError},
		{"the ancestor applies again", func() { tree.Unset(ReplicaManager) }, slog.LevelDebug},
		{"root applies again", func() { tree.Unset(Kafka) }, slog.LevelWarn},
	} {
		step.change()
		out.Reset()
		logger.Log(t.Context(), step.want-1, "Hidden")
		logger.Log(t.Context(), step.want, "Shown")
		if log := out.String(); strings.Contains(log, "Hidden") || !strings.Contains(log, "Shown partition=events-0") {
			t.Errorf("%s: got the log %q", step.name, log)
		}
		if got := tree.Level(ReplicaManager); got != step.want {
			t.Errorf("%s: got level %v, want %v", step.name, got, step.want)
		}
	}
}

func TestNoLoggerIsListedWithoutRootLevel(t *testing.T) {
	if names := New(slog.DiscardHandler, nil).Names(); names != nil {
		t.Errorf("got %v", names)
	}
}
