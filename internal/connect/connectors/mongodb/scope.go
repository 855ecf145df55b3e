package mongodb

import (
	"crypto/sha256"
	"fmt"

	"moldau.dev/moldau/connect"
)

// checkScope raises an alert if the settings select other documents than those that the connector has copied. It
// returns the offset that records the selection, or nil if that is stored. isNew is true if the copy has not ended.
func (s *source) checkScope(isNew bool) []connect.Offset {
	hash := sha256.Sum256(fmt.Appendf(nil, "%q", []string{
		s.database, s.collection, s.config.String("pipeline"), s.config.String(copyPipelineSetting),
		s.config.String(copyNamespaceSetting),
	}))
	scope := connect.Offset{
		Partition: map[string]any{"scope": s.partitionName()},
		Offset:    map[string]any{"hash": fmt.Sprintf("%x", hash[:8])},
	}
	stored := s.task.Offset(scope.Partition)
	if stored == nil || isNew {
		return []connect.Offset{scope}
	}
	if stored["hash"] != scope.Offset["hash"] {
		s.task.Monitor.SetAlert("documents_not_copied", "The settings that select documents have changed since the "+
			"copy, so the existing documents of added collections are missing. To copy all documents again, stop the "+
			"connector and reset its offsets. If none are missing, delete only the offset with the field scope.")
	}
	return nil
}
