// Command affected prints the packages that "make check" tests or lints after a change.
//
// Usage:
//
//	affected test|lint [BASE]
//
// The change is the difference between the working tree, including new files, and the commit BASE. By default, BASE is
// the merge base of the branch and its upstream branch, or HEAD if it has no upstream. Run the command in the root of
// the repository.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "affected:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) < 1 || len(args) > 2 || args[0] != "test" && args[0] != "lint" {
		return errors.New("usage: affected test|lint [BASE]")
	}
	base := "HEAD"
	if len(args) == 2 {
		base = args[1]
	} else if fork, err := output(ctx, "git", "merge-base", "HEAD", "@{upstream}"); err == nil {
		base = strings.TrimSpace(string(fork))
	}
	files, err := changedFiles(ctx, base)
	if err != nil {
		return err
	}
	selectPackages := module.toTest
	tags := ""
	if args[0] == "lint" {
		selectPackages = module.toLint
		tags = "e2e,planted" // These are the tags in .golangci.yml.
	}
	m, err := loadModule(ctx, tags)
	if err != nil {
		return err
	}
	for _, dir := range selectPackages(m, files) {
		fmt.Println("./" + dir)
	}
	return nil
}

// changedFiles returns the files that were added, changed or deleted since the commit base.
func changedFiles(ctx context.Context, base string) ([]string, error) {
	changed, err := output(ctx, "git", "diff", "-z", "--name-only", "--no-renames", base, "--")
	if err != nil {
		return nil, err
	}
	added, err := output(ctx, "git", "ls-files", "-z", "--others", "--exclude-standard")
	return strings.FieldsFunc(string(changed)+string(added), func(r rune) bool { return r == 0 }), err
}

func loadModule(ctx context.Context, tags string) (module, error) {
	m := module{files: os.DirFS("."), packages: map[string]*pkg{}}
	// With -e, a broken package is listed too. Its tests then report the error.
	listing, err := output(ctx, "go", "list", "-e", "-tags="+tags,
		"-json=ImportPath,Imports,TestImports,XTestImports,TestGoFiles,XTestGoFiles,EmbedPatterns", "./...")
	for decoder := json.NewDecoder(bytes.NewReader(listing)); err == nil && decoder.More(); {
		p := new(pkg)
		err = decoder.Decode(p)
		m.packages[dirOf(p.ImportPath)] = p
	}
	return m, err
}

func output(ctx context.Context, name string, args ...string) ([]byte, error) {
	out, err := exec.CommandContext(ctx, name, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s %s: %w: %s", name, args[0], err, bytes.TrimSpace(exit.Stderr))
	}
	return out, err
}
