// Command affected prints the packages that "make check" lints after a change.
//
// Usage:
//
//	affected [BASE]
//
// The change is the difference between the working tree, including new files, and the merge base of HEAD and BASE. By
// default, BASE is origin/main, or main if that does not exist. Run the command in the root of the repository.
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
	if len(args) > 1 {
		return errors.New("usage: affected [BASE]")
	}
	base, err := findBase(ctx, args)
	if err != nil {
		return fmt.Errorf("find the commit to compare with: %w. Set BASE in a Git clone, or run make lint", err)
	}
	files, err := changedFiles(ctx, base)
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "Files changed since commit %.8s: %d\n", base, len(files))
	packages, err := listPackages(ctx)
	if err != nil {
		return err
	}
	for _, dir := range toLint(packages, files) {
		fmt.Println("./" + dir)
	}
	return nil
}

// findBase returns the merge base of HEAD and the first of the branches that exists. The default is the main branch.
func findBase(ctx context.Context, branches []string) (_ string, err error) {
	if len(branches) == 0 {
		branches = []string{"origin/main", "main"}
	}
	var commit []byte
	for _, branch := range branches {
		if commit, err = output(ctx, "git", "merge-base", "HEAD", branch); err == nil {
			break
		}
	}
	return strings.TrimSpace(string(commit)), err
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

func listPackages(ctx context.Context) ([]pkg, error) {
	// With -e, a broken package is listed too. The tags are those in .golangci.yml.
	listing, err := output(ctx, "go", "list", "-e", "-tags=e2e,planted",
		"-json=ImportPath,Imports,TestImports,XTestImports", "./...")
	var packages []pkg
	for decoder := json.NewDecoder(bytes.NewReader(listing)); err == nil && decoder.More(); {
		var p pkg
		err = decoder.Decode(&p)
		packages = append(packages, p)
	}
	return packages, err
}

func output(ctx context.Context, name string, args ...string) ([]byte, error) {
	out, err := exec.CommandContext(ctx, name, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s %s: %w: %s", name, args[0], err, bytes.TrimSpace(exit.Stderr))
	}
	return out, err
}
