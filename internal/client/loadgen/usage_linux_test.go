package loadgen

import (
	"net"
	"os"
	"testing"
	"time"
)

func TestProcessIsFoundByListeningPort(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:0", "[::1]:0", ":0"} {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Logf("%s: %v", addr, err)
			continue // Skip an address on which listening fails, because the machine may not support IPv6.
		}
		defer l.Close()
		_, port, err := net.SplitHostPort(l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if pid, ok := listenerPID("localhost:" + port); !ok || pid != os.Getpid() {
			t.Errorf("%s: got PID %d, %v; want %d", addr, pid, ok, os.Getpid())
		}
	}
	if _, ok := listenerPID("localhost:1"); ok {
		t.Error("found a listener on port 1, want none")
	}
	if _, ok := listenerPID("192.0.2.1:9092"); ok {
		t.Error("a remote address was treated as local")
	}
}

func TestReadProcessReportsResourceUsage(t *testing.T) {
	before, err := ReadProcess(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	var after Process
	for after.CPUSeconds < before.CPUSeconds+0.05 {
		// Busy-loop until the reported CPU time of this process has grown by 50 ms.
		if after, err = ReadProcess(os.Getpid()); err != nil {
			t.Fatal(err)
		}
	}
	if after.RSS < 1<<20 || after.Files < 3 {
		t.Errorf("%+v", after)
	}
	if _, err := ReadProcess(1 << 30); err == nil {
		t.Error("ReadProcess succeeded for a nonexistent process")
	}
}

func TestPacerSleepsAtLeastRequestedDuration(t *testing.T) {
	p, err := newPacer()
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	for _, d := range []time.Duration{-time.Second, 0, time.Microsecond, time.Millisecond, 20 * time.Millisecond} {
		begin := time.Now()
		if err := p.sleep(d); err != nil || time.Since(begin) < d {
			t.Errorf("slept %v instead of %v: %v", time.Since(begin), d, err)
		}
	}
}
