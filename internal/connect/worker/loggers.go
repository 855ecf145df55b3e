package worker

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/kafka/config"
)

// RootLogger is the name of the worker's only logger.
//
// Differs from Kafka: /admin/loggers has only the root logger. Kafka has one for each Java class.
const RootLogger = "root"

// LogLevel returns the level of RootLogger (KIP-495).
func (w *Worker) LogLevel(ctx context.Context) api.LoggerLevel {
	level := slog.LevelError
	for _, lower := range []slog.Level{slog.LevelWarn, slog.LevelInfo, slog.LevelDebug} {
		if w.opts.Logger.Enabled(ctx, lower) {
			level = lower
		}
	}
	if w.opts.Level != nil {
		level = w.opts.Level.Level()
	}
	return api.LoggerLevel{Level: config.LogLevelName(level), LastModified: w.levelChanged.Load()}
}

// SetLogLevel sets the level of RootLogger on this worker, or on all running workers (KIP-976).
func (w *Worker) SetLogLevel(ctx context.Context, level string, isClusterWide bool) error {
	if _, ok := config.ParseLogLevel(level); !ok {
		return api.Errorf(http.StatusNotFound, "invalid log level '%s'.", level)
	}
	if w.opts.Level == nil {
		return api.Errorf(http.StatusBadRequest, "This worker shares the log of its node. Change the node's log level")
	}
	if !isClusterWide || w.IsDormant() {
		w.applyLevel(level)
		return nil
	}
	return w.change(ctx, func(*configState) ([]*kgo.Record, error) {
		return []*kgo.Record{newRecord(loggerPrefix+RootLogger, loggerValue{level})}, nil
	})
}

func (w *Worker) applyLevel(name string) {
	if level, ok := config.ParseLogLevel(name); ok && w.opts.Level != nil && level != w.opts.Level.Level() {
		w.opts.Level.Set(level)
		w.levelChanged.Store(new(time.Now().UnixMilli()))
	}
}
