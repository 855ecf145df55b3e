package txn

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
)

// MarkerSender is the format of the client id with which a broker sends markers, as in Apache Kafka.
const MarkerSender = "broker-%d-txn-marker-sender"

// Markers end one transaction in some of its partitions, which are sorted.
type Markers struct {
	coordinator.Marker
	Partitions []kafka.TopicPartition
}

// markerTimeout bounds the wait for the replicas of a marker: those of other transactions wait behind it.
const markerTimeout = 5 * time.Second

// WriteMarkers appends markers to partitions that this broker leads, and waits until they are
// committed. The answers are parallel to all.
func (s *Service) WriteMarkers(ctx context.Context, all []Markers) []Failures {
	type place struct {
		index int
		tp    kafka.TopicPartition
	}
	var (
		failures         = make([]Failures, len(all))
		appends          replica.Appends
		appended         []replica.Appended
		records, offsets []place // The first is parallel to appended.
	)
	now := time.Now()
	for i, m := range all {
		batch, as := m.Batch(now)
		for _, tp := range m.Partitions {
			r, err := s.opts.Replicas.Replica(tp)
			switch {
			case err != nil:
			case m.ID < 0 || m.Epoch < 0:
				err = kafka.Errorf(kerr.InvalidRequest, "a marker needs a producer id and an epoch")
			case tp.Topic == kafka.ConsumerOffsetsTopic:
				offsets = append(offsets, place{i, tp})
			default:
				var a replica.Appended
				if a, err = appends.Append(r, batch.Clone(), replica.AcksAll, as); err == nil {
					appended, records = append(appended, a), append(records, place{i, tp})
				}
			}
			failures[i].add(tp, err)
		}
	}
	appends.Done()
	settled := make(chan struct{})
	s.opts.Replicas.Await(appended, markerTimeout, func(bool) { close(settled) })
	for i, err := range coordinator.Each(ctx, len(offsets), func(i int, done func(error)) {
		s.opts.Groups.EndTransaction(offsets[i].tp.Partition, all[offsets[i].index].Marker, done)
	}) {
		failures[offsets[i].index].add(offsets[i].tp, asLeader(err))
	}
	select {
	case <-settled:
	case <-ctx.Done():
	}
	for i, at := range records {
		acknowledged, err := appended[i].Acknowledged()
		if !acknowledged {
			err = kerr.RequestTimedOut
		}
		failures[at.index].add(at.tp, err)
	}
	return failures
}

// asLeader returns an error of the group coordinator as one of a partition's leader: the transaction
// coordinator of Apache Kafka knows no others.
func asLeader(err error) error {
	if unavailable(err) || errors.Is(err, context.Canceled) {
		return kerr.NotLeaderForPartition
	}
	return err
}

// unavailable reports whether an error says that no coordinator answers just now.
func unavailable(err error) bool {
	return errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.CoordinatorNotAvailable) ||
		errors.Is(err, kerr.CoordinatorLoadInProgress) || errors.Is(err, kerr.NetworkException)
}

func markersRequest(all []Markers) kmsg.Request {
	req := &kmsg.WriteTxnMarkersRequest{Version: 2}
	for _, m := range all {
		marker := kmsg.WriteTxnMarkersRequestMarker{
			ProducerID: int64(m.ID), ProducerEpoch: int16(m.Epoch), Committed: m.Committed,
			CoordinatorEpoch: m.CoordinatorEpoch, TransactionVersion: int8(m.TransactionVersion),
		}
		for topic, partitions := range txnstate.ByTopic(m.Partitions) {
			marker.Topics = append(marker.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: topic, Partitions: partitions})
		}
		req.Markers = append(req.Markers, marker)
	}
	return req
}

func markersAnswers(resp kmsg.Response, each func(kafka.ProducerID, kafka.TopicPartition, int16)) error {
	for _, m := range resp.(*kmsg.WriteTxnMarkersResponse).Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				each(kafka.ProducerID(m.ProducerID), kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}, p.ErrorCode)
			}
		}
	}
	return nil
}
