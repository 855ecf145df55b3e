package worker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/security/masking"
)

// These are the classes of the config providers (KIP-297).
const (
	fileProvider      = "org.apache.kafka.common.config.provider.FileConfigProvider"
	directoryProvider = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
	envProvider       = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
)

// providers holds the config providers of a worker by name.
type providers map[string]provider

// provider looks up the values to which configurations refer.
//
// Differs from Kafka: a provider without param.allowed.paths is limited to moldau.connect.allowed.paths, and one
// without param.allowlist.pattern reads no environment variable. Kafka allows everything in both cases.
type provider struct {
	class        string
	files        connect.Files
	isAllowedEnv func(name string) bool
}

func parseProviders(c *connect.Config) (providers, error) {
	all := providers{}
	for _, name := range c.List("config.providers") {
		prefix := "config.providers." + name + "."
		values := c.WithPrefix(prefix)
		p := provider{class: strings.TrimSpace(values["class"]), files: c.List("moldau.connect.allowed.paths")}
		if !slices.Contains([]string{fileProvider, directoryProvider, envProvider}, p.class) {
			return nil, connect.Invalidf(prefix+"class", "%q is not supported. Use %s, %s or %s",
				p.class, fileProvider, directoryProvider, envProvider)
		}
		if paths := values["param.allowed.paths"]; paths != "" {
			p.files = nil
			for path := range strings.SplitSeq(paths, ",") {
				path = strings.TrimSpace(path)
				if path != "" {
					p.files = append(p.files, path)
				}
			}
		}
		pattern, err := saferegexp.CompileJavaFullMatch(values["param.allowlist.pattern"])
		if err != nil {
			return nil, connect.Invalidf(prefix+"param.allowlist.pattern", "%w", err)
		}
		p.isAllowedEnv = pattern.MatchString
		all[name] = p
	}
	return all, nil
}

// unrestricted returns the providers without their limits, for the operator's own properties.
func (ps providers) unrestricted() providers {
	all := providers{}
	for name, p := range ps {
		all[name] = provider{p.class, connect.Files{"/"}, func(string) bool { return true }}
	}
	return all
}

// isReferencedBy reports whether a value refers to one of the providers.
func (ps providers) isReferencedBy(value string) bool {
	return slices.ContainsFunc(masking.Reference().FindAllStringSubmatch(value, -1), func(match []string) bool {
		_, ok := ps[match[1]]
		return ok
	})
}

// maxProvidedBytes limits what providers read for one configuration. A file counts once for each reference to it.
const maxProvidedBytes = 4 << 20

// resolve returns a copy of values in which the references are replaced, and the inserted strings. As in Kafka, a
// reference to an unknown provider is ordinary text. The error joins one *connect.SettingError for each key with a
// reference that cannot be resolved. The results are usable even then.
func (ps providers) resolve(values map[string]string) (resolved map[string]string, provided []string, _ error) {
	resolved = make(map[string]string, len(values))
	var errs []error
	size := 0
	for _, key := range sorts.SortedKeys(values) {
		var err error
		resolved[key] = masking.Reference().ReplaceAllStringFunc(values[key], func(text string) string {
			match := masking.Reference().FindStringSubmatch(text)
			p, ok := ps[match[1]]
			if !ok || err != nil {
				return text
			}
			var value string
			if size <= maxProvidedBytes {
				value, err = p.read(match[2], match[3])
			}
			size += len(value)
			if size > maxProvidedBytes {
				err = errors.New("the config providers would read more than 4 MiB for this configuration")
			} else if err == nil && p.class == fileProvider {
				value, err = findProperty(value, match[2], match[3])
			}
			if err != nil {
				errs = append(errs, connect.Invalidf(key, "cannot resolve %s: %w", text, err))
				return text
			}
			provided = append(provided, value)
			return value
		})
	}
	return resolved, provided, errors.Join(errs...)
}

// read returns the whole variable or file that a reference names.
func (p provider) read(path, key string) (string, error) {
	switch p.class {
	case envProvider:
		if !p.isAllowedEnv(key) {
			return "", errors.New("the variable is not allowed. Add it to the worker's setting " +
				"config.providers.NAME.param.allowlist.pattern, where NAME is the name of the provider")
		}
		if value, ok := os.LookupEnv(key); ok {
			return value, nil
		}
		return "", errors.New("the variable is not set on this worker")
	case directoryProvider:
		path = filepath.Join(path, key)
	}
	data, err := p.files.ReadFile(path)
	return string(data), err
}

// findProperty returns the value of a key in the text of the properties file at path.
func findProperty(text, path, key string) (string, error) {
	properties, err := propfile.ParseMap([]byte(text))
	if err != nil {
		// The parser's error could quote the file.
		return "", fmt.Errorf("%s is not a valid properties file", path)
	}
	if value, ok := properties[key]; ok {
		return value, nil
	}
	return "", fmt.Errorf("%s does not have the key %s", path, key)
}
