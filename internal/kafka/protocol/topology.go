package protocol

// These are the node types in the topology description of a streams group (KIP-1331).
const (
	SourceNode int8 = 1 + iota
	ProcessorNode
	SinkNode
)

// These are the statuses of a topology description in a StreamsGroupDescribe response.
const (
	DescriptionNotRequested int8 = iota
	DescriptionNotStored
	DescriptionError
	DescriptionAvailable
)
