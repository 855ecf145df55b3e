package layout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"strings"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore"
)

// filesRoot is the directory that LocalTieredStorage creates. It must contain nothing but partition directories.
const filesRoot = "kafka-tiered-storage/"

const logSuffix = ".log"

var indexSuffixes = [numIndexes]string{
	OffsetIndex:      ".index",
	TimeIndex:        ".timeindex",
	ProducerSnapshot: ".snapshot",
	LeaderEpochs:     ".leader_epoch_checkpoint",
	TxnIndex:         ".txnindex",
}

var filesKey = regexp.MustCompile(`^` + filesRoot + topicPattern + `-\d+-` + uuidPattern + `/` + filePattern +
	`(?:\` + logSuffix + `|\` + strings.Join(indexSuffixes[:], `|\`) + `)$`)

// NewFiles returns the layout of Kafka's LocalTieredStorage, which has one object for each file of a segment.
func NewFiles(store objstore.Store) Layout { return files{store} }

type files struct{ store objstore.Store }

// stem returns the keys of a segment without their suffixes.
func (files) stem(p remotemeta.Partition, s *remotemeta.Segment) string {
	return fmt.Sprintf("%s%s-%d-%v/%s", filesRoot, p.Topic, p.Partition, p.TopicID, fileName(s))
}

// mayLack reports whether an intact segment can be without the given index. Older versions of Kafka never set
// NoTxnIndex, so only a checksum proves that a transaction index exists.
func mayLack(s *remotemeta.Segment, index Index) bool { return index == TxnIndex && s.TxnIndexCRC == 0 }

func (l files) Write(
	ctx context.Context, p remotemeta.Partition, s *remotemeta.Segment, log io.Reader, indexes func() Indexes,
) error {
	stem, src := l.stem(p, s), newSource(log, s.Size)
	return upload(ctx, l.store, stem+logSuffix, src, src, int64(s.Size), func() map[string][]byte {
		objects := map[string][]byte{}
		for index, data := range indexes() {
			if Index(index) != TxnIndex || len(data) > 0 {
				objects[stem+indexSuffixes[index]] = data
			}
		}
		return objects
	})
}

func (l files) Open(_ context.Context, p remotemeta.Partition, s *remotemeta.Segment) (Reader, error) {
	return &filesReader{store: l.store, stem: l.stem(p, s), segment: s}, nil
}

func (l files) Keys(p remotemeta.Partition, s *remotemeta.Segment) []Key {
	stem := l.stem(p, s)
	keys := []Key{{Name: stem + logSuffix}}
	for index := range numIndexes {
		keys = append(keys, Key{Name: stem + indexSuffixes[index], Optional: mayLack(s, index)})
	}
	return keys
}

func (files) SegmentID(key string) (kafka.UUID, bool) { return matchSegmentID(filesKey, key) }

type filesReader struct {
	store   objstore.Store
	stem    string
	segment *remotemeta.Segment
}

func (r *filesReader) Log(ctx context.Context, position, length int64) (io.ReadCloser, error) {
	start, end := clip(position, length, int64(r.segment.Size))
	return openRange(ctx, r.store, r.stem+logSuffix, start, end)
}

func (r *filesReader) Index(ctx context.Context, index Index) ([]byte, error) {
	if index == TxnIndex && r.segment.NoTxnIndex {
		return nil, nil
	}
	data, err := readObject(ctx, r.store, r.stem+indexSuffixes[index], maxIndexBytes)
	if errors.Is(err, fs.ErrNotExist) && mayLack(r.segment, index) {
		return nil, nil
	}
	return data, err
}
