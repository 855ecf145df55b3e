package rest

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/service"
)

// place is the path of a resource of v3 below its cluster: collections and names, in turns.
type place []any

func (p place) and(more ...any) place { return slices.Concat(p, more) }

func (c *call) url(p place) string {
	link := service.BaseURL(c.r) + "/v3/clusters/" + c.clusterID
	for _, segment := range p {
		link += "/" + url.PathEscape(fmt.Sprint(segment))
	}
	return link
}

func (c *call) related(p place) object { return object{"related": c.url(p)} }

// relatedBroker is null for none.
func (c *call) relatedBroker(id int32) object {
	if id < 0 {
		return nil
	}
	return c.related(place{"brokers", id})
}

// resource adds to fields what all resources have.
func (c *call) resource(kind string, p place, fields object) object {
	name := "crn:///kafka=" + c.clusterID
	for pair := range slices.Chunk(p, 2) {
		if name += "/" + strings.TrimSuffix(fmt.Sprint(pair[0]), "s"); len(pair) == 2 {
			name += fmt.Sprint("=", pair[1])
		}
	}
	fields["kind"], fields["cluster_id"], fields["metadata"] = kind, c.clusterID, object{"self": c.url(p), "resource_name": name}
	return fields
}

// selects reports whether the path has that value for a name, or leaves it open.
func (c *call) selects(name string, value any) bool {
	named := c.r.PathValue(name)
	return named == "" || named == "-" || named == fmt.Sprint(value)
}

// list serves the resources that the path selects.
func list(kind string, find func(*call) ([]object, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		found, err := find(c)
		return object{
			"kind": kind + "List", "metadata": object{"self": service.BaseURL(c.r) + c.r.URL.RequestURI(), "next": nil}, "data": append([]object{}, found...),
		}, err
	}
}

// one serves the resource that the path names.
func one(find func(*call) ([]object, error)) func(*call) (any, error) {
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
	return service.Errorf(http.StatusNotFound, "There is no %s: the list above it tells what there is", c.r.URL.Path)
}
