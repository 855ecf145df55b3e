package broker

import (
	"testing"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/storage/segment"
)

func TestOpenFilesAreShared(t *testing.T) {
	for _, limit := range []openFiles{128, 256, 1024, 4096, 20_000, 1 << 20} {
		clients, controllers := limit.connections(api.Broker), limit.connections(api.Controller)
		if sum := limit.logs() + limit.http() + ownFiles + clients.Connections + controllers.Connections; sum != int(limit) {
			t.Errorf("of %d files, %d are given away", limit, sum)
		}
		if limit.logs() < 32 || limit.http() < 16 || clients.Connections < 28 || controllers.Connections < 4 || clients.Limit != int(limit) {
			t.Errorf("of %d files, logs have %d, HTTP %d, clients %+v and controllers %+v", limit, limit.logs(), limit.http(), clients, controllers)
		}
	}
	if none := openFiles(0); none.logs() != segment.DefaultMaxOpen || none.connections(api.Broker).Connections != 0 {
		t.Error("without a limit there is one")
	}
}
