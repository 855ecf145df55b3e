package backup

import (
	"encoding/json"
	"math"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/schemastopic"
)

// A number that a cluster has handed out can outlive it, in a client, a sink's target or an archive. A restore must
// therefore continue above the numbers of every earlier owner of the store, whichever point each of them came from.
//
// A gap after the value in the point is not enough for that, because two restores of similar points would leave the
// same gap. Each owner therefore gets its own band of numbers. A drill does not own the store, and gets only a gap.
const (
	producerIDBand  = 1 << 40
	leaderEpochBand = 1_000_000
	schemaIDBand    = 1_000_000
	// maxBands keeps the leader epochs within 31 bits.
	maxBands = 2000
)

// predecessors describes the clusters that have owned the store. The bands begin above the numbers in used.
type predecessors struct {
	count int
	used  tiering.UsedNumbers
}

// firstLeaderEpoch returns the leader epoch of a restored partition, given the one in the point.
func (p predecessors) firstLeaderEpoch(epoch kafka.LeaderEpoch) kafka.LeaderEpoch {
	band := min(int64(p.used.LeaderEpoch)+int64(p.count)*leaderEpochBand, maxBands*leaderEpochBand)
	return max(epoch+leaderEpochGap, kafka.LeaderEpoch(band))
}

// firstProducerID is like firstLeaderEpoch, for the next producer ID.
func (p predecessors) firstProducerID(next kafka.ProducerID) kafka.ProducerID {
	return max(next+producerIDGap, p.used.ProducerID+kafka.ProducerID(p.count)*producerIDBand)
}

// schemaGap is the value of the record that a restore appends to _schemas. The registry assigns only IDs above
// UsedIDs. Other registries ignore the record.
type schemaGap struct {
	UsedIDs      int32 `json:"usedIds"`
	FormerOwners int   `json:"formerOwners"`
}

const schemaGapKey = `{"magic":0,"keytype":"NOOP","subject":"moldau-restore"}`

// withSchemaGap returns the records of _schemas in a point, followed by a schemaGap.
//
// Imported schemas can have any ID, so the bands are not fixed. They start at the highest ID in the point, and there is
// one for each cluster that has owned the store since the point was created.
func withSchemaGap(records []copiedRecord, formerOwners int, timestampMs int64) []copiedRecord {
	var previous schemaGap
	for _, r := range records {
		var v struct {
			schemaGap
			ID         int32            `json:"id"`
			HighestIDs map[string]int32 `json:"highestIds"`
		}
		_ = json.Unmarshal(r.value, &v) // The registry skips malformed records too.
		previous.UsedIDs = max(previous.UsedIDs, v.UsedIDs, v.ID)
		previous.FormerOwners = max(previous.FormerOwners, v.FormerOwners)
		for _, id := range v.HighestIDs {
			previous.UsedIDs = max(previous.UsedIDs, id)
		}
	}
	used := int64(previous.UsedIDs) + int64(max(formerOwners-previous.FormerOwners, 1))*schemaIDBand
	if used > math.MaxInt32-schemaIDBand {
		return records // The registry would run out of IDs.
	}
	value, _ := json.Marshal(schemaGap{int32(used), formerOwners}) // It cannot fail for numbers.
	gap := copiedRecord{timestampMs: timestampMs, key: []byte(schemaGapKey), value: value}
	return append(records[:len(records):len(records)], gap)
}

// schemasTopicRecords returns the records that create _schemas if the point lacks it, so that it can hold a schemaGap.
// The old cluster may have created it after the point.
func (c *content) schemasTopicRecords(brokers int, former predecessors) []metadata.Record {
	if c.image.Topic(kafka.SchemasTopic) != nil {
		return nil
	}
	id := kafka.NewUUID()
	replicas, configs := schemastopic.Settings(brokers)
	records := []metadata.Record{
		&metadata.TopicRecord{Name: kafka.SchemasTopic, TopicID: id},
		// The controller chooses the replicas.
		&metadata.PartitionRecord{
			TopicID: id, LeaderEpoch: former.firstLeaderEpoch(0), Replicas: make([]kafka.NodeID, replicas),
		},
	}
	for _, name := range sorts.SortedKeys(configs) {
		records = append(records, &metadata.ConfigRecord{
			ResourceType: metadata.ResourceTopic, ResourceName: kafka.SchemasTopic, Name: name, Value: configs[name],
		})
	}
	return records
}

// schemasToLoad returns the records with which the partitions of _schemas start.
func (c *content) schemasToLoad(schemas []copiedPartition, formerOwners int) map[int32][]copiedRecord {
	partitions := map[int32][]copiedRecord{}
	for _, copied := range schemas {
		partitions[copied.partition] = copied.records
	}
	partitions[0] = withSchemaGap(partitions[0], formerOwners, c.Time.UnixMilli())
	return partitions
}
