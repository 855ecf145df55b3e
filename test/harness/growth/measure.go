package growth

import (
	"bufio"
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"moldau.dev/moldau/internal/client/loadgen"
)

// MiB is the unit of all sizes in this package.
const MiB = 1 << 20

// Process holds the resources that a process uses. A value is negative if it is unavailable.
type Process struct {
	// Resident is the resident memory in MiB. Private is the part of it that is not a mapped file.
	Resident, Private          float64
	Files, Threads, CPUSeconds float64
}

// MeasureProcess reads the resources of a process from /proc.
func MeasureProcess(pid int) Process {
	p := Process{-1, -1, -1, -1, -1}
	if usage, err := loadgen.ReadProcess(pid); err == nil {
		p.Resident, p.Files, p.CPUSeconds = float64(usage.RSS)/MiB, float64(usage.Files), usage.CPUSeconds
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // Without it, the values stay negative.
	for line := range strings.Lines(string(status)) {
		var name string
		var value float64
		switch _, err := fmt.Sscan(line, &name, &value); {
		case err == nil && name == "RssAnon:":
			p.Private = value / 1024
		case err == nil && name == "Threads:":
			p.Threads = value
		}
	}
	return p
}

// Metrics maps the name of each metric, followed by any labels, to its value.
type Metrics map[string]float64

// Scrape returns the Prometheus metrics at a URL. The result is empty if they are unavailable.
func Scrape(ctx context.Context, client *http.Client, url string) Metrics {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil
	}
	defer func() { _ = resp.Body.Close() }()
	metrics, lines := Metrics{}, bufio.NewScanner(resp.Body)
	for lines.Buffer(nil, MiB); lines.Scan(); {
		line := lines.Text()
		if i := strings.LastIndexByte(line, ' '); i > 0 && line[0] != '#' {
			if value, err := strconv.ParseFloat(line[i+1:], 64); err == nil {
				metrics[line[:i]] = value
			}
		}
	}
	if lines.Err() != nil || resp.StatusCode != http.StatusOK {
		return nil
	}
	return metrics
}

// Get returns the value of a metric, or -1 if it is absent.
func (m Metrics) Get(name string) float64 {
	if value, ok := m[name]; ok {
		return value
	}
	return -1
}

// MeasureFiles calls visit with the disk space in MiB of each file below dir. The path is relative to dir. It skips the
// files that are deleted in the meantime.
func MeasureFiles(dir string, visit func(path string, size float64)) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		var stat syscall.Stat_t
		if err == nil && !entry.IsDir() && syscall.Lstat(filepath.Join(dir, path), &stat) == nil {
			const blockSize = 512
			visit(path, float64(stat.Blocks)*blockSize/MiB)
		}
		return nil
	})
}
