// Package contexts stores the named clusters of the command line.
//
// Each context is a file NAME.json in one directory, and the file "current" holds the name of the current context. Only
// the user can read these files, because they may contain passwords. A file is replaced by a rename, so a reader sees
// either the old or the new content, and commands that change different contexts cannot undo each other's changes.
package contexts

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// DirVariable is the environment variable that names the directory of the contexts.
const DirVariable = "MOLDAU_CONTEXT_DIR"

const currentFile, extension = "current", ".json"

// validName matches the names that are safe in a file name, a URL and a shell command.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// ErrNotFound indicates that no context has a name.
var ErrNotFound = errors.New("there is no context")

// Store is a directory with contexts. The directory is created at the first change.
type Store struct {
	// dir is empty if the user has no home directory. Such a store has no contexts, and cannot be changed.
	dir string
}

// NewStore returns the user's store. It is in $MOLDAU_CONTEXT_DIR, $XDG_CONFIG_HOME/moldau/contexts or
// $HOME/.config/moldau/contexts.
func NewStore(getenv func(string) string) Store {
	switch {
	case getenv(DirVariable) != "":
		return Store{getenv(DirVariable)}
	case filepath.IsAbs(getenv("XDG_CONFIG_HOME")):
		return Store{filepath.Join(getenv("XDG_CONFIG_HOME"), "moldau", "contexts")}
	case getenv("HOME") != "":
		return Store{filepath.Join(getenv("HOME"), ".config", "moldau", "contexts")}
	}
	return Store{}
}

// Names returns the sorted names of all contexts.
func (s Store) Names() (names []string, _ error) {
	files, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		if name, ok := strings.CutSuffix(file.Name(), extension); ok && validName.MatchString(name) {
			names = append(names, name)
		}
	}
	sorts.Sort(names)
	return names, err
}

// Path returns the path of a context's file.
func (s Store) Path(name string) string { return filepath.Join(s.dir, name+extension) }

// Load reads a context. The error wraps ErrNotFound if it does not exist.
func (s Store) Load(name string) (*Context, error) {
	if !s.has(name) {
		return nil, notFound(name)
	}
	text, err := os.ReadFile(s.Path(name))
	if err != nil {
		return nil, err
	}
	c := &Context{Name: name}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err = decoder.Decode(c); err == nil && c.Brokers() == "" {
		err = errors.New("it has no " + BrokersKey)
	}
	if err != nil {
		return nil, client.WithHint(fmt.Errorf("read %s: %w", s.Path(name), err),
			"correct the file, or delete the context and create it again")
	}
	return c, nil
}

// has reports whether a context exists. If the file is not accessible, the caller's next operation reports the reason.
func (s Store) has(name string) bool {
	if s.dir == "" || !validName.MatchString(name) {
		return false
	}
	_, err := os.Stat(s.Path(name))
	return !errors.Is(err, fs.ErrNotExist)
}

func notFound(name string) error {
	return client.WithHint(fmt.Errorf("%w %q", ErrNotFound, name), "'moldau context list' lists the contexts")
}

// CheckUnused returns an error unless a new context may have the name.
func (s Store) CheckUnused(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%q is not a valid name: want up to 63 letters, digits, dots, dashes and underscores, "+
			"starting with a letter or a digit", name)
	}
	if s.has(name) {
		return client.WithHint(fmt.Errorf("the context %s already exists", name),
			"choose another name, or change it with 'moldau context set %s'", name)
	}
	return nil
}

// Save creates or replaces a context. The name must come from Load or have passed CheckUnused.
func (s Store) Save(c *Context) error {
	text, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	return s.write(c.Name+extension, append(text, '\n'))
}

// Rename renames a context, which stays the current one if it was. The new name must have passed CheckUnused.
func (s Store) Rename(from, to string) error {
	if !s.has(from) {
		return notFound(from)
	}
	if err := os.Rename(s.Path(from), s.Path(to)); err != nil {
		return err
	}
	return s.replaceCurrent(from, to)
}

// Delete deletes a context. If it was the current one, no context is current afterwards.
func (s Store) Delete(name string) error {
	if !s.has(name) {
		return notFound(name)
	}
	if err := os.Remove(s.Path(name)); err != nil {
		return err
	}
	return s.replaceCurrent(name, "")
}

// replaceCurrent is the last step of Rename and Delete. After a crash before this step, commands fail because the
// current context is missing, and do not fall back to another cluster.
func (s Store) replaceCurrent(from, to string) error {
	if current, err := s.Current(); err != nil || current != from {
		return err
	}
	return s.SetCurrent(to)
}

// Current returns the name of the current context, or "" if there is none.
func (s Store) Current() (string, error) {
	if s.dir == "" {
		return "", nil
	}
	text, err := os.ReadFile(filepath.Join(s.dir, currentFile))
	// A service account often inherits a $HOME that it cannot enter. It has no contexts of its own there.
	if _, dirErr := os.Stat(s.dir); dirErr != nil || errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// SetCurrent makes a context the current one. With the empty name, no context is current.
func (s Store) SetCurrent(name string) error { return s.write(currentFile, []byte(name+"\n")) }

// write replaces a file atomically. Unlike vfs.WriteFileAtomic, it creates the file with the mode 0600, and several
// processes may call it at once.
func (s Store) write(name string, data []byte) error {
	if s.dir == "" {
		return client.WithHint(errors.New("there is no directory for contexts"), "set $HOME or $%s", DirVariable)
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(s.dir, ".new-*")
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = os.Rename(file.Name(), filepath.Join(s.dir, name))
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return nil
}
