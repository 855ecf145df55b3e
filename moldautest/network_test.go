package moldautest

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
)

func TestListenWaitsUntilACopyOfTheOldSocketIsClosed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := must.Get(newEndpoint(simnet.New(), 1, false))(t)
		defer p.close()
		old := must.Get(p.listen(t.Context(), "tcp", p.kafka))(t)
		inherited := must.Get(old.(*net.TCPListener).File())(t)
		must.OK(t, old.Close())

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := p.listen(ctx, "tcp", p.kafka); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("while the copy stays open: got %v, want EADDRINUSE", err)
		}

		go func() {
			synctest.Wait()
			inherited.Close()
		}()
		must.Get(p.listen(t.Context(), "tcp", p.kafka))(t).Close()
	})
}
