// Package memregistry is a schema registry in memory. It serves only the requests of package format, and does not
// check compatibility. The real registry cannot run without a broker.
package memregistry

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/httperror"
)

// Registry holds the versions of subjects. The zero Registry is empty. It is not safe for concurrent use.
type Registry struct {
	versions []Version
}

// Version is a version of a subject, in the JSON form of the registry's API.
type Version struct {
	Subject    string      `json:"subject"`
	Version    int         `json:"version"`
	ID         int         `json:"id"`
	Type       string      `json:"schemaType"`
	Text       string      `json:"schema"`
	References []Reference `json:"references,omitempty"`
}

// Reference is the import of another subject's version under a name.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// Register adds v to its subject, unless the subject already has the schema, and returns the stored version. If v.ID
// is 0, the version gets the ID of an equal schema, or else a new one.
func (r *Registry) Register(v Version) Version {
	v.Version = 1
	lastID := 0
	for _, other := range r.versions {
		isEqual := other.Type == v.Type && other.Text == v.Text && slices.Equal(other.References, v.References)
		switch {
		case isEqual && other.Subject == v.Subject:
			return other
		case other.Subject == v.Subject:
			v.Version++
		case isEqual && v.ID == 0:
			v.ID = other.ID
		}
		lastID = max(lastID, other.ID)
	}
	if v.ID == 0 {
		v.ID = lastID + 1
	}
	r.versions = append(r.versions, v)
	return v
}

// Send implements registryclient.Transport.
func (r *Registry) Send(_ context.Context, method, target string, body []byte, out any) error {
	path, _, _ := strings.Cut(target, "?")
	v, err := r.handle(method, strings.Split(path, "/")[1:], body)
	if err != nil {
		return err
	}
	response, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return json.Unmarshal(response, out)
}

func (r *Registry) handle(method string, path []string, body []byte) (Version, error) {
	if len(path) < 3 {
		return Version{}, notFound()
	}
	subject, _ := url.PathUnescape(path[1]) // The client has escaped the subject.
	number, _ := strconv.Atoi(path[len(path)-1])
	switch {
	case method == http.MethodPost:
		v := Version{Subject: subject}
		if err := json.Unmarshal(body, &v); err != nil {
			return v, err
		}
		return r.Register(v), nil
	case path[0] == "schemas":
		return r.last(func(v Version) bool { return v.ID == number })
	}
	return r.last(func(v Version) bool { return v.Subject == subject && (number == -1 || v.Version == number) })
}

func (r *Registry) last(matches func(Version) bool) (Version, error) {
	for _, v := range slices.Backward(r.versions) {
		if matches(v) {
			return v, nil
		}
	}
	return Version{}, notFound()
}

func notFound() error { return &httperror.Error{Code: 40403, Message: "Schema not found"} }
