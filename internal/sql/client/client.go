// Package client runs SQL statements through the HTTP endpoint that package wire describes.
package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"moldau.dev/moldau/internal/sql/restapi/wire"
)

// maxEventBytes limits one line of a response, and maxErrorBytes the body of an HTTP error.
const maxEventBytes, maxErrorBytes = 256 << 20, 16 << 20

// ErrTruncated indicates that a response ended before its statement did. The statement may have taken effect.
var ErrTruncated = errors.New("the connection to the SQL service ended before the statement did")

// Client is a session with the SQL service. It is not safe for concurrent use.
type Client struct {
	// Post sends a JSON body to a path of the service. It must not limit the time for reading the response.
	Post func(ctx context.Context, path string, body []byte) (*http.Response, error)
	// Session holds the properties and variables. Statements such as SET and DEFINE replace it.
	Session wire.Session
}

// Execute runs statements and calls handle for each header, row, warning and end. It blocks until the statements have
// ended, ctx is canceled, or handle returns an error. An error of the service is a *wire.Error.
func (c *Client) Execute(ctx context.Context, sql string, handle func(*wire.Event) error) error {
	body, err := json.Marshal(wire.Request{SQL: sql, Session: c.Session})
	if err != nil {
		return err
	}
	resp, err := c.Post(ctx, wire.Path, body)
	if err == nil {
		defer resp.Body.Close()
		err = c.read(resp, handle)
	}
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

func (c *Client) read(resp *http.Response, handle func(*wire.Event) error) error {
	if resp.StatusCode != http.StatusOK {
		return errorOf(resp)
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxEventBytes)
	hasEnded := false
	for lines.Scan() {
		var event wire.Event
		if err := json.Unmarshal(lines.Bytes(), &event); err != nil {
			if lines.Err() != nil {
				break // The connection failed in the middle of the line.
			}
			return fmt.Errorf("decode the response of the SQL service: %w", err)
		}
		switch {
		case event.Error != nil:
			return event.Error
		case event.End != nil && event.End.Session != nil:
			c.Session = *event.End.Session
		case event.End == nil && event.Header == nil && event.Row == nil && event.Warning == "":
			continue // The event only keeps the connection open.
		}
		hasEnded = event.End != nil
		if err := handle(&event); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrTruncated, err)
	}
	if !hasEnded {
		return ErrTruncated
	}
	return nil
}

// errorOf returns the error in a response, which may also come from a proxy.
func errorOf(resp *http.Response) error {
	var e wire.Error
	if json.NewDecoder(io.LimitReader(resp.Body, maxErrorBytes)).Decode(&e) != nil || e.Message == "" {
		return &wire.Error{Code: resp.StatusCode * 100, Message: "the SQL service responded with " + resp.Status}
	}
	return &e
}
