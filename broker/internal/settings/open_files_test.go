package settings

import (
	"testing"

	"moldau.dev/moldau/broker/internal/storage/segment"
)

func TestFileDescriptorBudgetsAddUpToProcessLimit(t *testing.T) {
	for _, limit := range []FileLimit{128, 256, 1024, 4096, 20_000, 1 << 20} {
		clients, controllers := limit.Connections()
		sum := limit.Logs() + limit.HTTP() + reservedFiles + clients.Connections + controllers.Connections
		if sum != int(limit) {
			t.Errorf("the shares add up to %d, want %d", sum, limit)
		}
		if limit.Logs() < 32 || limit.HTTP() < 16 || clients.Connections < 28 || controllers.Connections < 4 ||
			clients.Limit != int(limit) {
			t.Errorf("limit %d: a share is too small: logs %d, HTTP %d, clients %+v, controllers %+v",
				limit, limit.Logs(), limit.HTTP(), clients, controllers)
		}
	}
	unlimited := FileLimit(0)
	if clients, _ := unlimited.Connections(); unlimited.Logs() != segment.DefaultMaxOpen || clients.Connections != 0 {
		t.Errorf("without a limit: got %d log files and %+v, want the defaults", unlimited.Logs(), clients)
	}
}
