package checkpoint

import "moldau.dev/moldau/internal/kafka"

// The functions in this file parse file contents for inspection tools. All errors are of type *CorruptError, with the
// name argument as the file name.

// PartitionOffset is one line of an offset checkpoint.
type PartitionOffset struct {
	Partition kafka.TopicPartition
	Offset    kafka.Offset
}

// ParseOffsets parses an offset checkpoint and returns its entries in file order, without the checksum line.
func ParseOffsets(name string, data []byte) ([]PartitionOffset, error) {
	entries, err := parseOffsets(name, data)
	if err != nil {
		return nil, err
	}
	offsets := make([]PartitionOffset, len(entries))
	for i, e := range entries {
		offsets[i] = PartitionOffset{Partition: e.partition, Offset: e.offset}
	}
	return offsets, nil
}

// ParsePartitionMetadata parses a partition.metadata file. See ReadPartitionMetadata.
func ParsePartitionMetadata(name string, data []byte) (PartitionMetadata, error) {
	return parsePartitionMetadata(name, data)
}

// ParseMetaProperties parses a meta.properties file.
func ParseMetaProperties(name string, data []byte) (MetaProperties, error) {
	return parseMetaProperties(name, data)
}

// ParseCleanShutdown returns the broker epoch in a .kafka_cleanshutdown file, or NoBrokerEpoch if it has none.
func ParseCleanShutdown(data []byte) kafka.BrokerEpoch { return parseCleanShutdown(data) }
