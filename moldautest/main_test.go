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

// TestMain fails if a broker leaves a goroutine behind, or if anybody asked a name server: brokers
// and clients of a test reach each other in memory and on loopback. A lookup that is under way
// outside a bubble when the same one begins inside it would end the process, since net shares the
// answer between both.
func TestMain(m *testing.M) {
	var asked atomic.Int64
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		asked.Add(1)
		return nil, errors.New("tests ask no name server")
	}}
	testtier.RaiseParallelism()
	code := m.Run()
	t.end()
	err := goleak.Find()
	if n := asked.Load(); n > 0 {
		err = errors.Join(err, fmt.Errorf("a name server was asked %d times: somebody did not dial with moldautest", n))
	}
	if err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}
