// Package manpages generates the manual pages and the shell completions from the command definitions.
package manpages

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra/doc"

	"moldau.dev/moldau/internal/cli"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// Write writes the manual pages to dir/man/man1, and the shell completions to dir/completions.
func Write(dir string) error {
	root := cli.NewRoot(cmdline.NewEnv(os.Stdin, io.Discard, io.Discard))
	root.DisableAutoGenTag = true
	man := filepath.Join(dir, "man/man1")
	completions := filepath.Join(dir, "completions")
	for _, d := range []string{man, completions} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	// Use a fixed date, so that the pages are reproducible.
	date := time.Unix(0, 0).UTC()
	err := doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Moldau", Manual: "Moldau", Date: &date}, man)
	if err != nil {
		return fmt.Errorf("manual pages: %w", err)
	}
	for name, generate := range map[string]func(io.Writer) error{
		"moldau.bash": func(w io.Writer) error { return root.GenBashCompletionV2(w, true) },
		"_moldau":     root.GenZshCompletion,
		"moldau.fish": func(w io.Writer) error { return root.GenFishCompletion(w, true) },
		"moldau.ps1":  root.GenPowerShellCompletionWithDesc,
	} {
		if err := writeFile(filepath.Join(completions, name), generate); err != nil {
			return err
		}
	}
	return nil
}

func writeFile(path string, generate func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(generate(f), f.Close())
}
