// Command dist builds the files of a release. Run it with 'make dist', which passes the linker flags.
//
// The output is reproducible: the same commit and the same Go release give the same bytes on every machine. The
// container images also depend on the versions of their Debian packages, which each image records.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// outputDir is the directory for the release files, relative to the repository's root.
const outputDir = "dist"

// format is one kind of release file.
type format struct {
	// suffix ends the name of the file.
	suffix    string
	linuxOnly bool
	write     func(context.Context, io.Writer, *build) error
}

var formats = map[string]format{
	"archive": {suffix: ".tar.gz", write: writeArchive},
	"deb":     {suffix: ".deb", linuxOnly: true, write: writeDeb},
	"rpm":     {suffix: ".rpm", linuxOnly: true, write: writeRPM},
	"image":   {suffix: ".image.tar", linuxOnly: true, write: writeImage},
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("dist: ")
	platforms := flag.String("platforms", "linux/amd64", "the platforms, as GOOS/GOARCH, separated by spaces")
	names := flag.String("formats", "archive deb rpm image", "the kinds of files, separated by spaces")
	flag.Parse()
	// Catch the signals, so that an interrupted run removes its temporary directory.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, strings.Fields(*platforms), strings.Fields(*names), flag.Args())
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// run builds the release. buildFlags are passed to go build.
func run(ctx context.Context, platforms, formatNames, buildFlags []string) error {
	for _, name := range formatNames {
		if _, ok := formats[name]; !ok {
			return fmt.Errorf("unknown format %q: choose from %v", name, slices.Sorted(maps.Keys(formats)))
		}
	}
	tempDir, err := os.MkdirTemp("", "moldau-dist")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tempDir) }()
	r, err := newRelease(ctx, tempDir, buildFlags)
	if err != nil {
		return err
	}
	// Remove the files of earlier runs, so that they cannot be published with this release.
	if err := errors.Join(os.RemoveAll(outputDir), os.Mkdir(outputDir, 0o755)); err != nil {
		return err
	}
	var checksums bytes.Buffer
	for _, platform := range platforms {
		b, err := r.build(ctx, platform)
		if err != nil {
			return err
		}
		for _, formatName := range formatNames {
			f := formats[formatName]
			if f.linuxOnly && b.os != "linux" {
				continue
			}
			name := b.name() + f.suffix
			var data bytes.Buffer
			if err := errors.Join(f.write(ctx, &data, b), ctx.Err()); err != nil {
				return fmt.Errorf("build %s: %w", name, err)
			}
			if err := publish(name, data.Bytes(), &checksums); err != nil {
				return err
			}
		}
	}
	if err := publish(licensesName, r.licenses, &checksums); err != nil {
		return err
	}
	return publish("SHA256SUMS", checksums.Bytes(), io.Discard)
}

// publish writes a file to the output directory, and its checksum to checksums in the format of sha256sum.
func publish(name string, data []byte, checksums io.Writer) error {
	path := filepath.Join(outputDir, name)
	if err := os.WriteFile(path, data, 0o644); err != nil {
		return err
	}
	fmt.Println(path)
	_, err := fmt.Fprintf(checksums, "%x  %s\n", sha256.Sum256(data), name)
	return err
}

// output runs a command and returns its standard output. The error includes the command's standard error.
func output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, stderr.Bytes())
	}
	return out, nil
}
