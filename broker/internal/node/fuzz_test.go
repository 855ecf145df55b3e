package node

import (
	"context"
	"encoding/binary"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/nodehooks"
)

// FuzzFrame sends arbitrary frames to a node. The node must respond or close the connection, and must keep serving
// other connections.
func FuzzFrame(f *testing.F) {
	for key := range int16(95) {
		if req := kmsg.RequestForKey(key); req != nil {
			for version := range req.MaxVersion() + 1 {
				req.SetVersion(version)
				f.Add(frameOf(req, 7)[4:])
			}
		}
	}
	node, err := Start(f.Context(), nodehooks.With(Config{Overrides: []string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=", "log.dirs=/a",
		"controller.quorum.bootstrap.servers=localhost:0", "group.initial.rebalance.delay.ms=0",
	}}, nodehooks.Hooks{FS: memfs.New()}))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := node.Shutdown(context.Background()); err != nil {
			f.Error(err)
		}
	})
	versions := kmsg.NewPtrApiVersionsRequest()
	f.Fuzz(func(t *testing.T, frame []byte) {
		conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", node.Addr("PLAINTEXT").String())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		_, err = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
		if err != nil {
			return // The node has closed the connection.
		}
		// The timeout is short because some requests, such as Fetch, legitimately block.
		_ = conn.SetReadDeadline(time.Now().Add(5 * time.Millisecond))
		_, _ = readFrame(conn)
		other, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", node.Addr("PLAINTEXT").String())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = other.Close() }()
		_ = other.SetDeadline(time.Now().Add(must.Timeout))
		if _, err := other.Write(frameOf(versions, 1)); err != nil {
			t.Fatal(err)
		}
		if _, err := readFrame(other); err != nil {
			t.Fatalf("another client gets no response: %v", err)
		}
	})
}
