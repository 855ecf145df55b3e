package protocol

import (
	"context"
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka"
)

// Code maps an error to the code on the wire: 0 for nil, the code of the
// *kerr.Error in its chain, REQUEST_TIMED_OUT for a deadline, and
// UNKNOWN_SERVER_ERROR for anything else (which the caller logs).
func Code(err error) int16 {
	if err == nil {
		return 0
	}
	var code *kerr.Error
	switch {
	case errors.As(err, &code):
		return code.Code
	case errors.Is(err, context.DeadlineExceeded):
		return kerr.RequestTimedOut.Code
	}
	return kerr.UnknownServerError.Code
}

// ErrorName returns Kafka's name for an error code, such as NOT_ENOUGH_REPLICAS.
func ErrorName(code int16) string {
	switch code {
	case 0:
		return "NONE"
	case kerr.NotLeaderForPartition.Code:
		return "NOT_LEADER_OR_FOLLOWER" // The kerr package uses this error's old name, NOT_LEADER_FOR_PARTITION.
	}
	return kerr.TypedErrorForCode(code).Message
}

// Message returns the error message for the client, which is that of a *kafka.Error in err's chain. For other errors it
// returns nil, so that internal details stay in the broker and the client shows the default text of the error code.
//
// Differs from Kafka: An error message is truncated to 32767 bytes, the protocol's limit for strings. Kafka fails to
// encode a response with a longer message, which can occur if the message quotes a long name from the request.
func Message(err error) *string {
	var e *kafka.Error
	if !errors.As(err, &e) {
		return nil
	}
	if len(e.Message) > math.MaxInt16 {
		return new(human.Truncate(e.Message, math.MaxInt16))
	}
	return &e.Message
}
