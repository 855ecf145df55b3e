package kafkascripts

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// InstallOptions configures Install.
type InstallOptions struct {
	// Force allows Install to replace files that are not links to a moldau binary.
	Force bool
}

// Install creates a symbolic link to binary in dir for each of LinkNames, and returns the number of links that it
// created or updated. The links are relative if binary is in dir, so that the directory can be moved.
//
// Install replaces links to another moldau binary. If any other file is in the way, such as a script of Apache Kafka,
// it returns an error before it changes anything. A script that only prints its replacement is skipped in that case,
// even with Force, because the existing file can do more.
func Install(binary, dir string, opts InstallOptions) (int, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return 0, err
	}
	target, err := linkTarget(binary, dir)
	if err != nil {
		return 0, err
	}
	var paths []string
	for _, name := range LinkNames() {
		path := filepath.Join(dir, name)
		current, err := os.Readlink(path)
		switch s, _ := findScript(name); {
		case current == target:
		case errors.Is(err, fs.ErrNotExist), filepath.Base(current) == filepath.Base(target):
			paths = append(paths, path)
		case s.replacement != "":
		case opts.Force:
			paths = append(paths, path)
		default:
			return 0, cmdline.WithHint(fmt.Errorf("%s exists and is not a link to moldau", path),
				"choose another directory, or pass --force to replace the file")
		}
	}
	for i, path := range paths {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return i, err
		}
		if err := os.Symlink(target, path); err != nil {
			return i, err
		}
	}
	return len(paths), nil
}

// linkTarget returns the path by which a link in dir refers to binary.
func linkTarget(binary, dir string) (string, error) {
	info, err := os.Stat(binary)
	if err != nil {
		return "", err
	}
	name := filepath.Base(binary)
	if IsScript(name) {
		return "", cmdline.WithHint(fmt.Errorf("the binary %s has the name of a script", binary), "rename it to moldau")
	}
	if inDir, err := os.Stat(filepath.Join(dir, name)); err == nil && os.SameFile(info, inDir) {
		return name, nil
	}
	return filepath.Abs(binary)
}
