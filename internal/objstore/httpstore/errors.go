package httpstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
)

// Operation says what a request does. It appears in errors, and determines the permission that the request needs.
type Operation string

// These are the operations of a store.
const (
	Write  Operation = "write"
	Read   Operation = "read"
	List   Operation = "list"
	Delete Operation = "delete"
)

// ErrBeyondEnd is the Kind of an Error for a range that begins after the last byte of an object.
var ErrBeyondEnd = errors.New("the range is beyond the end of the object")

// Error is a failure that a Service has recognized. It does not wrap the error of the SDK, which may contain secrets.
type Error struct {
	// Kind is fs.ErrExist, fs.ErrNotExist, fs.ErrPermission, ErrBeyondEnd or nil.
	Kind error
	// Message says what has happened, and Hint says what to do. Hint may be empty.
	Message, Hint string
}

func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Message
	}
	return e.Message + "; " + e.Hint
}

func (e *Error) Unwrap() error { return e.Kind }

// describe adds the operation, the store and a hint to the error of a request. It returns nil if err is nil.
func (s *store) describe(ctx context.Context, operation Operation, key string, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	default:
		if known := s.service.Explain(operation, err); known != nil {
			err = known
		} else {
			err = explainTransport(err)
		}
	}
	return s.wrap(operation, key, err)
}

func (s *store) wrap(operation Operation, key string, err error) error {
	return fmt.Errorf("%s %q in %v: %w", operation, key, s, err)
}

// explainTransport adds a hint to a network error. It removes the URL of the request, which may hold a signature.
func explainTransport(err error) error {
	request, ok := errors.AsType[*url.Error](err)
	if !ok {
		return err
	}
	err = request.Err
	var hint string
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		hint = "check the host name of the endpoint, or trust its certificate authority with the parameter ca-file"
	} else if strings.Contains(err.Error(), "HTTP response to HTTPS") || errors.As(err, new(tls.RecordHeaderError)) {
		hint = "the server does not use TLS, so its endpoint must begin with http://"
	} else if _, ok := errors.AsType[*net.DNSError](err); ok {
		hint = "check the endpoint, the region or account name, and the DNS settings of this machine"
	} else {
		hint = "check that the endpoint is correct and that this machine can reach it"
	}
	return fmt.Errorf("%w; %s", err, hint)
}
