//go:build e2e

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

// scratch is the mount point of a tmpfs that only the test sees. The ip command stores the names of network namespaces
// below it.
const scratch = "/run"

// host is the simulated machine of a node. It needs no cleanup, because its resources are freed with the Linux
// namespaces in which the test runs.
type host struct {
	t              *testing.T
	name, ip, disk string
	// disks holds the mount points of all disks. The first is disk.
	disks []string
}

// newHosts creates count hosts on a new bridge network, to which the test and the clients are also connected.
func newHosts(t *testing.T, network, count int) []*host {
	bridge := fmt.Sprint("bridge", network)
	run(t, "ip", "link", "add", "name", bridge, "up", "type", "bridge")
	run(t, "ip", "address", "add", fmt.Sprintf("10.0.%d.254/24", network), "dev", bridge)
	var hosts []*host
	for i := 1; i <= count; i++ {
		name := fmt.Sprintf("host%d-%d", network, i)
		h := &host{t: t, name: name, ip: fmt.Sprintf("10.0.%d.%d", network, i), disk: filepath.Join(scratch, name)}
		run(t, "ip", "netns", "add", name)
		run(t, "ip", "link", "add", "name", name, "up", "master", bridge, "type", "veth", "peer", "name", "eth0",
			"netns", name)
		run(t, "ip", "-n", name, "address", "add", h.ip+"/24", "dev", "eth0")
		run(t, "ip", "-n", name, "link", "set", "eth0", "up")
		run(t, "ip", "-n", name, "link", "set", "lo", "up")
		h.nft("add table ip faults; add chain ip faults in { type filter hook input priority 0; }")
		h.addDisk(h.disk)
		hosts = append(hosts, h)
	}
	return hosts
}

func (h *host) addDisk(mountPoint string) {
	run(h.t, "mkfs.ext4", "-q", "-m", "0", mountPoint+".image", "2G")
	run(h.t, "mount", "-o", "loop,X-mount.mkdir", mountPoint+".image", mountPoint)
	h.disks = append(h.disks, mountPoint)
}

// inNamespace returns a command line that runs command in the host's network namespace.
func (h *host) inNamespace(command ...string) []string {
	return append([]string{"nsenter", "--net=" + filepath.Join(scratch, "netns", h.name)}, command...)
}

func (h *host) nft(commands string) { run(h.t, h.inNamespace("nft", commands)...) }

// drop drops the inbound packets that satisfy the nftables expression match. It drops them at the receiver, because a
// drop at the sender would return an error to the sending process.
func (h *host) drop(match string) { h.nft("add rule ip faults in iifname eth0 " + match + " drop") }

func (h *host) clearDropRules() { h.nft("flush chain ip faults in") }

// fill uses up all free space on the host's disk.
func (h *host) fill() (free func()) {
	path := filepath.Join(h.disk, "ballast")
	var disk syscall.Statfs_t
	must.OK(h.t, syscall.Statfs(h.disk, &disk))
	// The node keeps writing, so the exact free space is unknown. Allocate all but 8 MiB at once, and then append
	// blocks until the disk is full.
	const written = 8 << 20
	run(h.t, "fallocate", "--length", fmt.Sprint(disk.Bavail*uint64(disk.Bsize)-written), path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	must.OK(h.t, err)
	defer f.Close()
	for block := make([]byte, disk.Bsize); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		h.t.Fatal(err)
	}
	return func() { must.OK(h.t, os.Remove(path)) }
}

// diskCalls are the system calls with which Moldau writes to its logs.
const diskCalls = "pwrite64,pwritev,fsync,fdatasync"

// delayDisk uses strace to delay the given system calls of a node. A cgroup would also work, but would outlive a killed
// test.
func (c *cluster) delayDisk(n *node, calls string, delay time.Duration) (end func()) {
	c.logf("%s of %v take %v", calls, n, delay)
	trace := n.disk + ".trace"
	must.OK(c.t, os.WriteFile(trace, nil, 0o600))
	cmd := exec.CommandContext(c.t.Context(), "strace", "-qq", "-f", "-o", trace, "-p", fmt.Sprint(n.process.PID()),
		"-e", "trace="+calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds()))
	cmd.Stderr = c.t.Output()
	must.OK(c.t, cmd.Start())
	c.eventually("strace", func(context.Context) error {
		traced, err := os.ReadFile(trace)
		if err == nil && !bytes.Contains(traced, []byte("(")) {
			return fmt.Errorf("%v has called none of %s", n, calls)
		}
		return err
	})
	return func() {
		must.OK(c.t, cmd.Process.Kill())
		_ = cmd.Wait()
	}
}

func run(t *testing.T, command ...string) {
	t.Helper()
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v (CONTRIBUTING.md lists the required programs)\n%s", command, err, out)
	}
}
