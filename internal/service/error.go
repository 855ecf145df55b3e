package service

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/fair"
)

// Error is a refusal in the form of Confluent's APIs, whose old clients bear no further field.
type Error struct {
	// Code is a status of HTTP, or one with two more digits.
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

var (
	// ErrLogin is for those who have not said who they are.
	ErrLogin = Errorf(40101, "Log in as a user of the cluster: with name and password (Authorization: Basic), or with a token (Authorization: Bearer)")
	// ErrNotReady is the answer of a node that starts or stops.
	ErrNotReady = Errorf(50301, "This node is starting or stopping: try again, or at another node")
)

// HealthHint is for errors that are made without an Identity. With the placeholder, a copied command fails instead of
// going to the default cluster.
const HealthHint = "'moldau cluster health -b BROKER' shows the cause"

// Errorf makes an *Error.
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Message }

// Status is the status of HTTP that goes with the error.
func (e *Error) Status() int {
	if e.Code >= 10_000 {
		return e.Code / 100
	}
	return e.Code
}

// AsError returns an error as clients are told it. Those of Kafka get the codes of Confluent's REST proxy.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if busy, ok := errors.AsType[*fair.Error](err); ok {
		return &Error{http.StatusTooManyRequests, busy.Error()}
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return &Error{http.StatusRequestEntityTooLarge, fmt.Sprintf("The request has more than %d bytes: send less at once, or raise moldau.http.max.request.bytes", large.Limit)}
	}
	if e, ok := errors.AsType[*kerr.Error](err); ok {
		return &Error{kafkaCode(e), err.Error()}
	}
	if _, ok := errors.AsType[net.Error](err); ok || errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrRecordTimeout) {
		return &Error{50301, "The cluster does not respond; " + HealthHint + ": " + err.Error()}
	}
	return &Error{http.StatusInternalServerError, err.Error()}
}

func kafkaCode(e *kerr.Error) int {
	switch e {
	case kerr.SaslAuthenticationFailed:
		return 40101
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed:
		return codeDenied
	case kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.GroupIDNotFound:
		return 40403
	case kerr.MessageTooLarge, kerr.RecordListTooLarge:
		return http.StatusRequestEntityTooLarge
	case kerr.ThrottlingQuotaExceeded:
		return http.StatusTooManyRequests
	case kerr.UnknownServerError:
		return 50002
	}
	if e.Retriable {
		return 50003
	}
	return 40002
}

// WriteError answers with an error.
func WriteError(w http.ResponseWriter, err error) {
	if resp, ok := w.(*response); ok {
		err = Cause(resp.ctx, err)
	}
	e := AsError(err)
	if e.Status() == http.StatusTooManyRequests || e.Status() == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	WriteJSON(w, e.Status(), e)
}
