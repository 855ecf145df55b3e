package layout

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

const (
	manifestVersion  = "1"
	maxManifestBytes = 8 << 20
	// minChunkSize and maxChunkSize limit the chunks of a compressed or encrypted segment. A reader holds one chunk in
	// memory, and the position of every compressed chunk.
	minChunkSize = 4 << 10
	maxChunkSize = 128 << 20
	maxChunks    = 1 << 31 / minChunkSize
)

// manifest is the content of a .rsm-manifest object. It corresponds to the plug-in's SegmentManifestV1, which rejects
// unknown fields.
type manifest struct {
	Version     string      `json:"version"`
	Chunks      chunkIndex  `json:"chunkIndex"`
	Indexes     indexSpans  `json:"segmentIndexes"`
	Compression bool        `json:"compression"`
	Encryption  *wrappedKey `json:"encryption,omitempty"`
	// Segment repeats the metadata record. Neither the plug-in nor Moldau needs it in order to read the segment.
	Segment segmentDescription `json:"remoteLogSegmentMetadata"`
}

// span is a range of the .indexes object.
type span struct {
	Position int32 `json:"position"`
	Size     int32 `json:"size"`
}

type indexSpans struct {
	Offset           *span `json:"offset"`
	Timestamp        *span `json:"timestamp"`
	ProducerSnapshot *span `json:"producerSnapshot"`
	LeaderEpoch      *span `json:"leaderEpoch"`
	Transaction      *span `json:"transaction"`
}

func (s *indexSpans) at(index Index) **span {
	return [numIndexes]**span{&s.Offset, &s.Timestamp, &s.ProducerSnapshot, &s.LeaderEpoch, &s.Transaction}[index]
}

type segmentDescription struct {
	ID struct {
		Partition struct {
			TopicID string `json:"topicId"`
			Name    struct {
				Topic     string `json:"topic"`
				Partition int32  `json:"partition"`
			} `json:"topicPartition"`
		} `json:"topicIdPartition"`
		ID string `json:"id"`
	} `json:"remoteLogSegmentId"`
	StartOffset      kafka.Offset                       `json:"startOffset"`
	LastOffset       kafka.Offset                       `json:"endOffset"`
	MaxTimestampMs   int64                              `json:"maxTimestampMs"`
	Broker           kafka.NodeID                       `json:"brokerId"`
	EventTimestampMs int64                              `json:"eventTimestampMs"`
	Epochs           map[kafka.LeaderEpoch]kafka.Offset `json:"segmentLeaderEpochs"`
	NoTxnIndex       bool                               `json:"txnIdxEmpty"`
}

func describe(p remotemeta.Partition, s *remotemeta.Segment) segmentDescription {
	d := segmentDescription{
		StartOffset: s.Start, LastOffset: s.End - 1, MaxTimestampMs: s.MaxTimestampMs, Broker: s.Broker,
		EventTimestampMs: s.CreatedMs, NoTxnIndex: s.NoTxnIndex, Epochs: map[kafka.LeaderEpoch]kafka.Offset{},
	}
	d.ID.ID = s.ID.String()
	d.ID.Partition.TopicID = p.TopicID.String()
	d.ID.Partition.Name.Topic = p.Topic
	d.ID.Partition.Name.Partition = p.Partition
	for _, e := range s.Epochs() {
		d.Epochs[e.Epoch] = e.StartOffset
	}
	return d
}

// parseManifest parses and validates the manifest of a segment with size bytes of batches.
func parseManifest(data []byte, size int32) (m manifest, chunks chunkMap, err error) {
	if err := json.Unmarshal(data, &m); err != nil {
		return m, chunks, err
	}
	if m.Version != manifestVersion {
		return m, chunks, fmt.Errorf("unknown manifest version %q", m.Version)
	}
	if m.Chunks.Size != size {
		return m, chunks, fmt.Errorf("it describes %d bytes, but the segment has %d", m.Chunks.Size, size)
	}
	for index := range numIndexes {
		at := *m.Indexes.at(index)
		isMissing := at == nil && index != TxnIndex
		isInvalid := at != nil && (at.Position < 0 || at.Size < 0 || at.Size > maxIndexBytes)
		if isMissing || isInvalid {
			return m, chunks, fmt.Errorf("the range of the %s file is missing or invalid", indexSuffixes[index])
		}
	}
	if !m.Compression && m.Encryption == nil {
		return m, chunkMap{size: int64(size)}, nil
	}
	chunks, err = m.Chunks.parse()
	return m, chunks, err
}

// chunkIndex holds the stored sizes of the chunks of a segment. They vary only if the segment is compressed.
type chunkIndex struct {
	Type      string `json:"type"`
	ChunkSize int32  `json:"originalChunkSize"`
	Size      int32  `json:"originalFileSize"`
	// StoredSize and LastStoredSize are set for the type "fixed".
	StoredSize     int32  `json:"transformedChunkSize,omitempty"`
	LastStoredSize *int32 `json:"finalTransformedChunkSize,omitempty"`
	// StoredSizes is set for the type "variable". It holds the result of encodeSizes, compressed with zstd.
	StoredSizes []byte `json:"transformedChunks,omitempty"`
}

func (index chunkIndex) parse() (chunkMap, error) {
	m := chunkMap{size: int64(index.Size), chunkSize: int64(index.ChunkSize)}
	largest := min(m.chunkSize, m.size)
	if m.chunkSize <= 0 || largest > maxChunkSize {
		return m, fmt.Errorf("the chunk size %d is not between 1 and %d", m.chunkSize, maxChunkSize)
	}
	count := countChunks(m.size, m.chunkSize)
	if count == 0 {
		return m, nil
	}
	// Neither zstd nor encryption adds this much to a chunk.
	plausible := func(stored int64) bool { return stored > 0 && stored <= largest+largest/64+1024 }
	errSize := errors.New("a chunk has an impossible size")
	switch {
	case index.Type == "fixed" && index.LastStoredSize != nil:
		m.stride = int64(index.StoredSize)
		hasBadStride := count > 1 && !plausible(m.stride)
		if hasBadStride || !plausible(int64(*index.LastStoredSize)) {
			return m, errSize
		}
		m.storedSize = (count-1)*m.stride + int64(*index.LastStoredSize)
	case index.Type == "variable" && count <= maxChunks:
		encoded, err := compress.Decompress(nil, compress.Zstd, index.StoredSizes, 16+4*int(count))
		if err != nil {
			return m, fmt.Errorf("decompress the chunk sizes: %w", err)
		}
		sizes, ok := decodeSizes(encoded, int(count))
		if !ok {
			return m, fmt.Errorf("the chunk index is not a list of %d sizes", count)
		}
		for _, stored := range sizes {
			if !plausible(int64(stored)) {
				return m, errSize
			}
			m.positions = append(m.positions, m.storedSize)
			m.storedSize += int64(stored)
		}
	default:
		return m, fmt.Errorf("invalid chunk index of the type %q with %d chunks", index.Type, count)
	}
	return m, nil
}

func countChunks(size, chunkSize int64) int64 { return (size + chunkSize - 1) / chunkSize }

// chunkMap locates the chunks of a segment in its .log object.
type chunkMap struct {
	// size and chunkSize count bytes of batches. All other fields count stored bytes.
	size, chunkSize int64
	storedSize      int64
	// positions holds the start of each chunk. If it is nil, a chunk starts every stride bytes.
	positions []int64
	stride    int64
}

// position returns the start of a chunk. The chunk after the last one starts at the end of the object.
func (m chunkMap) position(chunk int64) int64 {
	switch {
	case chunk*m.chunkSize >= m.size:
		return m.storedSize
	case m.positions != nil:
		return m.positions[chunk]
	default:
		return chunk * m.stride
	}
}

// encodeSizes encodes at least one size in the format of the plug-in's ChunkSizesBinaryCodec:
//
//	count (4 bytes), base (4), width (1), count-1 differences from the base (width each), last size (4)
//
// If the count is 1, only the count and the last size are present. All numbers are big-endian.
func encodeSizes(sizes []uint32) []byte {
	invariant.Assert(len(sizes) > 0, "a compressed segment has no chunks")
	out := binary.BigEndian.AppendUint32(nil, uint32(len(sizes)))
	if full := sizes[:len(sizes)-1]; len(full) > 0 {
		base, width := slices.Min(full), 1
		for spread := slices.Max(full) - base; spread > 0xff; spread >>= 8 {
			width++
		}
		out = append(binary.BigEndian.AppendUint32(out, base), byte(width))
		for _, size := range full {
			out = append(out, binary.BigEndian.AppendUint32(nil, size-base)[4-width:]...)
		}
	}
	return binary.BigEndian.AppendUint32(out, sizes[len(sizes)-1])
}

// decodeSizes reverses encodeSizes. It returns false unless data holds exactly count sizes.
func decodeSizes(data []byte, count int) (sizes []uint32, ok bool) {
	if len(data) < 8 || int64(binary.BigEndian.Uint32(data)) != int64(count) {
		return nil, false
	}
	full, last := data[4:len(data)-4], binary.BigEndian.Uint32(data[len(data)-4:])
	if count == 1 || len(full) < 5 {
		return []uint32{last}, count == 1 && len(full) == 0
	}
	base, width, differences := binary.BigEndian.Uint32(full), int(full[4]), full[5:]
	if width < 1 || width > 4 || len(differences) != (count-1)*width {
		return nil, false
	}
	for difference := range slices.Chunk(differences, width) {
		var padded [4]byte
		copy(padded[4-width:], difference)
		sizes = append(sizes, base+binary.BigEndian.Uint32(padded[:]))
	}
	return append(sizes, last), true
}
