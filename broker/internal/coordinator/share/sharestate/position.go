package sharestate

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// Position is the progress of a share group in one partition.
type Position struct {
	Group          string
	TopicPartition kafka.TopicPartition
	// First is the first offset that is neither acknowledged nor archived, or -1 until the group has a start offset.
	// Complete is the number of acknowledged or archived offsets after it.
	First    kafka.Offset
	Complete int64
	// Retrying is the number of records that wait for the end of a back-off.
	Retrying int64
	Totals   Totals
}

// Positions returns the consumption progress of every share partition, in unspecified order.
func (s *Shard) Positions(now time.Time) (all []Position) {
	for key, state := range s.states {
		topic := s.image.TopicByID(key.TopicID)
		if topic == nil {
			continue
		}
		p := Position{
			Group:          key.Group,
			TopicPartition: kafka.TopicPartition{Topic: topic.Name, Partition: key.Partition},
			First:          state.StartOffset,
			Retrying:       state.Retrying(now),
			Totals:         state.Totals,
		}
		for _, b := range state.StateBatches {
			switch {
			case !b.DeliveryState.IsComplete():
			case b.FirstOffset == p.First:
				// Skip acknowledged or archived records at the start offset, because the start offset that Apache Kafka
				// stores can lag by one update.
				p.First = b.LastOffset + 1
			default:
				p.Complete += b.Len()
			}
		}
		all = append(all, p)
	}
	return all
}
