package registry

import (
	"strings"
	"testing"

	"moldau.dev/moldau/internal/service"
)

func TestOneClientCannotStarveOthersOnAnyRoute(t *testing.T) {
	var patterns []string
	for _, r := range routes() {
		patterns = append(patterns, r.method+" /"+strings.Join(r.path, "/"))
	}
	start(t, 1)[0].AttackService(t, service.Services{Definition()}, service.Registry, "/subjects", patterns)
}
