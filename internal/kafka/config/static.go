package config

import (
	"maps"
	"slices"
	"strings"
)

// Static is the configuration that a node started with. It is immutable.
type Static struct {
	// Broker holds the parsed static values, without any dynamic configuration.
	Broker *Broker
	// ClusterID is the cluster ID from the environment (CLUSTER_ID in the container image), or empty. It is used to
	// format an empty log directory.
	ClusterID string
	// File is the path of the properties file that was read, or empty.
	File string
	// Joins is true if the node must join an existing cluster and never create a new one. That is the case if it was
	// started without a configuration file and controller.quorum.bootstrap.servers lists other controllers.
	Joins bool

	values   values
	explicit map[string]string
	origins  map[string]string
	hostname func() string
	// providedFiles holds the settings whose value a config provider has read from a file, by key.
	providedFiles map[string]providedFile
}

// Get returns the explicit or default value of a server.properties key as text. It returns false if the value is null,
// or if the key is unknown and not set.
func (s *Static) Get(name string) (string, bool) {
	if raw, ok := s.explicit[name]; ok {
		return raw, true
	}
	if v := s.values[name]; v != nil {
		return format(v), true
	}
	return "", false
}

// Explicit returns a copy of all explicitly set values by key, including unknown keys. The map contains secrets and
// must not be logged.
func (s *Static) Explicit() map[string]string { return maps.Clone(s.explicit) }

// Origin returns where a value was set, such as "server.properties:12", "environment variable KAFKA_NODE_ID" or
// "--override". It returns "" for a default.
func (s *Static) Origin(name string) string { return s.origins[name] }

// OriginPhrase is like Origin but returns a phrase for use in a sentence, such as "at server.properties:12", "by
// --override" or "by default".
func (s *Static) OriginPhrase(name string) string { return originPhrase(s.origins[name]) }

func originPhrase(origin string) string {
	switch {
	case origin == "":
		return "by default"
	case slices.Contains([]string{originProgram, originOverride}, origin), strings.HasPrefix(origin, originVariable):
		return "by " + origin
	}
	return "at " + origin
}

// These are the origins of values that do not come from a file.
const (
	originProgram  = "the program"
	originOverride = "--override"
	originVariable = "environment variable "
)
