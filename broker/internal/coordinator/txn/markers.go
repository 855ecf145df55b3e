package txn

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
)

// MarkerClientIDFormat is the format of the client ID with which a broker sends markers, as in Apache Kafka.
const MarkerClientIDFormat = "broker-%d-txn-marker-sender"

// Markers holds one commit or abort marker and the sorted partitions to write it to.
type Markers struct {
	coordinator.Marker
	Partitions []kafka.TopicPartition
}

// markerTimeout limits the wait for a marker to be replicated, because the markers of other transactions queue behind
// it.
const markerTimeout = 5 * time.Second

// WriteMarkers appends transaction markers to partitions that this broker leads, and waits until they are committed.
// The results are in the same order as the markers.
func (s *Service) WriteMarkers(ctx context.Context, all []Markers) []Failures {
	type target struct {
		index int
		tp    kafka.TopicPartition
	}
	var (
		failures = make([]Failures, len(all))
		appends  replica.Appends
		appended []replica.Appended
		// records lists the markers for ordinary partitions, and records[i] corresponds to appended[i]. offsets lists
		// the markers for __consumer_offsets.
		records, offsets []target
	)
	now := time.Now()
	for i, m := range all {
		batch, appendOpts := m.Batch(now)
		for _, tp := range m.Partitions {
			r, err := s.opts.Replicas.Replica(tp)
			switch {
			case err != nil:
			case m.ID < 0 || m.Epoch < 0:
				err = kafka.Errorf(kerr.InvalidRequest,
					"a transaction marker requires a producer ID and a producer epoch")
			case tp.Topic == kafka.ConsumerOffsetsTopic:
				offsets = append(offsets, target{i, tp})
			default:
				var a replica.Appended
				if a, err = appends.Append(r, batch.Clone(), replica.AcksAll, appendOpts); err == nil {
					appended = append(appended, a)
					records = append(records, target{i, tp})
				}
				err = r.MarkerError(err)
			}
			failures[i].add(tp, err)
		}
	}
	appends.Done()
	replicated := make(chan struct{})
	s.opts.Replicas.Await(appended, markerTimeout, func(bool) { close(replicated) })
	for i, err := range coordinator.WaitAll(ctx, len(offsets), func(i int, done func(error)) {
		s.opts.Groups.EndTransaction(offsets[i].tp.Partition, all[offsets[i].index].Marker, done)
	}) {
		failures[offsets[i].index].add(offsets[i].tp, asLeaderError(err))
	}
	select {
	case <-replicated:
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

// asLeaderError converts a group coordinator error to the error that a partition leader would return. Apache Kafka's
// transaction coordinator handles only partition leader errors.
func asLeaderError(err error) error {
	if isCoordinatorUnavailable(err) || errors.Is(err, context.Canceled) {
		return kerr.NotLeaderForPartition
	}
	return err
}

// isCoordinatorUnavailable reports whether err indicates that the coordinator is temporarily unavailable.
func isCoordinatorUnavailable(err error) bool {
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
			marker.Topics = append(marker.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{
				Topic:      topic,
				Partitions: partitions,
			})
		}
		req.Markers = append(req.Markers, marker)
	}
	return req
}

func parseMarkersResponse(resp kmsg.Response, each func(kafka.ProducerID, kafka.TopicPartition, int16)) error {
	for _, m := range resp.(*kmsg.WriteTxnMarkersResponse).Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				each(kafka.ProducerID(m.ProducerID), kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition},
					p.ErrorCode)
			}
		}
	}
	return nil
}
