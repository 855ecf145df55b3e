package loadgen

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// ReadProcess returns the resource usage of a process.
func ReadProcess(pid int) (Process, error) {
	dir := filepath.Join("/proc", strconv.Itoa(pid))
	stat, err := os.ReadFile(filepath.Join(dir, "stat"))
	if err != nil {
		return Process{}, err
	}
	// The command name in parentheses may contain any character, so count the fields from the last ")".
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	const rss = 21
	if len(fields) <= rss {
		return Process{}, fmt.Errorf("%s/stat has only %d fields", dir, len(fields))
	}
	pages, err := strconv.ParseInt(fields[rss], 10, 64)
	if err != nil {
		return Process{}, fmt.Errorf("%s/stat: %w", dir, err)
	}
	// The CPU times in /proc count in units of 10 ms, which is too coarse for a short run. Read the process's CPU clock
	// instead. Its ID is what clock_getcpuclockid(3) returns.
	var cpu unix.Timespec
	if err := unix.ClockGettime(^int32(pid)<<3|2, &cpu); err != nil {
		return Process{}, fmt.Errorf("read the CPU clock of process %d: %w", pid, err)
	}
	p := Process{CPUSeconds: time.Duration(cpu.Nano()).Seconds(), RSS: pages * int64(os.Getpagesize())}
	if files, err := os.ReadDir(filepath.Join(dir, "fd")); err == nil {
		p.Files = len(files)
	}
	return p, nil
}

// ownCPUSeconds returns the sum of the user and system CPU time of this process.
func ownCPUSeconds() float64 {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return (time.Duration(u.Utime.Nano()) + time.Duration(u.Stime.Nano())).Seconds()
}

// listenerPID returns the ID of the local process that listens on addr.
func listenerPID(addr string) (pid int, ok bool) {
	host, service, err := net.SplitHostPort(addr)
	if err != nil || !isLocal(host) {
		return 0, false
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return 0, false
	}
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		if inode, err := listeningInode(table, uint16(port)); err == nil {
			return socketOwner(inode)
		}
	}
	return 0, false
}

// isLocal reports whether a host name is an address of this machine.
func isLocal(host string) bool {
	ips, err := net.LookupIP(host) //nolint:noctx // The client has already resolved this broker's name.
	if err != nil {
		return false
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	for _, ip := range ips {
		for _, a := range addrs {
			if network, ok := a.(*net.IPNet); ok && network.IP.Equal(ip) {
				return true
			}
		}
		if ip.IsLoopback() {
			return true
		}
	}
	return false
}

var errNotListening = errors.New("no socket listens on the port")

// listeningInode returns the inode of the socket that listens on port. table is a file in /proc/net with the columns
// "sl local_address rem_address st ... inode".
func listeningInode(table string, port uint16) (string, error) {
	text, err := os.ReadFile(table)
	if err != nil {
		return "", err
	}
	const local, state, inode = 1, 3, 9
	const listening = "0A"
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) <= inode || f[state] != listening {
			continue
		}
		_, hexPort, _ := strings.Cut(f[local], ":")
		if b, err := hex.DecodeString(hexPort); err == nil && len(b) == 2 && uint16(b[0])<<8|uint16(b[1]) == port {
			return f[inode], nil
		}
	}
	return "", errNotListening
}

// socketOwner returns the ID of a process that has the socket with the given inode open.
func socketOwner(inode string) (pid int, ok bool) {
	want := "socket:[" + inode + "]"
	files, err := filepath.Glob("/proc/[0-9]*/fd/*")
	if err != nil {
		return 0, false
	}
	for _, file := range files {
		if target, err := os.Readlink(file); err != nil || target != want {
			continue
		}
		pid, err := strconv.Atoi(strings.Split(file, "/")[2])
		return pid, err == nil
	}
	return 0, false
}

// cpuModel returns the model name of the first CPU, or "" if it is unknown.
func cpuModel() string {
	text, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// kernelRelease returns the Linux kernel release, or "" if it is unknown.
func kernelRelease() string {
	text, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}

// onlineCPUs returns the number of online CPUs, regardless of this process's CPU affinity.
func onlineCPUs() int {
	text, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return 0
	}
	return bytes.Count(text, []byte("processor\t:"))
}
