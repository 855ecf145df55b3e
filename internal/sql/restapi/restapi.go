// Package restapi serves ksqlDB's REST and WebSocket APIs over an api.Engine, and the endpoint of package wire.
//
// The package runs in the broker's process. It therefore only splits scripts into statements, and leaves all parsing to
// the engine. The host has authenticated each request, and the engine authorizes it.
//
// In ksqlDB: ServerVerticle, KsqlResource, WSQueryEndpoint.
package restapi

import (
	"context"
	"io"
	"net/http"

	lru "github.com/hashicorp/golang-lru/v2"

	"moldau.dev/moldau/internal/base/locked"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/restapi/wire"
)

// Options configures the API. All functions are required.
type Options struct {
	Engine api.Engine
	// ServiceID and Address identify the SQL service, and this engine within it.
	ServiceID, Address string
	// IsReadOnly rejects all changes.
	IsReadOnly bool
	// ClusterID returns the ID of the Kafka cluster.
	ClusterID func(context.Context) (string, error)
	// IsHealthy reports whether the engine can execute statements.
	IsHealthy func() bool
	// User returns the authenticated user of a request.
	User func(*http.Request) api.User
	// NewStream removes the time limits of a request, and returns a writer that fails if the client stalls.
	NewStream func(http.ResponseWriter) Stream
	// NewBody returns the body of a request for which IsStream is true.
	NewBody func(*http.Request) Body
}

// Stream is the body of a response.
type Stream interface {
	io.Writer
	Flush() error
}

// Body is an unbounded request body. It limits the bytes that are read between two calls of Release.
type Body interface {
	io.Reader
	Release()
}

// IsStream reports whether the body of a request is unbounded.
func IsStream(r *http.Request) bool { return r.URL.Path == "/inserts-stream" }

// maxCommands and maxCommandBytes limit the number and the size of the commands whose status is kept.
const maxCommands, maxCommandBytes = 4096, 2 << 10

type server struct {
	Options
	// commands holds the status of the latest changes that this process has executed.
	commands *lru.Cache[ownedID, object]
	// pushQueries has the function that cancels each running push query.
	pushQueries locked.Map[ownedID, context.CancelCauseFunc]
}

// ownedID is the ID of a query or a command, with the only principal that may use it.
type ownedID struct{ principal, id string }

// object is a JSON object.
type object = map[string]any

// New returns the handler of all endpoints.
func New(opts Options) http.Handler {
	s := &server{Options: opts}
	s.commands, _ = lru.New[ownedID, object](maxCommands) // It fails only for a size below 1.
	mux := http.NewServeMux()
	// A function returns an error only if it has sent nothing.
	for pattern, serve := range map[string]func(*response, *http.Request) error{
		"POST " + wire.Path:             s.serveStatements,
		"POST /ksql":                    s.serveKSQL,
		"POST /query":                   s.serveQuery,
		"POST /query-stream":            s.serveQueryStream,
		"POST /inserts-stream":          s.serveInserts,
		"POST /close-query":             s.serveCloseQuery,
		"GET /ws/query":                 s.serveWebSocket,
		"GET /{$}":                      s.serveInfo,
		"GET /info":                     s.serveInfo,
		"GET /healthcheck":              s.serveHealth,
		"GET /clusterStatus":            s.serveClusterStatus,
		"GET /status":                   s.serveStatuses,
		"GET /status/{id...}":           s.serveStatus,
		"GET /is_valid_property/{name}": serveIsValidProperty,
		"GET /v1/metadata":              s.serveMetadata,
		"GET /v1/metadata/id":           s.serveMetadata,
		"/":                             serveNotFound,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			resp := &response{w: w, stream: s.NewStream(w), status: http.StatusOK}
			defer resp.close()
			if err := serve(resp, r); err != nil {
				body := toErrorBody(r.Context(), err)
				_ = resp.reply(body.Code/100, body) // An error means that the client has disconnected.
			}
		})
	}
	return mux
}

// serveNotFound handles all other requests.
//
// Differs from ksqlDB: there is no /ksql/terminate, because the SQL service is part of a node. Use TERMINATE ALL and
// DROP instead. The endpoints /heartbeat and /lag, which ksqlDB's servers use among themselves, do not exist either.
func serveNotFound(_ *response, r *http.Request) error {
	return errorf(codeNotFound, "The SQL API has no endpoint %s %.100s. Send statements to POST /ksql, and queries to "+
		"POST /query-stream.", r.Method, r.URL.Path)
}
