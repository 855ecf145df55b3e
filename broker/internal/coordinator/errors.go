package coordinator

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
)

// ResponseError maps an operation's error to one that the clients of a coordinator expect. These clients do not handle
// the errors of the underlying log.
func ResponseError(err error) error {
	var code *kerr.Error
	if !errors.As(err, &code) {
		return err
	}
	switch code.Code {
	case kerr.NetworkException.Code:
		// Transaction verification can fail with NETWORK_EXCEPTION, which old clients do not retry. Return
		// COORDINATOR_LOAD_IN_PROGRESS, which they do retry.
		return kerr.CoordinatorLoadInProgress
	case kerr.UnknownTopicOrPartition.Code, kerr.NotEnoughReplicas.Code, kerr.RequestTimedOut.Code:
		return kerr.CoordinatorNotAvailable
	case kerr.NotLeaderForPartition.Code, kerr.KafkaStorageError.Code:
		return kerr.NotCoordinator
	case kerr.MessageTooLarge.Code, kerr.RecordListTooLarge.Code, kerr.InvalidFetchSize.Code:
		return kerr.UnknownServerError
	default:
		return err
	}
}

// isProducerError reports whether the log rejected a transactional batch because of its producer's state.
func isProducerError(err error) bool {
	return errors.Is(err, producerstate.ErrMayBeLate) || errors.Is(err, kerr.InvalidProducerEpoch) ||
		errors.Is(err, kerr.InvalidTxnState)
}
