package pgwire

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/pause"
)

const (
	defaultMaxConnections = 100
	// maxPendingLogins bounds the connections that have not logged in.
	maxPendingLogins = 256
	acceptRetryDelay = 100 * time.Millisecond
)

// Server serves PostgreSQL clients. Its methods are safe for concurrent use.
type Server struct {
	config Config
	// slots divides Config.MaxConnections among the users, so that one user cannot lock out the others.
	slots *fair.Pool

	mu       sync.Mutex
	pending  []*session          // not logged in, oldest first
	sessions map[uint32]*session // logged in, by process ID
	lastID   uint32
}

// New returns a server. Config.Engine and Config.Login are required.
func New(config Config) *Server {
	config.MaxConnections = cmp.Or(config.MaxConnections, defaultMaxConnections)
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	slots := fair.NewPool(fair.Limit{Name: "connections", Size: int64(config.MaxConnections), Revocable: true})
	return &Server{config: config, slots: slots, sessions: map[uint32]*session{}}
}

// Serve accepts connections until ctx ends, and then returns nil. Before it returns, it closes the listener and all
// connections, and waits for their queries to stop. The listener must not use TLS, which the protocol negotiates.
func (s *Server) Serve(ctx context.Context, listener net.Listener) error {
	var goroutines sync.WaitGroup
	defer goroutines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	goroutines.Go(func() {
		<-ctx.Done()
		_ = listener.Close()
	})
	for {
		socket, err := listener.Accept()
		switch {
		case err == nil:
			next := newSession(ctx, s, socket)
			s.addPending(next)
			goroutines.Go(next.run)
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept PostgreSQL clients: %w", err)
		default:
			// The process may be out of file descriptors.
			_ = pause.For(ctx, acceptRetryDelay)
		}
	}
}

// addPending closes the oldest pending connection if there are too many. Rejecting the new one instead would let silent
// connections lock out all users.
func (s *Server) addPending(next *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) == maxPendingLogins {
		s.pending[0].stop()
		s.removePendingLocked(s.pending[0])
	}
	s.pending = append(s.pending, next)
}

func (s *Server) removePendingLocked(old *session) {
	s.pending = slices.DeleteFunc(s.pending, func(other *session) bool { return other == old })
}

// admit assigns a process ID to a session that has logged in.
func (s *Server) admit(next *session) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	client := fair.Client{Principal: next.user.Principal, Revoke: func(error) { next.stop() }}
	if next.slot, err = s.slots.TryAcquire(client, 1); err != nil {
		return errorf(tooManyConnections, "the server already has %d connections", len(s.sessions)).
			withHint("close idle connections, or connect to another node")
	}
	for next.id == 0 || s.sessions[next.id] != nil {
		s.lastID = s.lastID%math.MaxInt32 + 1
		next.id = s.lastID
	}
	s.sessions[next.id] = next
	s.removePendingLocked(next)
	return nil
}

func (s *Server) remove(old *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old.slot.Release()
	delete(s.sessions, old.id)
	s.removePendingLocked(old)
}

// cancel interrupts the statement that a session is executing, if the request has the session's secret.
func (s *Server) cancel(request *pgproto3.CancelRequest) {
	s.mu.Lock()
	target := s.sessions[request.ProcessID]
	s.mu.Unlock()
	if target == nil || subtle.ConstantTimeCompare(target.secret[:], request.SecretKey) != 1 {
		return
	}
	if interrupt := target.interrupt.Load(); interrupt != nil {
		(*interrupt)(errorf(queryCanceled, "canceling statement due to user request"))
	}
}
