package config

import (
	"maps"
	"slices"
	"strings"
)

// Static is the configuration a node started with. It does not change.
type Static struct {
	// Broker is the typed view, without any dynamic configuration.
	Broker *Broker
	// ClusterID is the cluster's id where the environment gives one (CLUSTER_ID
	// of the container image), for formatting an empty log directory. Empty
	// otherwise.
	ClusterID string
	// File is the properties file that was read; empty is none.
	File string
	// Joins says that the node has no file and is told of controllers that it is none of: it
	// never begins a cluster.
	Joins bool

	values   values
	explicit map[string]string
	origins  map[string]string
	hostname func() string
}

// Get returns the value of a key of server.properties as text: as it was set, or
// the default. Not ok is null or an unknown key that is not set.
func (s *Static) Get(name string) (string, bool) {
	if raw, ok := s.explicit[name]; ok {
		return raw, true
	}
	if v := s.values[name]; v != nil {
		return format(v), true
	}
	return "", false
}

// Explicit gives what was set, by name, unknown keys included. The map is a
// copy. It holds secrets: do not log it.
func (s *Static) Explicit() map[string]string { return maps.Clone(s.explicit) }

// Origin says where a value was set, for messages: "server.properties:12",
// "environment variable KAFKA_NODE_ID", "--override"; empty is the default.
func (s *Static) Origin(name string) string { return s.origins[name] }

// Place says where a value was set, for the middle of a sentence: "at
// server.properties:12", "by --override"; "by default" if it was not.
func (s *Static) Place(name string) string { return placeOf(s.origins[name]) }

func placeOf(origin string) string {
	switch {
	case origin == "":
		return "by default"
	case slices.Contains([]string{originProgram, originOverride}, origin), strings.HasPrefix(origin, originVariable):
		return "by " + origin
	}
	return "at " + origin
}

// The origins beside lines of files.
const (
	originProgram  = "the program"
	originOverride = "--override"
	originVariable = "environment variable "
)
