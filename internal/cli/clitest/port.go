package clitest

import (
	"os"
	"strconv"
	"sync/atomic"

	"github.com/rogpeppe/go-internal/testscript"
)

// Each local cluster gets a range of ports. The ranges lie below the ephemeral ports of Linux and macOS, so the system
// does not give a port to another test while a cluster is stopped.
const (
	firstPort     = 20500
	portsPerRange = 500
	portRanges    = 16
)

// usedPortRanges counts the ranges that this process has given to scripts.
var usedPortRanges atomic.Int32

// port sets a variable to the client port of the first node of a local cluster. Scripts run in parallel, so with the
// default port a script could take the ports of another script's cluster while that cluster starts or restarts.
func port(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: port NAME")
	}
	// The process ID makes it less likely that two test runs on one machine use the same range.
	index := (os.Getpid() + int(usedPortRanges.Add(1))) % portRanges
	ts.Setenv(args[0], strconv.Itoa(firstPort+index*portsPerRange))
}
