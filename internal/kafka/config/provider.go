package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/base/sorts"
)

// variable matches ${provider:key} and ${provider:path:key} (KIP-297).
var variable = regexp.MustCompile(`\$\{([^}]*?):(([^}]*?):)?([^}]*?)\}`)

// provider is a config provider (KIP-297), which resolves a ${provider:path:key} variable. If ok is false, the variable
// is left unexpanded, as in Kafka.
type provider func(path, key string) (value string, ok bool, err error)

// resolveProviders expands the variables in all values with the providers listed in config.providers. It does nothing
// if that key is not set.
func (l *loader) resolveProviders() {
	names := splitCSV(javaTrim(l.explicit["config.providers"]))
	if len(names) == 0 {
		return
	}
	providers := make(map[string]provider, len(names))
	l.providedFiles = map[string]providedFile{}
	for _, name := range names {
		p, err := l.newProvider(name)
		if err != nil {
			l.fail(err)
			p = func(string, string) (string, bool, error) { return "", false, errNoProvider }
		}
		providers[name] = p
	}
	for _, key := range sorts.SortedKeys(l.explicit) {
		if strings.HasPrefix(key, "config.providers") {
			continue
		}
		value, err := expand(l.explicit[key], providers)
		if err != nil {
			l.invalidKeys[key] = true
			if !errors.Is(err, errNoProvider) {
				l.fail(fmt.Errorf("%s%s: %w", key, l.originSuffix(key), err))
			}
			continue
		}
		if path, ok := l.providedPath(l.explicit[key]); ok && value != l.explicit[key] {
			l.providedFiles[key] = providedFile{path, value}
		}
		l.explicit[key] = value
	}
}

// providedFile is a file whose whole content is the value of a setting.
type providedFile struct{ path, content string }

// providedPath returns the path of the file that text names, if text is one variable of a DirectoryConfigProvider.
func (l *loader) providedPath(text string) (string, bool) {
	m := variable.FindStringSubmatch(text)
	if m == nil || m[0] != javaTrim(text) || l.providerKind(m[1]) != "DirectoryConfigProvider" {
		return "", false
	}
	return filepath.Join(m[3], m[4]), true
}

// providerKind returns the class name of a config provider without its package.
func (l *loader) providerKind(name string) string {
	class := javaTrim(l.explicit["config.providers."+name+".class"])
	return class[strings.LastIndexByte(class, '.')+1:]
}

// ResolveProviders expands the config provider variables in a client's properties and then removes the config.providers
// keys. It uses only src.Environ and src.ReadFile, which must be set.
func ResolveProviders(properties map[string]string, src Sources) error {
	l := &loader{src: src, explicit: properties, invalidKeys: map[string]bool{}}
	l.resolveProviders()
	maps.DeleteFunc(properties, func(key, _ string) bool { return strings.HasPrefix(key, "config.providers") })
	return errors.Join(l.errs...)
}

// errNoProvider indicates that a variable refers to a config provider that could not be created. That failure has
// already been reported.
var errNoProvider = errors.New("no such provider")

func expand(text string, providers map[string]provider) (string, error) {
	var failed error
	out := variable.ReplaceAllStringFunc(text, func(whole string) string {
		m := variable.FindStringSubmatch(whole)
		p := providers[m[1]]
		if p == nil {
			return whole
		}
		value, ok, err := p(m[3], m[4])
		if err != nil {
			failed = err
		}
		if !ok {
			return whole
		}
		return value
	})
	return out, failed
}

func (l *loader) newProvider(name string) (provider, error) {
	prefix := "config.providers." + name
	switch l.providerKind(name) {
	case "EnvVarConfigProvider":
		return l.environmentProvider(l.explicit[prefix+".param.allowlist.pattern"])
	case "FileConfigProvider":
		return l.fileProvider(splitList(l.explicit[prefix+".param.allowed.paths"])), nil
	case "DirectoryConfigProvider":
		return l.directoryProvider(splitList(l.explicit[prefix+".param.allowed.paths"])), nil
	}
	return nil, fmt.Errorf("config.providers names %q, but %s.class is %q. Set it to one of Kafka's providers: "+
		"org.apache.kafka.common.config.provider.EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider",
		name, prefix, javaTrim(l.explicit[prefix+".class"]))
}

func (l *loader) environmentProvider(allowed string) (provider, error) {
	allowlist := regexp.MustCompile(`^.*$`)
	if allowed != "" {
		var err error
		if allowlist, err = saferegexp.CompileJavaFullMatch(allowed); err != nil {
			return nil, fmt.Errorf("allowlist.pattern of the environment config provider: %w", err)
		}
	}
	environment := map[string]string{}
	for _, entry := range l.src.Environ {
		if name, value, ok := strings.Cut(entry, "="); ok && allowlist.MatchString(name) {
			environment[name] = value
		}
	}
	return func(path, key string) (string, bool, error) {
		if path != "" {
			return "", false, messageError("Path is not supported for EnvVarConfigProvider, invalid value '%s'", path)
		}
		value, ok := environment[key]
		return value, ok, nil
	}, nil
}

// isPathAllowed reports whether path is inside one of the allowed directories. An empty list allows every path.
func isPathAllowed(path string, allowed []string) bool {
	if len(allowed) == 0 {
		return true
	}
	path = filepath.Clean(path)
	return filepath.IsAbs(path) && slices.ContainsFunc(allowed, func(dir string) bool {
		relative, err := filepath.Rel(filepath.Clean(dir), path)
		return err == nil && relative != ".." && !strings.HasPrefix(relative, ".."+string(filepath.Separator))
	})
}

// fileProvider returns a provider that resolves ${file:/path:key} to a value in a properties file.
func (l *loader) fileProvider(allowed []string) provider {
	return func(path, key string) (string, bool, error) {
		if path == "" || !isPathAllowed(path, allowed) {
			return "", false, nil
		}
		text, err := l.src.ReadFile(path)
		if err != nil {
			return "", false, fmt.Errorf("could not read properties from file %s: %w", path, err)
		}
		properties, err := propfile.Parse(text)
		if err != nil {
			return "", false, fmt.Errorf("could not read properties from file %s: %w", path, err)
		}
		value, found := "", false
		for _, p := range properties {
			if p.Name == key {
				value, found = p.Value, true
			}
		}
		return value, found, nil
	}
}

// directoryProvider returns a provider that resolves ${directory:/path:file} to the content of a file.
func (l *loader) directoryProvider(allowed []string) provider {
	return func(path, key string) (string, bool, error) {
		if path == "" || !isPathAllowed(path, allowed) || key == "" || key == ".." || strings.ContainsAny(key, `/\`) {
			return "", false, nil
		}
		text, err := l.src.ReadFile(filepath.Join(path, key))
		if err != nil {
			return "", false, fmt.Errorf("could not read file %s for the directory config provider: %w",
				filepath.Join(path, key), err)
		}
		return string(text), true, nil
	}
}
