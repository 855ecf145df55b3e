package rest

import (
	"net/http"
	"path"
	"strings"

	"moldau.dev/moldau/internal/service"
)

// Definition describes the REST proxy as an HTTP service.
func Definition() service.Definition {
	return service.Definition{
		Name:        service.REST,
		Title:       "REST proxy",
		Path:        "/rest",
		ListenerKey: "moldau.rest.listener",
		Open:        Open,
		// Other brokers must be able to relay requests, because a consumer instance exists only on the node that
		// created it.
		Relayable: true,
		IsStream:  isRecordStream,
	}
}

// isRecordStream reports whether r is the streaming produce request of API v3. It matches the escaped path, as the
// router does, so %2F does not separate segments.
func isRecordStream(r *http.Request) bool {
	route := strings.TrimPrefix(path.Clean(r.URL.EscapedPath()), "/kafka")
	// Ignore the error, because the path pattern is a valid constant.
	matches, _ := path.Match("/v3/clusters/*/topics/*/records", route)
	return matches && r.Method == http.MethodPost
}
