// Package metadata defines the cluster metadata: the KRaft metadata records, the Image that results from replaying
// them, and the Delta between two Images.
//
// A Record is one entry of the __cluster_metadata log. Encode and Decode use exactly the same bytes as Apache Kafka
// (frame version, API key, record version, flexible body). An Image is immutable and can be shared between goroutines.
// Its maps are persistent trees, so changing one topic copies only the path to that topic. The partitions of a topic
// are packed into blocks, because every node holds all of them. A Delta replays records on top of an Image and tracks
// the changes for the components that react to them.
//
// Invariants:
//
//   - An Image never changes. Callers must not modify the topics, partitions, maps and slices that it returns.
//   - Replaying the same records in the same order produces equal Images.
//   - Replaying Image.Records on the empty Image produces an equal Image.
//
// Package controller decides which records to write, and package quorum replicates them.
//
// In Apache Kafka: org.apache.kafka.image (MetadataImage, MetadataDelta), org.apache.kafka.common.metadata and
// MetadataRecordSerde. KIP-500, KIP-630, KIP-631, KIP-868, KIP-966.
package metadata
