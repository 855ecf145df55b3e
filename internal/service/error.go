package service

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/httperror"
)

// Error is an error response in the format of Confluent's APIs.
type Error = httperror.Error

var (
	// ErrLogin is returned for a request without credentials when a login is required.
	ErrLogin = Errorf(40101, "Log in as a user of the cluster, either with a user name and password (Authorization: "+
		"Basic) or with a token (Authorization: Bearer). 'moldau login token' gets a token for any Kafka login")
	// ErrNotReady is returned while the node is starting or stopping.
	ErrNotReady = Errorf(50301, "This node is starting or stopping: try again later, or use another node")
)

// HealthHint is an error hint that suggests the health command, for code that does not know the bootstrap servers. The
// placeholder BROKER makes the command fail if it is copied unchanged, instead of running against the default cluster.
const HealthHint = "'moldau cluster health -b BROKER' shows the cause"

// Errorf returns an *Error with the given code and a formatted message.
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// AsError converts any error into the form that is sent to clients. Kafka errors get the codes of Confluent's REST
// proxy.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if busy, ok := errors.AsType[*fair.Error](err); ok {
		return &Error{Code: http.StatusTooManyRequests, Message: busy.Error()}
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return &Error{
			Code: http.StatusRequestEntityTooLarge,
			Message: fmt.Sprintf(
				"The request is larger than %d bytes: send a smaller request, or raise moldau.http.max.request.bytes",
				large.Limit),
		}
	}
	if e, ok := errors.AsType[*kerr.Error](err); ok {
		return &Error{Code: kafkaCode(e), Message: kafkaMessage(err, e)}
	}
	_, ok := errors.AsType[net.Error](err)
	if ok || errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrRecordTimeout) {
		return &Error{Code: 50301, Message: "The cluster does not respond; " + HealthHint + ": " + err.Error()}
	}
	return &Error{Code: http.StatusInternalServerError, Message: err.Error()}
}

// kafkaMessage returns the text of err, which wraps e. Kafka's description of an unknown topic speaks of "this server",
// which wrongly suggests that another node has the topic.
func kafkaMessage(err error, e *kerr.Error) string {
	if e == kerr.UnknownTopicOrPartition {
		return strings.Replace(err.Error(), e.Description, "The topic or partition does not exist.", 1)
	}
	return err.Error()
}

func kafkaCode(e *kerr.Error) int {
	switch e {
	case kerr.SaslAuthenticationFailed:
		return 40101
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed,
		kerr.TransactionalIDAuthorizationFailed:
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

// WriteError writes err as the response. If the host has stopped the request, it writes the reason for that instead.
func WriteError(w http.ResponseWriter, err error) {
	if resp, ok := w.(*response); ok {
		writeError(w, Cause(resp.ctx, err), resp.errorBody)
		return
	}
	writeError(w, err, nil)
}

// writeError writes err in the format that toBody returns, or in Confluent's format if toBody is nil.
func writeError(w http.ResponseWriter, err error, toBody func(*Error) any) {
	e := AsError(err)
	if e.Status() == http.StatusTooManyRequests || e.Status() == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	var body any = e
	if toBody != nil {
		body = toBody(e)
	}
	WriteJSON(w, e.Status(), body)
}
