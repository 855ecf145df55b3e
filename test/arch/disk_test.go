package arch

import (
	"go/ast"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// disk lists the standard library functions that access the file system, by package. It omits the constants and errors
// of package os, which any code may use.
var disk = map[string][]string{
	"os": {
		"Chdir", "Chmod", "Chown", "Chtimes", "CopyFS", "Create", "CreateTemp", "DirFS", "Lchown", "Link", "Lstat",
		"Mkdir", "MkdirAll",
		"MkdirTemp", "Open", "OpenFile", "OpenInRoot", "OpenRoot", "ReadDir", "ReadFile", "Readlink", "Remove",
		"RemoveAll", "Rename",
		"Stat", "Symlink", "Truncate", "WriteFile",
	},
	"path/filepath": {"EvalSymlinks", "Glob", "Walk", "WalkDir"},
}

// mayBypassVFS reports whether a source file is allowed to call the given file system function, such as os.Open,
// directly instead of through package vfs. This is allowed in vfs itself, in client tools that read files named by the
// user, in code that reads configuration files, and in test helpers.
func mayBypassVFS(file, function string) bool {
	switch {
	case strings.HasPrefix(file, "internal/base/vfs/"), strings.HasPrefix(file, "internal/cli/"),
		strings.HasPrefix(file, "test/harness/docgen/"),
		strings.HasPrefix(file, "internal/client/loadgen/"),
		strings.HasPrefix(file, "broker/internal/coordinator/group/grouptest/"):
		return true
	case strings.HasPrefix(file, "internal/security/sasl/"):
		// SASL reads the JAAS files, keytabs and krb5.conf named in server.properties.
		return function == "os.ReadFile" || function == "os.ReadDir" || function == "os.Stat"
	case file == "internal/security/ssl/store.go": // TLS reads key stores and trust stores.
		return function == "os.OpenFile" || function == "os.Stat"
	case file == "internal/base/subprocess/os_linux.go": // The supervisor of child processes uses /proc.
		return true
	case file == "internal/service/connect/standalone.go": // A standalone worker reads its properties file.
		return function == "os.ReadFile"
	default:
		return file == "internal/kafka/config/load.go" && function == "os.ReadFile"
	}
}

// Tests inject I/O errors, crashes and full disks through package vfs. Code that bypasses vfs is never tested against
// these faults.
func TestFilesAreAccessedThroughVFS(t *testing.T) {
	for _, file := range sourceFiles(t) {
		if !strings.HasPrefix(file, "broker/") && !strings.HasPrefix(file, "internal/") {
			continue
		}
		for _, function := range diskFunctions(t, file) {
			if !mayBypassVFS(file, function) {
				t.Errorf("%s uses %s: production code must access files through internal/base/vfs", file, function)
			}
		}
	}
}

// diskFunctions returns the standard library's file system functions, such as os.Open, that a source file uses.
func diskFunctions(t *testing.T, file string) (found []string) {
	t.Helper()
	parsed := moduleSyntax(t).files[file]
	local := map[string]string{} // local maps each imported package's name in this file to its import path.
	for _, spec := range parsed.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.Fatal(err)
		}
		name := imported[strings.LastIndex(imported, "/")+1:]
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if disk[imported] != nil {
			local[name] = imported
		}
	}
	ast.Inspect(parsed, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := s.X.(*ast.Ident); ok && slices.Contains(disk[local[x.Name]], s.Sel.Name) {
				found = append(found, x.Name+"."+s.Sel.Name)
			}
		}
		return true
	})
	return found
}
