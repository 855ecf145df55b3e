package group

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// decide runs op atomically on the state machine of the group's __consumer_offsets partition. It waits until all state
// that op wrote or read is committed. If decide returns an error, the caller must not read the variables that op sets.
func (s *Service) decide(ctx context.Context, id string, op func(*Shard, now) error) error {
	return s.runtime.Write(ctx, s.runtime.PartitionOf(id), func(shard *Shard, now now) (result, error) {
		return shard.decide(func() error { return op(shard, now) })
	})
}

// codeAndMessage returns the error code and the optional error message for a client.
func (s *Service) codeAndMessage(api kmsg.Key, err error) (code int16, message *string) {
	return s.clientError(api, err).Code, protocol.Message(err)
}

// errorResponseWithMessage is like errorResponse but includes the error's message, if it has one.
func errorResponseWithMessage[Resp kmsg.Response](s *Service, req kmsg.Request, err error) Resp {
	if _, ok := errors.AsType[*kafka.Error](err); ok {
		return protocol.ErrorResponse(req, kafka.ResponseError(s.codeAndMessage(kmsg.Key(req.Key()), err))).(Resp)
	}
	return errorResponse[Resp](s, req, err)
}

// describe returns a description for each ID. It calls describeOne on the committed state of each group of the given
// kind, and failed for each ID that has an error.
func describe[G common.Group, D any](
	ctx context.Context,
	s *Service,
	kind *common.Kind,
	ids []string,
	describeOne func(G) D,
	failed func(id string, err error) D,
) []D {
	described := make([]D, 0, len(ids))
	for chunk := range slices.Chunk(ids, groupsPerChunk) {
		tps, idsOf := s.byPartition(chunk)
		found := make([][]D, len(tps))
		errs := s.read(ctx, tps, func(i int, shard *Shard) {
			for _, id := range idsOf[i] {
				if g, err := find[G](shard, kind, id); err != nil {
					found[i] = append(found[i], failed(id, err))
				} else {
					found[i] = append(found[i], describeOne(g))
				}
			}
		})
		for i, err := range errs {
			if err == nil {
				described = append(described, found[i]...)
				continue
			}
			for _, id := range idsOf[i] {
				described = append(described, failed(id, err))
			}
		}
	}
	return described
}
