package rest

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/service"
)

// resourcePath is the path of a v3 resource relative to its cluster. Its segments alternate between collection names
// and IDs.
type resourcePath []any

func (p resourcePath) join(more ...any) resourcePath { return slices.Concat(p, more) }

func (c *call) url(p resourcePath) string {
	link := service.BaseURL(c.r) + "/v3/clusters/" + c.clusterID
	for _, segment := range p {
		link += "/" + url.PathEscape(fmt.Sprint(segment))
	}
	return link
}

func (c *call) related(p resourcePath) object { return object{"related": c.url(p)} }

// relatedBroker returns a link to a broker. It returns nil, which JSON encodes as null, for a negative broker ID.
func (c *call) relatedBroker(id int32) object {
	if id < 0 {
		return nil
	}
	return c.related(resourcePath{"brokers", id})
}

// resource adds the fields that all v3 resources have (kind, cluster_id and metadata) to fields and returns it.
func (c *call) resource(kind string, p resourcePath, fields object) object {
	name := "crn:///kafka=" + c.clusterID
	for pair := range slices.Chunk(p, 2) {
		name += "/" + strings.TrimSuffix(fmt.Sprint(pair[0]), "s")
		if len(pair) == 2 {
			name += fmt.Sprint("=", pair[1])
		}
	}
	fields["kind"] = kind
	fields["cluster_id"] = c.clusterID
	fields["metadata"] = object{
		"self":          c.url(p),
		"resource_name": name,
	}
	return fields
}

// selects reports whether the URL path parameter with the given name matches value. A parameter that is "-" or absent
// matches every value.
func (c *call) selects(name string, value any) bool {
	named := c.r.PathValue(name)
	return named == "" || named == "-" || named == fmt.Sprint(value)
}

// listHandler returns a handler that responds with the list of resources that find returns.
func listHandler(kind string, find func(*call) ([]object, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		found, err := find(c)
		return object{
			"kind":     kind + "List",
			"metadata": object{"self": service.BaseURL(c.r) + c.r.URL.RequestURI(), "next": nil},
			"data":     append([]object{}, found...),
		}, err
	}
}

// itemHandler returns a handler that responds with the only resource that find returns, or with 404.
func itemHandler(find func(*call) ([]object, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		found, err := find(c)
		if err != nil {
			return nil, err
		}
		if len(found) != 1 {
			return nil, c.notFound()
		}
		return found[0], nil
	}
}

func (c *call) notFound() error {
	return service.Errorf(http.StatusNotFound,
		"%s was not found: request the parent collection to list the existing resources", c.r.URL.Path)
}
