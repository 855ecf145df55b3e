package registry

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// route is one operation of the API.
type route struct {
	method string
	// path holds the segments of the URL pattern. A segment in braces matches any value.
	path []string
	// permission is the ACL operation that the caller needs on the subject, or on the cluster if the path has no
	// subject.
	permission kmsg.ACLOperation
	handle     func(*call) (any, error)
	// byID is true if the route looks up a schema by its ID or GUID.
	byID bool
}

// These are the permissions that routes require. A handler whose route requires no permission must return only data
// that the caller may read.
const (
	none      = kmsg.ACLOperationUnknown
	read      = kmsg.ACLOperationRead
	write     = kmsg.ACLOperationWrite
	remove    = kmsg.ACLOperationDelete
	inspect   = kmsg.ACLOperationDescribeConfigs
	configure = kmsg.ACLOperationAlterConfigs
)

func routes() []route {
	on := func(pattern string, permission kmsg.ACLOperation, handle func(*call) (any, error)) route {
		method, path, _ := strings.Cut(pattern, " ")
		return route{method, segments(path), permission, handle, strings.Contains(path, "id}")}
	}
	always := func(resp any) func(*call) (any, error) { return func(*call) (any, error) { return resp, nil } }
	all := []route{
		on("GET /schemas/ids/{id}", none, (*call).schemaByID),
		on("GET /schemas/ids/{id}/schema", none, schemaTextOnly((*call).schemaByID)),
		on("GET /schemas/ids/{id}/subjects", none, (*call).subjectsOfID),
		on("GET /schemas/ids/{id}/versions", none, (*call).versionsOfID),
		on("GET /schemas/guids/{guid}", none, (*call).schemaByID),
		on("GET /schemas/guids/{guid}/ids", none, (*call).idsOfGUID),
		on("GET /schemas/types", none, always([]string{"JSON", "PROTOBUF", "AVRO"})),
		on("GET /schemas", none, (*call).listSchemas),
		on("GET /subjects", none, (*call).listSubjects),
		on("POST /subjects/{subject}", read, (*call).lookUp),
		on("DELETE /subjects/{subject}", remove, (*call).deleteSubject),
		on("GET /subjects/{subject}/metadata", read, (*call).versionByMetadata),
		on("GET /subjects/{subject}/versions", read, (*call).listVersions),
		on("POST /subjects/{subject}/versions", write, (*call).register),
		on("GET /subjects/{subject}/versions/{version}", read, (*call).showVersion),
		on("DELETE /subjects/{subject}/versions/{version}", remove, (*call).deleteVersion),
		on("GET /subjects/{subject}/versions/{version}/schema", read, schemaTextOnly((*call).showVersion)),
		on("GET /subjects/{subject}/versions/{version}/referencedby", read, (*call).referencedBy),
		on("POST /subjects/{subject}/versions/{version}/tags", write, (*call).retag),
		on("POST /compatibility/subjects/{subject}/versions", read, (*call).check),
		on("POST /compatibility/subjects/{subject}/versions/{version}", read, (*call).check),
		on("GET /contexts", none, (*call).listContexts),
		on("DELETE /contexts/{context}", configure, (*call).deleteContext),
		on("GET /v1/metadata/id", none, (*call).clusterIDs),
		on("GET /v1/metadata/version", none, always(object{"version": apiVersion, "commitId": "moldau"})),
		on("GET /v1/metadata/deployment", none, always(object{"attributes": []string{}})),
		on("GET /", none, always(object{})),
		on("POST /", none, always(object{})),
	}
	for _, scope := range []string{"", "/{subject}"} {
		all = append(all,
			on("GET /config"+scope, inspect, (*call).showConfig),
			on("PUT /config"+scope, configure, (*call).setConfig),
			on("DELETE /config"+scope, configure, (*call).deleteConfig),
			on("GET /mode"+scope, inspect, (*call).showMode),
			on("PUT /mode"+scope, configure, (*call).setMode),
			on("DELETE /mode"+scope, configure, (*call).deleteMode),
		)
	}
	return all
}

// apiVersion is the version of Confluent's registry whose API this package implements.
const apiVersion = "8.0.0"

// mediaTypes lists the supported content types. Responses use the first unless the Accept header names another.
var mediaTypes = []string{
	"application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json",
}

type object = map[string]any

// plainText is a response body that is written without JSON encoding.
type plainText string

func (r *registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	accept := req.Header.Get("Accept")
	w.Header().Set("Content-Type",
		mediaTypes[max(0, slices.IndexFunc(mediaTypes, func(t string) bool { return strings.Contains(accept, t) }))])
	var resp any
	c, err := r.newCall(req)
	if err == nil {
		resp, err = r.execute(c)
	}
	if e, ok := errors.AsType[*catalog.Error](err); ok {
		err = (*service.Error)(e)
	}
	if err != nil {
		service.WriteError(w, err)
		return
	}
	switch resp := resp.(type) {
	case listing:
		resp.write(w)
	case plainText:
		_, _ = io.WriteString(w, string(resp)) // A write error means that the client has disconnected.
	case nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		service.WriteJSON(w, http.StatusOK, resp)
	}
}

func segments(path string) []string {
	parts := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	for i, part := range parts {
		// Ignore the error, because net/http has already validated the percent-encoding.
		parts[i], _ = url.PathUnescape(part)
	}
	return parts
}

func contextName(segment string) string {
	return "." + strings.TrimPrefix(strings.Trim(segment, ":"), ".")
}

func (r *registry) newCall(req *http.Request) (_ *call, err error) {
	c := &call{
		ctx:             req.Context(),
		host:            r.host,
		identity:        service.IdentityOf(req),
		path:            segments(req.URL.EscapedPath()),
		query:           req.URL.Query(),
		acceptsV8Fields: strings.EqualFold(req.Header.Get("Confluent-Accept-Unknown-Properties"), "true"),
	}
	if len(c.path) > 2 && c.path[0] == "contexts" {
		c.context, c.path = contextName(c.path[1]), c.path[2:]
	}
	status := http.StatusNotFound
	for i := range r.routes {
		c.route = &r.routes[i]
		if !slices.EqualFunc(c.route.path, c.path, func(want, have string) bool {
			return want == have || want[0] == '{'
		}) {
			continue
		}
		status = http.StatusMethodNotAllowed
		if c.route.method == req.Method || c.route.method == http.MethodGet && req.Method == http.MethodHead {
			if req.ContentLength != 0 {
				c.body, err = io.ReadAll(io.LimitReader(req.Body, maxBody+1))
			}
			if len(c.body) > maxBody {
				err = cmp.Or(err, catalog.Errorf(catalog.TooLarge,
					"The request is larger than %d bytes: split the schema into several schemas that use references",
					maxBody))
			}
			return c, err
		}
	}
	return nil, statusError(status)
}

func statusError(status int) error {
	return service.Errorf(status, "HTTP %d %s", status, http.StatusText(status))
}
