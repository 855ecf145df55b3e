package moldautest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/testtier"
)

// TestMain fails if a broker leaks a goroutine or if any DNS query is sent. Brokers and clients must reach each other
// only in memory and on loopback. Package net merges concurrent lookups of the same name, which crashes the process if
// one lookup is inside a synctest bubble and the other is outside.
func TestMain(m *testing.M) {
	var queries atomic.Int64
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		queries.Add(1)
		return nil, errors.New("tests must not send DNS queries")
	}}
	testtier.RaiseParallelism()
	code := m.Run()
	t.end()
	err := goleak.Find()
	if n := queries.Load(); n > 0 {
		err = errors.Join(err, fmt.Errorf("%d DNS queries were sent: a client did not use the dialer of moldautest", n))
	}
	if err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}
