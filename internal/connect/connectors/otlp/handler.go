package otlp

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"mime"
	"net/http"
	"os"
	"time"

	logs "go.opentelemetry.io/proto/otlp/logs/v1"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/connect/connectors/listener"
)

// loginLifetime is how long a connection may repeat its credentials without a new check.
const loginLifetime = time.Minute

type clientKey struct{}

// client is a connection and its latest login. It handles one request at a time, because the server uses HTTP/1.
type client struct {
	*listener.Conn
	user          connect.User
	authorization string
	expires       time.Time
}

// asUser returns a context in which the client's user takes turns with other users.
func (c *client) asUser(ctx context.Context) context.Context {
	return fair.NewContext(ctx, fair.Client{Principal: c.user.Principal(), Addr: c.From})
}

// statusError is an error with an HTTP status. Other errors have the status 503, which makes the client retry.
type statusError struct {
	status int
	error
}

func refuse(status int, format string, args ...any) error {
	return statusError{status, fmt.Errorf(format, args...)}
}

func (s *source) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(clientKey{}).(*client)
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	e := encoding{isJSON: mediaType == jsonType}
	w.Header().Set("Content-Type", e.mediaType())
	rejected, err := 0, refuse(
		http.StatusUnsupportedMediaType,
		"the Content-Type must be %s or %s",
		protoType,
		jsonType,
	)
	if mediaType == e.mediaType() {
		rejected, err = s.handle(c, r, e)
	}
	var response []byte
	switch {
	case err != nil:
		s.Reject(c.From, err)
		writeStatus(w, err)
		response = e.failure(err)
	case rejected > 0:
		err = fmt.Errorf("log records larger than max.record.bytes (%d) or than the topic allows were left out",
			s.maxRecordBytes)
		s.Reject(c.From, err)
		response = e.partialSuccess(rejected, err)
	case e.isJSON:
		response = []byte("{}")
	}
	_, _ = w.Write(response) // An error means that the client has disconnected.
}

func writeStatus(w http.ResponseWriter, err error) {
	status := http.StatusServiceUnavailable
	if refusal, ok := errors.AsType[statusError](err); ok {
		status = refusal.status
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="Kafka"`)
	}
	// A client that has not been admitted must not keep its connection, and the rest of the body need not be read.
	w.Header().Set("Connection", "close")
	w.WriteHeader(status)
}

// handle returns when Kafka has the records of a request. It returns the number of log records that it has left out.
func (s *source) handle(c *client, r *http.Request, e encoding) (rejected int, _ error) {
	sig, ok := s.signals[r.URL.Path]
	switch {
	case !ok:
		return 0, refuse(http.StatusNotFound, "the connector has no topic for the path %.50q. "+
			"The paths are /v1/logs, /v1/metrics and /v1/traces", r.URL.Path)
	case r.Method != http.MethodPost:
		return 0, refuse(http.StatusMethodNotAllowed, "the method must be POST")
	}
	if err := s.authorize(c, r, sig.topic); err != nil {
		s.countRefusedRequest(err)
		return 0, err
	}
	ctx, cancel := context.WithTimeout(c.asUser(r.Context()), requestTimeout)
	defer cancel()
	out := &output{source: s, topic: sig.topic}
	rejected, err := s.receive(ctx, c, r, e, sig.newMessage(), out)
	if err == nil {
		err = s.flush(ctx)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return 0, fmt.Errorf("the records did not reach Kafka within %v. Send the request again", requestTimeout)
	case err != nil:
		s.countRefusedRequest(err)
		return 0, err
	case out.refused > 0 && s.format != nil:
		return 0, refuse(http.StatusRequestEntityTooLarge, "a part of the request was not written, because %w. "+
			"Or lower the connector's max.record.bytes", out.refusal)
	}
	s.CountRefused(rejected) // The worker has counted those that it has refused.
	return rejected + out.refused, nil
}

// countRefusedRequest counts a request that is too large or not permitted, because an exporter does not send it again.
// The request counts as one record, because it may not have been decoded.
func (s *source) countRefusedRequest(err error) {
	refusal, _ := errors.AsType[statusError](err)
	if refusal.status == http.StatusForbidden || refusal.status == http.StatusRequestEntityTooLarge {
		s.CountRefused(1)
	}
}

func (s *source) authorize(c *client, r *http.Request, topic string) error {
	if header := r.Header.Get("Authorization"); header != c.authorization || time.Now().After(c.expires) {
		name, password, _ := r.BasicAuth()
		user, err := s.cluster.Login(r.Context(), name, password, c.From)
		if errors.Is(err, connect.ErrDenied) {
			return refuse(http.StatusUnauthorized, "%w. Send a Kafka user and password with Basic authentication", err)
		} else if err != nil {
			return err
		}
		c.user, c.authorization, c.expires = user, header, time.Now().Add(loginLifetime)
	}
	if err := listener.AuthorizeWrite(r.Context(), c.user, topic); errors.Is(err, connect.ErrDenied) {
		return statusError{http.StatusForbidden, err}
	} else if err != nil {
		return err
	}
	return c.Admit(c.user.Principal())
}

// receive reads and decodes a request, and adds its records to the inbox.
func (s *source) receive(
	ctx context.Context, c *client, r *http.Request, e encoding, message proto.Message, out *output,
) (int, error) {
	size := s.maxRequestBytes
	if r.ContentLength >= 0 && r.Header.Get("Content-Encoding") == "" {
		size = int(min(r.ContentLength, int64(size)))
	}
	memory, err := c.Reserve(c.user.Principal(), size)
	if err != nil {
		return 0, err
	}
	defer memory.Release()
	body, err := s.readBody(r)
	if err != nil {
		return 0, err
	}
	turn, err := s.decoded.Acquire(ctx, 1)
	if err != nil {
		return 0, err
	}
	defer turn.Release()
	if err := e.unmarshal(body, message, s.maxRequestBytes/elementBytes); err != nil {
		return 0, err
	}
	if s.format == nil {
		return out.addLogs(ctx, logRecords(message.(*logs.LogsData), s.schema))
	}
	return 0, out.addRaw(ctx, message)
}

func (s *source) readBody(r *http.Request) (body []byte, err error) {
	var reader io.Reader = r.Body
	switch coding := r.Header.Get("Content-Encoding"); coding {
	case "", "identity":
	case "gzip":
		reader, err = gzip.NewReader(r.Body)
	default:
		return nil, refuse(http.StatusUnsupportedMediaType, "the compression %.20q is not supported. Use gzip", coding)
	}
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(reader, int64(s.maxRequestBytes)+1))
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, fmt.Errorf("the request did not arrive within %v", requestTimeout)
	case err != nil:
		return nil, refuse(http.StatusBadRequest, "cannot read the request: %w", err)
	case len(body) > s.maxRequestBytes:
		return nil, errTooLarge()
	}
	return body, nil
}

func errTooLarge() error {
	return refuse(http.StatusRequestEntityTooLarge,
		"the request is too large. Send smaller batches, or raise the connector's max.request.bytes")
}

// output adds the records of one request to the inbox.
type output struct {
	source *source
	topic  string
	// size is the total size of the records so far, in bytes.
	size int64
	// refused counts the records that were too large for the topic, and refusal is the last reason. The worker's
	// goroutine sets them, so they may be read only after a successful flush.
	refused int
	refusal error
}

func (o *output) add(ctx context.Context, record connect.Record, size int) error {
	o.size += int64(size)
	if o.size > maxExpansion*int64(o.source.maxRequestBytes) {
		return errTooLarge()
	}
	record.Topic = o.topic
	return o.source.Offer(ctx, record, size, o.noteRefusal)
}

func (o *output) noteRefusal(reason error) {
	if reason != nil {
		o.refused, o.refusal = o.refused+1, reason
	}
}

// addLogs adds the records one by one. Each repeats its resource, so together they can be far larger than the request.
func (o *output) addLogs(ctx context.Context, records iter.Seq2[connect.Record, int]) (int, error) {
	rejected := 0
	for record, size := range records {
		if size > o.source.maxRecordBytes {
			rejected++
		} else if err := o.add(ctx, record, size); err != nil {
			return 0, err
		}
	}
	return rejected, nil
}

func (o *output) addRaw(ctx context.Context, message proto.Message) error {
	if proto.Size(message) == 0 {
		return nil
	}
	value, err := o.source.format.marshal(message)
	if err != nil {
		return statusError{http.StatusBadRequest, err}
	}
	if len(value) <= o.source.maxRecordBytes {
		return o.add(ctx, connect.Record{Value: connect.Bytes(value)}, len(value))
	}
	first, second := halve(message.ProtoReflect(), 0)
	if first == nil {
		return refuse(http.StatusRequestEntityTooLarge,
			"a single log record, metric or span exceeds max.record.bytes (%d)", o.source.maxRecordBytes)
	}
	if err := o.addRaw(ctx, first.Interface()); err != nil {
		return err
	}
	return o.addRaw(ctx, second.Interface())
}

// flush waits until Kafka has everything that has been added to the inbox.
func (s *source) flush(ctx context.Context) error {
	committed := make(chan struct{})
	if err := s.Add(ctx, nil, 0, func() { close(committed) }); err != nil {
		return err
	}
	select {
	case <-committed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
