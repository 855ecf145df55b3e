package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// isResponsible reports whether this broker runs the periodic backups and the restore. Two brokers can briefly believe
// so at the same time, which is safe.
func (s *Service) isResponsible(image *metadata.Image) bool {
	ids := image.UnfencedBrokers()
	return len(ids) > 0 && ids[0] == s.opts.NodeID
}

// callAll runs a method on the brokers concurrently, and returns their results in the same order. On this broker, it
// calls local instead of using the network.
func callAll[Args, Result any](
	ctx context.Context, s *Service, brokers []kafka.NodeID, method storetag.Method[Args, Result], args Args,
	local func(context.Context, Args) (Result, error),
) ([]Result, error) {
	call := func(id kafka.NodeID) (result Result, _ error) {
		if id == s.opts.NodeID {
			return local(ctx, args)
		}
		resp, err := s.brokers.Do(ctx, id, storetag.NewRequest(method, args))
		if err != nil {
			// Close the connection, or later calls would wait behind a request that may never get a response.
			s.brokers.Disconnect(func(node kafka.NodeID) bool { return node == id })
			return result, err
		}
		result, err = storetag.ResultOf(method, resp)
		if failure, ok := errors.AsType[*kafka.Error](err); ok && errors.Is(err, kerr.KafkaStorageError) {
			// These calls return KAFKA_STORAGE_ERROR for any failure, which would suggest a broken disk.
			err = errors.New(failure.Message)
		}
		return result, err
	}
	results := make([]Result, len(brokers))
	var calls errgroup.Group
	for i, id := range brokers {
		calls.Go(func() (err error) {
			if results[i], err = call(id); err != nil {
				return fmt.Errorf("broker %d: %w", id, err)
			}
			return nil
		})
	}
	return results, calls.Wait()
}

func (s *Service) allocateProducerIDs(ctx context.Context, tags kmsg.Tags) (*kmsg.AllocateProducerIDsResponse, error) {
	resp, err := s.opts.Controller.AllocateProducerIDs(ctx, &kmsg.AllocateProducerIDsRequest{
		BrokerID: int32(s.opts.NodeID), BrokerEpoch: int64(s.opts.BrokerEpoch()), UnknownTags: tags,
	})
	if err != nil {
		return nil, err
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}
