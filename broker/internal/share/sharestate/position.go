package sharestate

import "moldau.dev/moldau/internal/kafka"

// Position is how far a share group has come in a partition.
type Position struct {
	Group          string
	TopicPartition kafka.TopicPartition
	// First is the first offset that is not complete, and Complete counts those after it that are.
	First    kafka.Offset
	Complete int64
}

// Positions returns those of the share partitions that have begun, in no order.
func (s *Shard) Positions() (all []Position) {
	for key, state := range s.states {
		topic := s.image.TopicByID(key.TopicID)
		if topic == nil || state.StartOffset < 0 {
			continue
		}
		p := Position{Group: key.Group, TopicPartition: kafka.TopicPartition{Topic: topic.Name, Partition: key.Partition}, First: state.StartOffset}
		for _, b := range state.StateBatches {
			switch {
			case !b.DeliveryState.Complete():
			case b.FirstOffset == p.First: // Apache Kafka writes the start offset one update late.
				p.First = b.LastOffset + 1
			default:
				p.Complete += b.Len()
			}
		}
		all = append(all, p)
	}
	return all
}
