//go:build unix

package testport

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

// forEachMethod runs a test with the method of this system, and with lockPort, which works on every system.
func forEachMethod(t *testing.T, test func(t *testing.T, reserve func() string)) {
	for name, method := range map[string]func() (int, func(), error){"default": reservePort, "lock": lockPort} {
		t.Run(name, func(t *testing.T) {
			test(t, func() string {
				port, release, err := method()
				must.OK(t, err)
				t.Cleanup(release)
				return fmt.Sprint("127.0.0.1:", port)
			})
		})
	}
}

// The process keeps no list of its reservations, so this test also shows that other processes are excluded.
func TestReservedPortIsNotAssignedAgain(t *testing.T) {
	forEachMethod(t, func(t *testing.T, reserve func() string) {
		reserved := map[string]bool{}
		for range 500 {
			address := reserve()
			if reserved[address] {
				t.Fatalf("%s was reserved twice", address)
			}
			reserved[address] = true
		}
		for range 500 {
			l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
			l.Close()
			if reserved[l.Addr().String()] {
				t.Fatalf("a listener on port 0 got %s", l.Addr())
			}
		}
	})
}

func TestOrdinaryServerCanRestartOnReservedPort(t *testing.T) {
	forEachMethod(t, func(t *testing.T, reserve func() string) {
		address := reserve()
		for range 2 {
			if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("connect without a server: got %v, want ECONNREFUSED", err)
			}
			l := must.Get(net.Listen("tcp", address))(t)
			client := must.Get(net.Dial("tcp", address))(t)
			must.Get(l.Accept())(t).Close()
			client.Close()
			l.Close()
		}
	})
}
