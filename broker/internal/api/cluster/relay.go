package cluster

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// relayTag is the tagged field with a message between the HTTP services of two brokers.
//
// Differs from Kafka: brokers pass requests of registry, REST proxy and console to each other in the
// tagged field 20000 of DescribeCluster, which needs CLUSTER_ACTION. Apache Kafka skips the field, and
// clients see no API that they do not know.
const relayTag = extension.RelayTag

// RelayRequest wraps a message for Handlers.Relayed of another broker.
func RelayRequest(message []byte) kmsg.Request {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(relayTag, message)
	return req
}

// RelayAnswer unwraps the answer to a RelayRequest.
func RelayAnswer(resp *kmsg.DescribeClusterResponse) ([]byte, error) {
	if code := kerr.TypedErrorForCode(resp.ErrorCode); code != nil {
		if resp.ErrorMessage != nil {
			return nil, kafka.Errorf(code, "%s", *resp.ErrorMessage)
		}
		return nil, code
	}
	if answer := relayMessage(&resp.UnknownTags); answer != nil {
		return answer, nil
	}
	return nil, errors.New("it has no HTTP services: is it Apache Kafka?")
}

func relayMessage(tags *kmsg.Tags) (message []byte) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == relayTag {
			message = value
		}
	})
	return message
}

func (h *Handlers) relay(ctx context.Context, rc *request.Context, req *kmsg.DescribeClusterRequest, message []byte) (*kmsg.DescribeClusterResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster); err != nil {
		return nil, err
	}
	answer, err := h.Relayed(ctx, rc, message)
	if err != nil {
		return nil, kafka.Errorf(kerr.BrokerNotAvailable, "%v", err)
	}
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.UnknownTags.Set(relayTag, answer)
	return resp, nil
}
