package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// CleanShutdownFile is the name of the clean-shutdown marker in each log directory.
const CleanShutdownFile = ".kafka_cleanshutdown"

// NoBrokerEpoch indicates that the clean-shutdown marker is missing or has no broker epoch.
const NoBrokerEpoch kafka.BrokerEpoch = -1

// WriteCleanShutdown writes the clean-shutdown marker atomically and durably. The caller must first sync all logs in
// the directory.
func WriteCleanShutdown(fsys vfs.FS, dir string, epoch kafka.BrokerEpoch) error {
	text := fmt.Sprintf(`{"version":0,"brokerEpoch":%d}`, epoch)
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, CleanShutdownFile), []byte(text))
}

// ReadCleanShutdown reports whether the directory was shut down cleanly, and returns the broker epoch at that time. As
// in Apache Kafka, the presence of the file is sufficient. A file that cannot be parsed yields NoBrokerEpoch, because
// Kafka versions before 3.8 left it empty.
func ReadCleanShutdown(fsys vfs.FS, dir string) (epoch kafka.BrokerEpoch, clean bool, err error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, CleanShutdownFile))
	if errors.Is(err, fs.ErrNotExist) {
		return NoBrokerEpoch, false, nil
	}
	if err != nil {
		return NoBrokerEpoch, false, err
	}
	return parseCleanShutdown(data), true, nil
}

func parseCleanShutdown(data []byte) kafka.BrokerEpoch {
	var content struct {
		BrokerEpoch *int64 `json:"brokerEpoch"`
	}
	if json.Unmarshal(data, &content) != nil || content.BrokerEpoch == nil {
		return NoBrokerEpoch
	}
	return kafka.BrokerEpoch(*content.BrokerEpoch)
}

// RemoveCleanShutdown durably removes the clean-shutdown marker, if it exists. It must return before the first write to
// the directory's logs. Otherwise a power failure could restore the marker, and torn files would not be recovered.
func RemoveCleanShutdown(fsys vfs.FS, dir string) error {
	if err := vfs.RemoveIfExists(fsys, filepath.Join(dir, CleanShutdownFile)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}
