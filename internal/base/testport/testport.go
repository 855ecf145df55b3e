// Package testport reserves loopback TCP ports for tests that must know an address before its server starts, or that
// restart a server on the same address.
//
// While a port is reserved, no other reservation, no listener on port 0 and no outgoing connection gets it, in any
// process. A server in any process can listen on it, and connections are refused while no server does. The server must
// set SO_REUSEADDR, as Go, Java and the common database servers do.
package testport

import "fmt"

// TB is the part of testing.TB that this package needs.
type TB interface {
	Helper()
	Fatal(args ...any)
	Cleanup(func())
}

// Address returns an address of the form 127.0.0.1:port that is reserved until the test ends.
func Address(t TB) string {
	t.Helper()
	return Addresses(t, 1)[0]
}

// Addresses is like [Address], but returns n addresses.
func Addresses(t TB, n int) []string {
	t.Helper()
	addresses, release, err := Reserve(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return addresses
}

// Reserve returns n addresses that are reserved until the caller calls release or the process exits. Each one uses a
// file descriptor. The caller must not call release twice.
func Reserve(n int) (addresses []string, release func(), err error) {
	var releases []func()
	release = func() {
		for _, releasePort := range releases {
			releasePort()
		}
	}
	for range n {
		port, releasePort, err := reservePort()
		if err != nil {
			release()
			return nil, nil, fmt.Errorf("reserve a loopback port: %w", err)
		}
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", port))
		releases = append(releases, releasePort)
	}
	return addresses, release, nil
}
