package metrics

import (
	"bytes"
	"os"
	"strconv"
	"time"

	"moldau.dev/moldau/internal/base/cpus"
	"moldau.dev/moldau/internal/base/vfs"
)

// cpuUsage holds the process's CPU time at the previous scrape.
type cpuUsage struct {
	at   time.Time
	used time.Duration
}

// idleFraction returns the fraction of the available CPU time that the process has not used since the previous call,
// from 0 to 1.
func (l *cpuUsage) idleFraction(now time.Time, used time.Duration) float64 {
	share := 1.0
	if span := now.Sub(l.at); !l.at.IsZero() && span > 0 {
		share -= float64(used-l.used) / float64(span) / float64(cpus.Available())
	}
	l.at = now
	l.used = used
	return min(max(share, 0), 1)
}

// ioMetrics maps the fields of /proc/self/io to their metrics.
var ioMetrics = map[string]id{
	"read_bytes": diskReadBytes, "write_bytes": diskWriteBytes, "cancelled_write_bytes": diskCanceledWriteBytes,
	"rchar": syscallReadBytes, "wchar": syscallWriteBytes, "syscr": readSyscalls, "syscw": writeSyscalls,
}

// writeLoad writes the CPU and disk I/O metrics.
func (x *Exporter) writeLoad(e *exposition) {
	idle := x.load.idleFraction(x.options.Now(), cpus.Used())
	e.writeSingle(requestHandlerIdle, idle)
	e.writeSingle(networkProcessorIdle, idle)
	file, err := vfs.Default.OpenFile("/proc/self/io", os.O_RDONLY, 0)
	if err != nil {
		return // /proc/self/io exists only on Linux, and may not be readable.
	}
	defer file.Close()
	counts := make([]byte, 1024)
	n, _ := file.ReadAt(counts, 0) // The file is shorter than the buffer, so io.EOF is expected.
	for line := range bytes.Lines(counts[:n]) {
		name, number, _ := bytes.Cut(bytes.TrimSpace(line), []byte(": "))
		n, err := strconv.ParseInt(string(number), 10, 64)
		if which, ok := ioMetrics[string(name)]; ok && err == nil {
			e.writeSingle(which, float64(n))
		}
	}
}
