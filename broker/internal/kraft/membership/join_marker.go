package membership

import (
	"errors"
	"path/filepath"

	"moldau.dev/moldau/internal/base/vfs"
)

// joinMarkerFile is a file in the metadata log directory. It exists from the moment at which a controller decides to
// become a voter until it is one. The controller therefore keeps trying after a restart, but does not undo a later
// removal by the operator.
const joinMarkerFile = "join-quorum"

// MarkJoining makes a controller add itself to the voter set (see Member.MaintainVoter).
func MarkJoining(fsys vfs.FS, metadataDir string) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(metadataDir, joinMarkerFile), nil)
}

func isMarkedJoining(fsys vfs.FS, metadataDir string) (bool, error) {
	return vfs.Exists(fsys, filepath.Join(metadataDir, joinMarkerFile))
}

func unmarkJoining(fsys vfs.FS, metadataDir string) error {
	return errors.Join(vfs.RemoveIfExists(fsys, filepath.Join(metadataDir, joinMarkerFile)), fsys.SyncDir(metadataDir))
}
