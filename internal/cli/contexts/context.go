package contexts

import (
	"path/filepath"
	"regexp"
	"strings"

	"moldau.dev/moldau/internal/security/masking"
)

// BrokersKey is the client property with the bootstrap servers, which every context has.
const BrokersKey = "bootstrap.servers"

// Context is a named cluster with the settings to connect to it.
type Context struct {
	Name string `json:"-"`
	// ClusterID is the ID that the brokers must report. It is empty if the context was saved without a connection.
	ClusterID string `json:"clusterId"`
	// Color marks the cluster in the console.
	Color string `json:"color"`
	// Properties holds Kafka client properties. References to config providers are not resolved.
	Properties map[string]string `json:"properties"`
}

// Colors returns the colors that a context may have. Red is the last one, so that it stays free for production.
func Colors() []string {
	return []string{"blue", "green", "purple", "orange", "teal", "pink", "gray", "red"}
}

// Brokers returns the comma-separated bootstrap servers.
func (c *Context) Brokers() string { return c.Properties[BrokersKey] }

// MaskedProperties returns the properties without their secrets.
func (c *Context) MaskedProperties() map[string]string {
	masked := map[string]string{}
	for key, value := range c.Properties {
		masked[key] = masking.Value(key, value, masking.IsSecretName(key))
	}
	return masked
}

// embeddedPath matches a path within a value: that of a config provider, or a file in a JAAS configuration. The first
// group is the text before the path.
var embeddedPath = regexp.MustCompile(`(\$\{[^:}]*:)([^:}]+):|((?:keyTab|ticketCache|\.location)\s*=\s*"?)([^"\s;]+)`)

// Set sets a property, and resolves the relative paths in its value against dir. The context then works in every
// directory.
func (c *Context) Set(key, value, dir string) {
	absolute := func(path string) string {
		if path == "" || filepath.IsAbs(path) || strings.HasPrefix(path, "${") {
			return path
		}
		return filepath.Join(dir, path)
	}
	if strings.HasSuffix(key, ".location") || strings.HasSuffix(key, ".file") {
		value = absolute(value)
	}
	if c.Properties == nil {
		c.Properties = map[string]string{}
	}
	c.Properties[key] = embeddedPath.ReplaceAllStringFunc(value, func(match string) string {
		groups := embeddedPath.FindStringSubmatch(match)
		if groups[1] != "" {
			return groups[1] + absolute(groups[2]) + ":"
		}
		return groups[3] + absolute(groups[4])
	})
}
