package backup

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
)

// isResponsible reports whether this broker runs the periodic backups and the restore. Two brokers can briefly believe
// so at the same time, which is safe.
func (s *Service) isResponsible(image *metadata.Image) bool {
	return image.JobBroker() == s.opts.NodeID
}

// resultsOf returns the brokers' results in the same order, and the error of the first broker that has failed.
func resultsOf[Result any](replies []peer.Reply[Result]) (results []Result, err error) {
	for _, r := range replies {
		results = append(results, r.Result)
		if r.Err == nil || err != nil {
			continue
		}
		err = cmp.Or(r.NoResponse, r.Err)
		failure, hasMessage := errors.AsType[*kafka.Error](err)
		if hasMessage && !r.IsLocal && errors.Is(err, kerr.KafkaStorageError) {
			// These calls return KAFKA_STORAGE_ERROR for any failure, which would suggest a broken disk.
			err = errors.New(failure.Message)
		}
		err = fmt.Errorf("broker %d: %w", r.Broker, err)
	}
	return results, err
}
