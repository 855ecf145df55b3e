package main

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// testJar is a published jar with integration tests.
type testJar struct {
	module, artifact, version string
	// wholeClasses indicates that a class keeps its cluster in a static field, so that it can run only once in a JVM.
	wholeClasses bool
}

// testJars lists the jars in the order of the published table. Each version has a directory with its pom.xml. A jar
// has an older version only if no newer one could be downloaded.
var testJars = []testJar{
	{module: "core", artifact: "kafka_2.13", version: "4.4.0"},
	{module: "server", artifact: "kafka-server", version: "4.4.0"},
	{module: "storage", artifact: "kafka-storage", version: "4.4.0"},
	{module: "tools", artifact: "kafka-tools", version: "4.4.0"},
	{module: "clients", artifact: "kafka-clients-integration-tests", version: "4.3.1"},
	{module: "streams", artifact: "kafka-streams-integration-tests", version: "4.3.1", wholeClasses: true},
	{module: "connect-runtime", artifact: "connect-runtime", version: "4.4.0"},
	{module: "connect-file", artifact: "connect-file", version: "4.3.1"},
	{module: "connect-mirror", artifact: "connect-mirror", version: "4.3.1"},
}

// method identifies a test method. A method has one case for each cluster layout or set of parameters.
type method struct {
	Module string `json:"module"`
	Class  string `json:"class"` // Class includes the package.
	Name   string `json:"method"`
}

// String returns the method as module/Class#method, without the package.
func (m method) String() string {
	return m.Module + "/" + m.Class[strings.LastIndexByte(m.Class, '.')+1:] + "#" + m.Name
}

// jar returns the jar that contains the method.
func (m method) jar() testJar {
	return testJars[slices.IndexFunc(testJars, func(j testJar) bool { return j.module == m.Module })]
}

// matches reports whether the pattern selects the method. A pattern has the form module, module/Class or
// module/Class#method, and may contain *.
func (m method) matches(pattern string) bool {
	if !strings.Contains(pattern, "/") {
		pattern += "/*"
	}
	if !strings.Contains(pattern, "#") {
		pattern += "#*"
	}
	matched, _ := path.Match(pattern, m.String())
	return matched
}

// loadCatalog returns the methods of all test jars that can start a cluster.
func loadCatalog(ctx context.Context, tools string) ([]method, error) {
	var catalog []method
	for _, jar := range testJars {
		list, err := listMethods(ctx, tools, jar)
		if err != nil {
			return nil, fmt.Errorf("list the tests of %s: %w", jar.module, err)
		}
		for line := range strings.Lines(list) {
			class, name, _ := strings.Cut(strings.TrimSpace(line), "\t")
			catalog = append(catalog, method{jar.module, class, name})
		}
	}
	return catalog, nil
}

// listMethods returns the output of Catalog.java for a jar. It keeps the output beside the jar for later runs.
func listMethods(ctx context.Context, tools string, jar testJar) (string, error) {
	file := filepath.Join(tools, jar.version, "jars", jar.artifact+"-"+jar.version+"-test.jar")
	list, err := os.ReadFile(file + ".methods")
	if !errors.Is(err, fs.ErrNotExist) {
		return string(list), err
	}
	tmp, err := os.MkdirTemp("", "kafkatests")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	args := append(jvmOptions(tools, jar.version, "kafka", tmp), "kafkatests.Catalog", file)
	cmd := exec.CommandContext(ctx, "java", args...)
	cmd.Stderr = os.Stderr
	if list, err = cmd.Output(); err != nil {
		return "", err
	}
	return string(list), os.WriteFile(file+".methods", list, 0o644)
}

// selectMethods returns the methods that match a pattern, or all methods if there are no patterns. The pattern @FILE
// stands for the patterns in a file, one per line.
func selectMethods(catalog []method, patterns []string) ([]method, error) {
	if len(patterns) == 0 {
		return catalog, nil
	}
	patterns, err := expandFiles(patterns)
	if err != nil {
		return nil, err
	}
	for _, pattern := range patterns {
		if !matchesAny(catalog, pattern) {
			return nil, fmt.Errorf("no test matches %q: use module, module/Class or module/Class#method, as in %s",
				pattern, catalog[0])
		}
	}
	return slices.DeleteFunc(slices.Clone(catalog), func(m method) bool {
		return !slices.ContainsFunc(patterns, m.matches)
	}), nil
}

func matchesAny(catalog []method, pattern string) bool {
	return slices.ContainsFunc(catalog, func(m method) bool { return m.matches(pattern) })
}

func expandFiles(patterns []string) ([]string, error) {
	var expanded []string
	for _, pattern := range patterns {
		file, ok := strings.CutPrefix(pattern, "@")
		if !ok {
			expanded = append(expanded, pattern)
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			if line := strings.TrimSpace(line); line != "" && line[0] != '#' {
				expanded = append(expanded, line)
			}
		}
	}
	return expanded, nil
}

// shardOf returns one of count parts of the methods. The part of a method depends only on its name.
func shardOf(methods []method, index, count int) []method {
	return slices.DeleteFunc(slices.Clone(methods), func(m method) bool {
		hash := fnv.New32a()
		hash.Write([]byte(m.String()))
		return int(hash.Sum32()>>1)%count != index
	})
}
