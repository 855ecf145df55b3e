package subprocess

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync/atomic"

	"golang.org/x/time/rate"

	"moldau.dev/moldau/internal/base/human"
)

// These constants limit the log of one child.
const (
	logLinesPerSecond = 50
	LogBurst          = 500
	maxLogTextBytes   = 8 << 10
)

// LogEntry is a log record whose attributes have been formatted.
type LogEntry struct {
	Level   slog.Level
	Message string
	Attrs   [][2]string
}

// Log writes the entry to a logger.
func (e *LogEntry) Log(logger *slog.Logger) {
	attrs := make([]slog.Attr, len(e.Attrs))
	for i, a := range e.Attrs {
		attrs[i] = slog.String(a[0], a[1])
	}
	//nolint:sloglint // The child chose the message.
	logger.LogAttrs(context.Background(), e.Level, e.Message, attrs...)
}

// LogItem writes an item that holds a LogEntry to a logger. It returns an error if the item is malformed.
func LogItem(logger *slog.Logger, data []byte) error {
	var e LogEntry
	if err := json.Unmarshal(data, &e); err != nil {
		return err
	}
	e.Log(logger)
	return nil
}

// logHandler is a slog.Handler that limits the rate and the size of records, and removes their secrets.
type logHandler struct {
	*logOutput
	group string
	attrs [][2]string
}

// logOutput is the state that a logHandler shares with the handlers that are derived from it.
type logOutput struct {
	level   slog.Leveler
	redact  func(string) string
	emit    func(*LogEntry)
	limiter *rate.Limiter
	omitted atomic.Int64
}

// NewLogger returns a logger that passes its records to emit, after redact has removed the secrets from their texts.
func NewLogger(level slog.Leveler, redact func(string) string, emit func(*LogEntry)) *slog.Logger {
	limiter := rate.NewLimiter(logLinesPerSecond, LogBurst)
	return slog.New(logHandler{logOutput: &logOutput{level: level, redact: redact, emit: emit, limiter: limiter}})
}

func (h logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= h.level.Level()
}

func (h logHandler) WithGroup(name string) slog.Handler {
	h.group += name + "."
	return h
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.attrs = slices.Clip(h.attrs)
	for _, a := range attrs {
		h.add(a)
	}
	return h
}

func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	if !h.limiter.Allow() {
		h.omitted.Add(1)
		return nil
	}
	h.attrs = slices.Clip(h.attrs)
	r.Attrs(h.add)
	if n := h.omitted.Swap(0); n > 0 {
		h.add(slog.Int64("omitted.lines", n))
	}
	h.emit(&LogEntry{Level: r.Level, Message: h.clean(r.Message), Attrs: h.attrs})
	return nil
}

func (h *logHandler) add(a slog.Attr) bool {
	h.attrs = append(h.attrs, [2]string{h.group + a.Key, h.clean(a.Value.Resolve().String())})
	return true
}

// clean removes the secrets before it shortens a text, so that no part of a secret remains.
func (o *logOutput) clean(text string) string {
	text = o.redact(text)
	if len(text) > maxLogTextBytes {
		return human.Truncate(text, maxLogTextBytes) + "..."
	}
	return text
}

// LevelOf returns the lowest level that a logger writes.
func LevelOf(logger *slog.Logger) slog.Level {
	level := slog.LevelDebug
	for level <= slog.LevelError && !logger.Enabled(context.Background(), level) {
		level++
	}
	return level
}
