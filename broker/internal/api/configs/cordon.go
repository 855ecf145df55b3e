package configs

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

const cordonedLogDirs = "cordoned.log.dirs"

// onlyCordonsOtherBroker reports whether the alteration of a broker changes nothing but cordoned.log.dirs, and does so
// for another node.
func (h *Handlers) onlyCordonsOtherBroker(a *alteration) bool {
	return a.resource.Name != "" && a.resource != h.nodeResource() && !a.legacy &&
		len(a.ops) == 1 && a.ops[0].Name == cordonedLogDirs
}

// checkUncordon validates a change of cordoned.log.dirs that a client has sent directly to a controller, usually
// because the broker is stopped. The controller does not know the broker's paths, so it accepts only the removal of
// entries (KIP-1066).
func checkUncordon(image *metadata.Image, a *alteration) error {
	existing := image.Config(a.resource)
	next, err := a.applyTo(existing)
	if err != nil {
		return err
	}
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
