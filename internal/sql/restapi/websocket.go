package restapi

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
)

// maxCloseReason is the space in bytes that a close frame has for text (RFC 6455, section 5.5).
const maxCloseReason = 123

func (s *server) serveWebSocket(w *response, r *http.Request) error {
	var rejection error
	upgrader := websocket.Upgrader{
		HandshakeTimeout: writeTimeout,
		CheckOrigin:      func(r *http.Request) bool { return isAllowedOrigin(w.w.Header(), r) },
		Error: func(_ http.ResponseWriter, _ *http.Request, status int, reason error) {
			rejection = errorf(status*100, "Cannot open the WebSocket: %v", reason)
		},
	}
	conn, err := upgrader.Upgrade(hijacker{w.w}, r, nil)
	w.isClosed = rejection == nil
	if err != nil {
		return rejection
	}
	ctx, cancel := context.WithCancel(r.Context())
	var helpers sync.WaitGroup
	helpers.Go(func() {
		defer cancel()
		// Reading responds to pings, and detects that the client has left. Its messages are discarded.
		for err := error(nil); err == nil; {
			_, _, err = conn.NextReader()
		}
	})
	helpers.Go(func() {
		for pause.For(ctx, keepAliveInterval) == nil {
			_ = conn.WriteControl(websocket.PingMessage, nil, time.Now().Add(writeTimeout)) // The reader fails too.
		}
	})
	if s.queryOverSocket(ctx, r, &socketWriter{conn: conn}) == nil {
		_ = pause.For(ctx, writeTimeout) // Wait for the client's close frame, so that a TCP reset cannot destroy rows.
	}
	_ = conn.Close()
	helpers.Wait()
	return nil
}

// isAllowedOrigin reports whether a request comes from a page of this server, from an origin that the host has allowed
// in the response's header, or not from a page.
//
// Differs from ksqlDB: a web page of another origin can open /ws/query only if moldau.http.allowed.origins lists it.
// Browsers apply no same-origin policy to WebSockets, so any page could otherwise read the topics.
func isAllowedOrigin(response http.Header, r *http.Request) bool {
	asPost := &http.Request{Method: http.MethodPost, Host: r.Host, URL: r.URL, Header: r.Header}
	return response.Get("Access-Control-Allow-Origin") != "" || http.NewCrossOriginProtection().Check(asPost) == nil
}

// hijacker finds the Hijack method behind the wrappers of a ResponseWriter.
type hijacker struct{ http.ResponseWriter }

func (h hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(h.ResponseWriter).Hijack()
}

// queryOverSocket runs the query in the URL. It returns an error if it could not send the close frame.
func (s *server) queryOverSocket(ctx context.Context, r *http.Request, socket *socketWriter) error {
	query, err := s.readQuery(r, strings.NewReader(r.URL.Query().Get("request")))
	if err != nil {
		return socket.fail(toErrorBody(ctx, err))
	}
	var writer resultWriter = socket
	if startsWith(query.statements[0], "PRINT") {
		writer = &printWriter{writeLine: func(line string) error { return socket.send(marshal(line)) }}
	}
	message, err := s.runQuery(ctx, query, writer, func() error { return nil })
	if err != nil {
		return socket.fail(toErrorBody(ctx, err))
	}
	return socket.end(message)
}

// socketWriter sends the columns and then each row as a text message.
type socketWriter struct {
	conn    *websocket.Conn
	columns []catalog.Column
}

func (s *socketWriter) send(message []byte) error {
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // It only stores the time.
	return s.conn.WriteMessage(websocket.TextMessage, message)
}

func (s *socketWriter) begin(h api.Header) error {
	s.columns = h.Columns
	return s.send(marshal(convert(h.Columns, fieldInfo)))
}

func (s *socketWriter) row(row api.Row) error { return s.send(streamedRow(s.columns, row)) }

func (s *socketWriter) end(string) error { return s.close(websocket.CloseNormalClosure, "done") }

func (s *socketWriter) fail(body errorBody) error {
	if s.columns == nil {
		return s.close(websocket.CloseUnsupportedData, body.Message)
	}
	return s.close(websocket.CloseInternalServerErr, body.Message)
}

// close sends the whole reason before the close frame. As in ksqlDB, its member is named "error" even after a success.
func (s *socketWriter) close(code int, reason string) error {
	frame := websocket.FormatCloseMessage(code, human.Truncate(reason, maxCloseReason))
	return errors.Join(s.send(marshal(object{"error": reason})), s.conn.WriteMessage(websocket.CloseMessage, frame))
}
