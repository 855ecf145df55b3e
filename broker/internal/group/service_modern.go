package group

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// decide runs op within Shard.decide of the group's shard, and waits until what it has written
// and seen is committed. What op sets must not be looked at after an error.
func (s *Service) decide(ctx context.Context, id string, op func(*Shard, now) error) error {
	return s.runtime.Write(ctx, s.runtime.PartitionOf(id), func(shard *Shard, now now) (result, error) {
		return shard.decide(func() error { return op(shard, now) })
	})
}

// explain returns the error code and the message, if there is one, that a client is told.
func (s *Service) explain(api kmsg.Key, err error) (code int16, message *string) {
	if said, ok := errors.AsType[*kafka.Error](err); ok {
		message = &said.Message
	}
	return s.code(api, err).Code, message
}

// refuseInWords is refuse with the error's message, if it has one.
func refuseInWords[Resp kmsg.Response](s *Service, req kmsg.Request, err error) Resp {
	if _, said := errors.AsType[*kafka.Error](err); said {
		return protocol.ErrorResponse(req, errorOf(s.explain(kmsg.Key(req.Key()), err))).(Resp)
	}
	return refuse[Resp](s, req, err)
}

// describe gives for each id what one says of the committed group of that kind, or what failed
// says of the error.
func describe[G common.Group, D any](ctx context.Context, s *Service, kind *common.Kind, ids []string, one func(G) D, failed func(id string, err error) D) []D {
	described := make([]D, 0, len(ids))
	for some := range slices.Chunk(ids, atOnce) {
		tps, idsOf := s.byPartition(some)
		found := make([][]D, len(tps))
		errs := s.read(ctx, tps, func(i int, shard *Shard) {
			for _, id := range idsOf[i] {
				if g, err := find[G](shard, kind, id); err != nil {
					found[i] = append(found[i], failed(id, err))
				} else {
					found[i] = append(found[i], one(g))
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
