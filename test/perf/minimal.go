package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"

	"moldau.dev/moldau/internal/base/testport"
)

// minimal names the minimal C program, in the code and in the result files.
const minimal = "minimal"

//go:embed minimal/minimal.c
var minimalSource []byte

// newMinimal compiles the minimal C program and returns it as a broker that has not been started.
func (i *installation) newMinimal(ctx context.Context) (*broker, error) {
	addrs, _, err := testport.Reserve(1)
	if err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(addrs[0])
	if err != nil {
		return nil, err
	}
	i.nodeCount++
	b := &broker{kind: minimal, addr: addrs[0], dir: filepath.Join(i.dir, fmt.Sprintf("%s-%d", minimal, i.nodeCount))}
	data, binary := filepath.Join(b.dir, "data"), filepath.Join(b.dir, minimal)
	if err := os.MkdirAll(data, 0o750); err != nil {
		return nil, err
	}
	crcInstructions := "-msse4.2"
	if runtime.GOARCH == "arm64" {
		crcInstructions = "-march=armv8-a+crc"
	}
	cc := exec.CommandContext(ctx, "cc", "-std=gnu23", "-O2", crcInstructions, "-o", binary, "-x", "c", "-")
	cc.Stdin = bytes.NewReader(minimalSource)
	if out, err := cc.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile the minimal C program, which requires a C compiler named cc: %w\n%s", err, out)
	}
	b.command = func() *exec.Cmd { return exec.CommandContext(context.WithoutCancel(ctx), binary, host, port, data) }
	return b, nil
}

// withMinimal returns a benchmark that runs measure with the minimal C program as an additional rival.
func (s *suite) withMinimal(measure pairFunc) pairFunc {
	return func(ctx context.Context, pair []*broker) (err error) {
		b, err := s.installation.newMinimal(ctx)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.remove()) }()
		if err := b.startAndAwait(ctx, s.options.brokerCore); err != nil {
			return err
		}
		if err := b.pause(); err != nil {
			return err
		}
		return measure(ctx, append(slices.Clone(pair), b))
	}
}
