package scrub

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
)

// CheckpointFile is the name of the file that holds a checkpoint as JSON. It is in the first log directory that is
// online. Apache Kafka ignores it.
const CheckpointFile = "moldau.scrub-checkpoint"

// checkpoint is the state that survives a restart. It only saves work: without it, the scrub starts from the beginning
// and finds the damage again.
type checkpoint struct {
	schedule
	// Damaged lists the base offsets of the damaged segments, which are verified again right after a start.
	Damaged []position `json:"damaged,omitempty"`
}

// emptyCheckpoint is the encoding of a zero checkpoint, which needs no file.
const emptyCheckpoint = "{}"

func (s *Scrubber) checkpointPath() (string, bool) {
	dirs := s.options.Logs.OnlineDirs()
	if len(dirs) == 0 {
		return "", false
	}
	return filepath.Join(dirs[0], CheckpointFile), true
}

func (s *Scrubber) loadCheckpoint() {
	s.saved = []byte(emptyCheckpoint)
	path, ok := s.checkpointPath()
	if !ok {
		return
	}
	var c checkpoint
	text, err := vfs.ReadFile(s.options.FS, path)
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.options.Logger.Warn("Cannot read the checkpoint of the scrub, so the scrub starts from the beginning",
				"file", path, "error", err)
		}
		return
	}
	s.saved = text
	s.mu.Lock()
	s.schedule = c.schedule
	s.mu.Unlock()
	for _, p := range c.Damaged {
		if l, ok := s.options.Logs.Log(p.topicPartition()); ok {
			s.suspect(l, p.Offset)
		}
	}
}

// saveCheckpoint writes the checkpoint if it has changed.
func (s *Scrubber) saveCheckpoint() {
	s.saveMu.Lock()
	defer s.saveMu.Unlock()
	text, _ := json.Marshal(s.checkpoint()) // A checkpoint has no value that JSON cannot encode.
	path, ok := s.checkpointPath()
	if !ok || bytes.Equal(text, s.saved) {
		return
	}
	if err := vfs.WriteFileAtomic(s.options.FS, path, text); err != nil {
		// The log manager reports a full or failed disk.
		s.options.Logger.Debug("Cannot write the checkpoint of the scrub", "file", path, "error", err)
		return
	}
	s.saved = text
}

func (s *Scrubber) checkpoint() checkpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := checkpoint{schedule: s.schedule}
	for key := range s.cases {
		c.Damaged = append(c.Damaged, positionIn(key.log.TopicPartition(), key.base))
	}
	for key, verified := range s.suspects {
		if verified.IsZero() && s.cases[key] == nil {
			c.Damaged = append(c.Damaged, positionIn(key.log.TopicPartition(), key.base))
		}
	}
	sorts.SortFunc(c.Damaged, func(a, b position) int {
		return cmp.Or(a.topicPartition().Compare(b.topicPartition()), cmp.Compare(a.Offset, b.Offset))
	})
	return c
}
