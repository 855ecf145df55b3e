package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

const licensesName = "THIRD-PARTY-LICENSES.txt"

// legalFile matches the names of the files that must accompany a binary.
var legalFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([-._][a-z0-9]+)?(\.md|\.txt)?$`)

// collectLicenses returns the licences of all third-party code in the binary: the Go runtime, the Go modules and the
// libraries of the console.
func collectLicenses(ctx context.Context) ([]byte, error) {
	var text bytes.Buffer
	text.WriteString("Moldau contains the following third-party software.\n")
	section := func(title, file string) error {
		license, err := os.ReadFile(file)
		rule := strings.Repeat("=", 80)
		fmt.Fprintf(&text, "\n%s\n%s\n%s\n\n%s\n", rule, title, rule, bytes.TrimRight(license, "\n"))
		return err
	}
	files, err := moduleLicenses(ctx)
	if err != nil {
		return nil, err
	}
	if files["The Go runtime and standard library"], err = goLicense(ctx); err != nil {
		return nil, err
	}
	files["The JavaScript libraries of the console"] = "internal/service/console/dist/licenses.txt"
	for _, title := range slices.Sorted(maps.Keys(files)) {
		if err := section(title, files[title]); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}

// goLicense returns the path of Go's licence. Homebrew keeps it above GOROOT, and Debian keeps it with the
// documentation. The modules at golang.org/x have the same licence, so the path of one of them works everywhere.
func goLicense(ctx context.Context) (string, error) {
	dir, err := output(exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "golang.org/x/sys"))
	return filepath.Join(strings.TrimSpace(string(dir)), "LICENSE"), err
}

// moduleLicenses returns the paths of the legal files of all linked modules on all systems, indexed by a title.
func moduleLicenses(ctx context.Context) (map[string]string, error) {
	const template = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}\t{{$.Dir}}\n{{end}}{{end}}"
	files := map[string]string{}
	for _, goos := range []string{"linux", "darwin"} {
		out, err := output(goCommand(ctx, goos, runtime.GOARCH, "list", "-deps", "-f", template, "./cmd/moldau"))
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(out)) {
			fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
			module, moduleDir, packageDir := fields[0], fields[1], fields[2]
			names, err := findLegalFiles(moduleDir, packageDir)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", module, err)
			}
			for _, name := range names {
				files[module+": "+name] = filepath.Join(moduleDir, name)
			}
		}
	}
	return files, nil
}

// findLegalFiles returns the legal files in a package's directory and in its parents within the module. Some modules
// contain copied packages that have their own licences. The paths are relative to moduleDir.
func findLegalFiles(moduleDir, packageDir string) ([]string, error) {
	var names []string
	for dir := packageDir; strings.HasPrefix(dir, moduleDir); dir = filepath.Dir(dir) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if legalFile.MatchString(e.Name()) && filepath.Ext(e.Name()) != ".go" && !e.IsDir() {
				names = append(names, filepath.Join(dir, e.Name())[len(moduleDir)+1:])
			}
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no licence file: check that the module may be distributed", moduleDir)
	}
	return names, nil
}
