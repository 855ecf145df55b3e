package configs

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

const cordonedLogDirs = "cordoned.log.dirs"

// checkUncordon validates a change of cordoned.log.dirs that a client has sent directly to a controller. The controller
// does not know the broker's paths, so it accepts only the removal of entries (KIP-1066).
func checkUncordon(existing, next map[string]string) error {
	current := splitDirs(existing[cordonedLogDirs])
	for _, dir := range splitDirs(next[cordonedLogDirs]) {
		if !slices.Contains(current, dir) {
			return kafka.Errorf(kerr.InvalidConfig, "When updating %s via controllers, "+
				"the new value must be a subset of the current configuration value.", cordonedLogDirs)
		}
	}
	return nil
}

func splitDirs(list string) (dirs []string) {
	for dir := range strings.SplitSeq(list, ",") {
		dir = strings.TrimSpace(dir)
		if dir != "" {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
