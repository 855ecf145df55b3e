// Package registrytest is a minimal schema registry in memory, for the tests of converters.
package registrytest

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"sync"
)

// Schema is a registered schema. Its text is stored unchanged.
type Schema struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	ID      int    `json:"id"`
	Type    string `json:"schemaType,omitempty"`
	Text    string `json:"schema"`
}

// Registry is an http.Handler. It assigns IDs from 1 in the order of registration. The zero Registry is empty.
type Registry struct {
	mu      sync.Mutex
	schemas []Schema
}

// Schemas returns the registered schemas.
func (r *Registry) Schemas() []Schema {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.schemas)
}

// Register adds a version to a subject, unless the subject already has that text.
func (r *Registry) Register(subject, schemaType, text string) Schema {
	r.mu.Lock()
	defer r.mu.Unlock()
	added := Schema{Subject: subject, Version: 1, ID: len(r.schemas) + 1, Type: schemaType, Text: text}
	for _, s := range r.schemas {
		if s.Subject == subject && s.Text == text {
			return s
		} else if s.Subject == subject {
			added.Version++
		}
	}
	r.schemas = append(r.schemas, added)
	return added
}

// ServeHTTP implements the requests that converters send.
func (r *Registry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var body Schema
	_ = json.NewDecoder(request.Body).Decode(&body) // Most requests have no body.
	mux := http.NewServeMux()
	// handle responds with the last schema that matches.
	handle := func(pattern string, asList bool, matches func(s Schema, name string) bool) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, request *http.Request) {
			var response any = map[string]any{"error_code": 40403, "message": "Schema not found"}
			status := http.StatusNotFound
			for _, s := range r.Schemas() {
				if !matches(s, request.PathValue("name")) {
					continue
				}
				status, response = http.StatusOK, s
				if asList {
					response = []Schema{s}
				}
			}
			w.WriteHeader(status)
			_ = json.NewEncoder(w).Encode(response) // The client notices a failure.
		})
	}
	hasID := func(s Schema, id string) bool { return strconv.Itoa(s.ID) == id }
	hasText := func(s Schema, subject string) bool { return s.Subject == subject && s.Text == body.Text }
	handle("GET /schemas/ids/{name}", false, hasID)
	handle("GET /schemas/ids/{name}/versions", true, hasID)
	handle(
		"GET /subjects/{name}/versions/{version}",
		false,
		func(s Schema, name string) bool { return s.Subject == name },
	)
	handle("POST /subjects/{name}", false, hasText)
	mux.HandleFunc("POST /subjects/{name}/versions", func(w http.ResponseWriter, request *http.Request) {
		_ = json.NewEncoder(w).Encode(r.Register(request.PathValue("name"), body.Type, body.Text))
	})
	mux.ServeHTTP(w, request)
}
