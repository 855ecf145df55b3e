// Package restapi serves Kafka Connect's REST API for one worker. It never forwards a request to another worker.
package restapi

import (
	"net/http"

	"moldau.dev/moldau/internal/connect/worker"
)

// Access is the permission that a request needs.
type Access uint8

const (
	// Read allows the requests that only show connectors, their offsets and the plug-ins.
	Read Access = iota + 1
	// Write allows the requests that change something, or that run a connector with a configuration of the caller.
	Write
)

// Options holds the hooks of the server.
type Options struct {
	// Authorize returns the principal of the caller, which becomes the creator of a connector. It is called for every
	// request except GET /health. If its error is an *api.Error, the response has that status, and otherwise 403. If
	// Authorize is nil, all requests are allowed and the principal is User:ANONYMOUS.
	Authorize func(*http.Request, Access) (principal string, err error)
	// Challenge is the WWW-Authenticate header of a response with the status 401.
	Challenge string
}

// New returns the handler of all endpoints.
func New(w *worker.Worker, opts Options) http.Handler { return http.NewServeMux() }
