package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// release holds the parts of a release that are the same on all platforms.
type release struct {
	version, commit string
	// time is the modification time of all files.
	time time.Time
	// scripts lists the names of Kafka's scripts that the binary implements, with and without ".sh".
	scripts []string
	// licenses is the text of all third-party licences.
	licenses []byte

	buildFlags []string
	tempDir    string
	// shareDir holds the manual pages and the shell completions.
	shareDir string
}

// newRelease compiles Moldau for this machine, and asks that binary for its version and its scripts.
func newRelease(ctx context.Context, tempDir string, buildFlags []string) (*release, error) {
	r := &release{tempDir: tempDir, buildFlags: buildFlags, shareDir: filepath.Join(tempDir, "share")}
	host, err := r.build(ctx, runtime.GOOS+"/"+runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	if r.version, r.commit, err = readVersion(ctx, host.binary); err != nil {
		return nil, err
	}
	if r.scripts, err = listScripts(ctx, host.binary, filepath.Join(tempDir, "scripts")); err != nil {
		return nil, err
	}
	if r.time, err = sourceTime(ctx); err != nil {
		return nil, err
	}
	if r.licenses, err = collectLicenses(ctx); err != nil {
		return nil, err
	}
	// The same flags let this program reuse the compiled packages.
	args := slices.Concat([]string{"run"}, buildFlags, []string{"./internal/cli/manual", r.shareDir})
	_, err = output(goCommand(ctx, host.os, host.arch, args...))
	return r, err
}

func readVersion(ctx context.Context, binary string) (version, commit string, err error) {
	out, err := output(exec.CommandContext(ctx, binary, "version", "-o", "json"))
	if err != nil {
		return "", "", err
	}
	var v struct{ Moldau, Commit string }
	err = json.Unmarshal(out, &v)
	return v.Moldau, v.Commit, err
}

func listScripts(ctx context.Context, binary, dir string) ([]string, error) {
	if _, err := output(exec.CommandContext(ctx, binary, "scripts", "install", dir)); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".sh"); ok {
			names = append(names, name, e.Name())
		}
	}
	return names, nil
}

// sourceTime returns $SOURCE_DATE_EPOCH or the time of the commit. Without both, it returns a fixed time.
func sourceTime(ctx context.Context) (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		if _, err := os.Stat(".git"); err != nil {
			return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), nil
		}
		out, err := output(exec.CommandContext(ctx, "git", "log", "-1", "--no-show-signature", "--format=%ct"))
		if err != nil {
			return time.Time{}, err
		}
		text = strings.TrimSpace(string(out))
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH must be a number of seconds: %w", err)
	}
	return time.Unix(seconds, 0).UTC(), nil
}

// build is a release that has been compiled for one platform.
type build struct {
	*release
	os, arch string
	// binary is the path of the compiled program.
	binary string
}

// build compiles Moldau for a platform of the form GOOS/GOARCH.
func (r *release) build(ctx context.Context, platform string) (*build, error) {
	goos, arch, ok := strings.Cut(platform, "/")
	if !ok {
		return nil, fmt.Errorf("invalid platform %q: use the form linux/amd64", platform)
	}
	b := &build{release: r, os: goos, arch: arch, binary: filepath.Join(r.tempDir, goos+"-"+arch, "moldau")}
	// The commit is in the linker flags. Go's own stamp would differ between a clone and a linked worktree.
	args := slices.Concat([]string{"build", "-buildvcs=false"}, r.buildFlags, []string{"-o", b.binary, "./cmd/moldau"})
	_, err := output(goCommand(ctx, goos, arch, args...))
	return b, err
}

// name returns the name of the release files without their suffixes.
func (b *build) name() string { return fmt.Sprintf("moldau-%s-%s-%s", b.version, b.os, b.arch) }

// goCommand returns a go command for a platform. It overrides the user's settings that would change the binary.
func goCommand(ctx context.Context, goos, arch string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = append(os.Environ(),
		"GOOS="+goos, "GOARCH="+arch, "GOAMD64=v1", "GOARM64=v8.0", "CGO_ENABLED=0", "GOFLAGS=-trimpath", "GOWORK=off")
	return cmd
}
