// Package spool is an example of a source connector. It writes each file that appears in a directory to a topic, with
// the file's name as the key and its contents as the value. Create a file under another name and then rename it, so
// that the connector never sees a part of it.
package spool

import (
	"context"
	"path/filepath"
	"time"

	"moldau.dev/moldau/connect"
)

// Plugins describes the connector to a worker.
func Plugins() []connect.Plugin {
	return []connect.Plugin{{
		Class: "com.example.SpoolSourceConnector",
		Doc:   "Writes each new file in a directory to a topic.",
		Settings: []connect.Setting{
			{Name: "pattern", Required: true, Doc: "The files to read, such as inbox/*.xml."},
			{Name: "topic", Required: true, Doc: "The topic to write to."},
		},
		IsExactlyOnce: true,
		NewSource: func(c *connect.Config) (connect.Source, error) {
			if err := c.Files.Check(c.String("pattern")); err != nil {
				return nil, connect.Invalidf("pattern", "%w", err)
			}
			return &source{files: c.Files, pattern: c.String("pattern"), topic: c.String("topic")}, nil
		},
	}}
}

type source struct {
	files          connect.Files
	pattern, topic string
	task           *connect.SourceTask
	// isRead has the path of each file that this task or an earlier one has read.
	isRead map[string]bool
	// pending lists the files that the latest scan has found, and that have not been read.
	pending []string
}

// Open continues after the stored offsets, of which there is one for each file.
func (s *source) Open(_ context.Context, task *connect.SourceTask) error {
	s.task, s.isRead = task, map[string]bool{}
	for _, offset := range task.Offsets {
		if path, ok := offset.Partition["path"].(string); ok {
			s.isRead[path] = true
		}
	}
	return nil
}

// Poll returns the next file. The worker stores its record and its offset in one transaction.
func (s *source) Poll(ctx context.Context) (connect.Batch, error) {
	if err := s.awaitFiles(ctx); err != nil {
		return connect.Batch{}, err
	}
	path := s.pending[0]
	contents, err := s.files.ReadFile(path)
	if err != nil {
		return connect.Batch{}, err
	}
	s.pending, s.isRead[path] = s.pending[1:], true
	return connect.Batch{
		Records: []connect.Record{{
			Topic: s.topic, Key: connect.Data{Value: filepath.Base(path)}, Value: connect.Data{Value: contents},
		}},
		Offsets: []connect.Offset{{Partition: map[string]any{"path": path}, Offset: map[string]any{"read": true}}},
	}, nil
}

// awaitFiles scans the directory until it has a new file for this task.
func (s *source) awaitFiles(ctx context.Context) error {
	for delay := time.Duration(0); len(s.pending) == 0; delay = time.Second {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return ctx.Err()
		}
		paths, err := s.files.Glob(s.pattern)
		if err != nil {
			return err
		}
		for _, path := range paths {
			if !s.isRead[path] && s.task.Owns(path) {
				s.pending = append(s.pending, path)
			}
		}
		s.task.Monitor.SetActivity("Watching " + s.pattern)
	}
	return nil
}

func (*source) Close() error { return nil }
