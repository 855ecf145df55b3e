package main

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// basePackages are the Debian packages in the image. Moldau itself needs only the CA certificates. The others are for
// the start script, and for the health checks and init containers of compose files. BusyBox's own nc lacks the flag -z.
var basePackages = []string{
	"base-files", "bash", "busybox", "ca-certificates", "netcat-openbsd", "libbsd0", "libc6", "libmd0", "libtinfo6",
}

// applets are the BusyBox commands that get a link in /usr/bin. The list is fixed, because the BusyBox of another
// architecture cannot be run to print it.
var applets = strings.Fields(`[ awk base64 basename cat chgrp chmod chown clear cmp cp cut date dd df diff dirname du
	echo egrep env expr false fgrep find free grep gunzip gzip head hexdump hostname id ip kill less ln ls md5sum mkdir
	mkfifo mktemp more mv netstat nproc nslookup od paste pidof ping printf ps pwd readlink realpath rm rmdir sed seq
	sha256sum sleep sort stat sync tac tail tar tee telnet test time timeout top touch tr true uname uniq uptime vi
	watch wc wget which whoami xargs xxd yes zcat`)

// wanted matches the files that are taken from the packages. It leaves out translations, manuals and character sets.
var wanted = regexp.MustCompile(`^(etc/(os-release|debian_version)|usr/lib/os-release|usr/bin/.+|` +
	`usr/lib(64|/[^/]+-linux-gnu)?/[^/]+\.so[.0-9]*|` +
	`usr/share/(doc/[^/]+/copyright|(common-licenses|ca-certificates)/.+))$`)

// mergedDirs are the directories that are links to their counterparts in /usr.
var mergedDirs = []string{"bin", "sbin", "lib", "lib64"}

const sourceNotice = `This image contains unmodified files from the Debian packages below. Their licences are in
/usr/share/doc/*/copyright and /usr/share/common-licenses. Some of them are under the GNU GPL or LGPL. Moldau is a
separate program and does not link with them.

Debian publishes the source code of each package. Download it with 'apt-get source SOURCE=VERSION', or from Debian's
snapshot archive if the version has been superseded.

PACKAGE=VERSION SOURCE=VERSION
`

// debianBase returns a minimal root file system with a shell. The packages come from the APT sources of this machine,
// and APT checks their signatures. They are only unpacked, so this needs no privileges and works for any architecture.
func debianBase(ctx context.Context, arch, tempDir string) (*tree, error) {
	debs, err := downloadPackages(ctx, arch, filepath.Join(tempDir, "apt-"+arch))
	if err != nil {
		return nil, err
	}
	t := &tree{}
	notice := []byte(sourceNotice)
	for _, deb := range debs {
		if err := unpack(ctx, t, deb); err != nil {
			return nil, fmt.Errorf("unpack %s: %w", deb, err)
		}
		// Vulnerability scanners read this directory in images that have no package manager.
		control, err := output(exec.CommandContext(ctx, "dpkg-deb", "--field", deb))
		if err != nil {
			return nil, err
		}
		name, _, _ := strings.Cut(filepath.Base(deb), "_")
		t.addFile("var/lib/dpkg/status.d/"+name, 0o644, control)
		line, err := output(exec.CommandContext(ctx, "dpkg-deb", "--show",
			"--showformat=${Package}=${Version} ${source:Package}=${source:Version}\n", deb))
		if err != nil {
			return nil, err
		}
		notice = append(notice, line...)
	}
	t.addFile("usr/share/doc/moldau/DEBIAN-PACKAGES.txt", 0o644, notice)
	for _, dir := range mergedDirs {
		t.addDir("usr/"+dir, 0o755, 0)
		t.addLink(dir, "usr/"+dir)
	}
	for _, applet := range applets {
		t.addLink("usr/bin/"+applet, "usr/bin/busybox")
	}
	// Health checks run with sh, and many of them use features of Bash, such as /dev/tcp.
	t.addLink("usr/bin/sh", "usr/bin/bash")
	t.addLink("usr/bin/nc", "usr/bin/nc.openbsd")
	bundleCertificates(t)
	return t, nil
}

// downloadPackages downloads basePackages into dir and returns their sorted paths. It keeps APT's package lists in dir
// too, and does not change those of the machine.
func downloadPackages(ctx context.Context, arch, dir string) ([]string, error) {
	if _, err := exec.LookPath("apt-get"); err != nil {
		return nil, fmt.Errorf("the image needs Debian's packages; build %s with Docker instead: %w", dockerfile, err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "lists/partial"), 0o755); err != nil {
		return nil, err
	}
	options := []string{
		"-qq",
		"-o", "APT::Architecture=" + arch,
		"-o", "APT::Architectures=" + arch,
		"-o", "Acquire::Languages=none",
		"-o", "Dir::Cache=" + dir,
		"-o", "Dir::State::Lists=" + filepath.Join(dir, "lists"),
		"-o", "Dir::State::Status=/dev/null",
	}
	for _, args := range [][]string{{"update"}, append([]string{"download"}, basePackages...)} {
		cmd := exec.CommandContext(ctx, "apt-get", slices.Concat(options, args)...)
		cmd.Dir = dir
		if _, err := output(cmd); err != nil {
			return nil, err
		}
	}
	return filepath.Glob(filepath.Join(dir, "*.deb"))
}

// unpack adds the wanted files of a Debian package to t.
func unpack(ctx context.Context, t *tree, deb string) error {
	data, err := output(exec.CommandContext(ctx, "dpkg-deb", "--fsys-tarfile", deb))
	if err != nil {
		return err
	}
	archive := tar.NewReader(bytes.NewReader(data))
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name := path.Clean(header.Name)
		if top, _, _ := strings.Cut(name, "/"); slices.Contains(mergedDirs, top) {
			name = "usr/" + name
		}
		if !wanted.MatchString(name) || header.Typeflag != tar.TypeReg && header.Typeflag != tar.TypeSymlink {
			continue
		}
		content, err := io.ReadAll(archive)
		if err != nil {
			return err
		}
		t.add(name, entry{kind: header.Typeflag, mode: header.Mode & 0o777, data: content, target: header.Linkname})
	}
}

// bundleCertificates moves the CA certificates into the one file that Go reads. Debian does this during installation.
func bundleCertificates(t *tree) {
	var bundle []byte
	for _, name := range t.names() {
		if strings.HasPrefix(name, "usr/share/ca-certificates") {
			if pem := bytes.TrimSpace(t.entries[name].data); len(pem) > 0 {
				bundle = fmt.Appendf(bundle, "%s\n", pem)
			}
			delete(t.entries, name)
		}
	}
	t.addFile("etc/ssl/certs/ca-certificates.crt", 0o644, bundle)
}
