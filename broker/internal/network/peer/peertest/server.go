// Package peertest provides a fake node for tests of clients that send requests to other nodes.
package peertest

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Server is a fake node. By default, it responds to AllocateProducerIds by echoing the request's broker epoch as the
// first producer ID.
type Server struct {
	t        testing.TB
	listener net.Listener
	wg       sync.WaitGroup
	// Accepted counts the accepted connections.
	Accepted atomic.Int32
	stopped  atomic.Bool

	// MaxVersions is the highest supported version of ApiVersions. If it is 0, all versions are supported.
	MaxVersions int16
	// HasEndLongPollTag adds extension.EndLongPollTag to the ApiVersions responses. Apache Kafka does not send it.
	HasEndLongPollTag bool
	// Handle, if set, handles all requests except ApiVersions. If it returns nil, no response is sent.
	Handle func(h protocol.Header, req kmsg.Request) kmsg.Response
	// Write, if set, replaces the default write of an encoded response to the connection. It is not called for
	// ApiVersions.
	Write func(conn net.Conn, frame []byte)
	// Accept, if set, may wrap a new connection. It may also serve the connection itself and return nil.
	Accept func(conn net.Conn) net.Conn

	mu    sync.Mutex // Guards the fields below.
	conns []net.Conn
	seen  []int64 // The broker epochs of the AllocateProducerIds requests received so far.
}

// Serve starts serving on a listener and returns s. The server stops at the end of the test.
func (s *Server) Serve(t testing.TB, l net.Listener) *Server {
	s.t = t
	s.listener = l
	s.wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			s.Accepted.Add(1)
			s.mu.Lock()
			s.conns = append(s.conns, conn)
			s.mu.Unlock()
			s.wg.Go(func() {
				defer func() { _ = conn.Close() }()
				served := conn
				if s.Accept != nil {
					served = s.Accept(conn)
				}
				for served != nil && s.ServeOne(served) {
				}
			})
		}
	})
	t.Cleanup(s.Stop)
	return s
}

// Stop closes the listener and all connections, as the exit of a process does.
func (s *Server) Stop() {
	if s.stopped.Swap(true) {
		return
	}
	_ = s.listener.Close()
	s.CloseConns()
	s.wg.Wait()
}

// CloseConns closes all open connections. The server keeps listening.
func (s *Server) CloseConns() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.conns {
		_ = conn.Close()
	}
	s.conns = nil
}

// ServeOne reads and handles one request. It reports whether the connection is still usable.
func (s *Server) ServeOne(conn net.Conn) bool {
	size := make([]byte, 4)
	if _, err := io.ReadFull(conn, size); err != nil {
		return false
	}
	frame := make([]byte, binary.BigEndian.Uint32(size))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return false
	}
	h, body, err := protocol.ParseHeader(frame)
	if err != nil {
		s.t.Errorf("request: %v", err)
		return false
	}
	req, err := protocol.Decode(h, body)
	if err != nil {
		s.t.Errorf("request: %v", err)
		return false
	}
	resp := s.respond(h, req)
	if resp == nil {
		return true
	}
	out := protocol.AppendResponse(nil, h.CorrelationID, resp)
	if s.Write != nil && h.Key != protocol.APIVersionsKey {
		s.Write(conn, out)
		return true
	}
	_, err = conn.Write(out)
	return err == nil
}

func (s *Server) respond(h protocol.Header, req kmsg.Request) kmsg.Response {
	if h.Key == protocol.APIVersionsKey {
		return s.APIVersions(h.Version)
	}
	if ids, ok := req.(*kmsg.AllocateProducerIDsRequest); ok {
		s.mu.Lock()
		s.seen = append(s.seen, ids.BrokerEpoch)
		s.mu.Unlock()
	}
	if s.Handle != nil {
		return s.Handle(h, req)
	}
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	resp.ProducerIDStart = req.(*kmsg.AllocateProducerIDsRequest).BrokerEpoch
	return resp
}

// APIVersions returns the server's response to an ApiVersions request of the given version.
func (s *Server) APIVersions(version int16) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.Version = version
	if s.MaxVersions > 0 && version > s.MaxVersions {
		resp.Version = 0
		resp.ErrorCode = 35
	}
	for key := range protocol.MaxKey + 1 {
		api := kmsg.NewApiVersionsResponseApiKey()
		api.ApiKey = key
		api.MaxVersion = kmsg.RequestForKey(key).MaxVersion()
		if key == protocol.APIVersionsKey && s.MaxVersions > 0 {
			api.MaxVersion = s.MaxVersions
		}
		resp.ApiKeys = append(resp.ApiKeys, api)
	}
	raft := kmsg.NewApiVersionsResponseApiKey()
	raft.ApiKey = protocol.RaftMessagesKey
	resp.ApiKeys = append(resp.ApiKeys, raft)
	if s.HasEndLongPollTag {
		resp.UnknownTags.Set(extension.EndLongPollTag, nil)
	}
	return resp
}

// HasSeen reports whether the server has received an AllocateProducerIds request with the given broker epoch.
func (s *Server) HasSeen(epoch int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, seen := range s.seen {
		if seen == epoch {
			return true
		}
	}
	return false
}

// Conns returns the connections that were accepted since the last call of CloseConns.
func (s *Server) Conns() []net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.conns)
}
