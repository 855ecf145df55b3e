package layout

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore"
)

const (
	indexesSuffix  = ".indexes"
	manifestSuffix = ".rsm-manifest"
)

// defaultChunkSize is the chunk.size that Aiven recommends.
const defaultChunkSize = 4 << 20

var aivenKey = regexp.MustCompile(`^` + topicPattern + `-` + uuidPattern + `/\d+/` + filePattern +
	`(?:\` + logSuffix + `|\` + indexesSuffix + `|\` + manifestSuffix + `)$`)

// NewAiven returns the layout of Aiven's plug-in. It writes segments without compression or encryption.
func NewAiven(store objstore.Store) Layout { return &aiven{store: store, chunkSize: defaultChunkSize} }

type aiven struct {
	store objstore.Store
	// prefix is the plug-in's key.prefix, which the store adds to every key.
	prefix string
	// chunkSize is the number of bytes of batches that are compressed and encrypted together.
	chunkSize int32
	// compress enables compression. If unlessCompressed is also set, it applies only to segments whose first batch is
	// not compressed.
	compress, unlessCompressed bool
	// keys is nil if encryption is disabled.
	keys *keyRing
}

func defaultStem(p remotemeta.Partition, s *remotemeta.Segment) string {
	return fmt.Sprintf("%s-%v/%d/%s", p.Topic, p.TopicID, p.Partition, fileName(s))
}

// stem returns the keys of a segment without their suffixes. The plug-in can record its prefix and the rest of the key
// in the custom metadata of a segment, and those take precedence over the settings.
func (l *aiven) stem(p remotemeta.Partition, s *remotemeta.Segment) (string, error) {
	prefix, stem, custom := l.prefix, defaultStem(p, s), s.Extras().Custom
	if len(custom) == 0 {
		return stem, nil
	}
	c := flex.Decoder(custom)
	c.Tags(flex.Tagged(1, true, func() { c.String(&prefix) }), flex.Tagged(2, true, func() { c.String(&stem) }))
	if err := c.Err(); err != nil {
		return "", fmt.Errorf("the custom metadata of segment %v is not that of Aiven's plug-in: %w", s.ID, err)
	}
	if !strings.HasSuffix(stem, fileName(s)) { // Otherwise, deleting this segment could delete another one.
		return "", fmt.Errorf("the custom metadata of segment %v has the key %q, which is not its own", s.ID, stem)
	}
	stem, ok := strings.CutPrefix(prefix+stem, l.prefix)
	if !ok {
		return "", fmt.Errorf("segment %v was uploaded with the key prefix %q, which is outside of %v; "+
			"configure that prefix again", s.ID, prefix, l.store)
	}
	return stem, nil
}

func (l *aiven) Write(
	ctx context.Context, p remotemeta.Partition, s *remotemeta.Segment, log io.Reader, indexes func() Indexes,
) error {
	stem, err := l.stem(p, s)
	if err != nil {
		return err
	}
	m := manifest{Version: manifestVersion, Compression: l.compress && s.Size > 0, Segment: describe(p, s)}
	src := newSource(log, s.Size)
	var body io.Reader = src
	if m.Compression && l.unlessCompressed {
		buffered := bufio.NewReader(src)
		body = buffered
		m.Compression = !beginsCompressed(buffered)
	}
	t := transform{compress: m.Compression}
	if l.keys != nil {
		if m.Encryption, t.key, err = l.keys.newDataKey(); err != nil {
			return err
		}
	}
	encoder := &chunkEncoder{transform: t, r: body, chunkSize: int64(l.chunkSize), remaining: int64(s.Size)}
	if !t.isIdentity() && s.Size > 0 {
		body = encoder
	}
	size := t.storedSize(int64(s.Size), int64(l.chunkSize))
	err = upload(ctx, l.store, stem+logSuffix, src, body, size, func() map[string][]byte {
		var object []byte
		for index, data := range indexes() {
			if Index(index) == TxnIndex && len(data) == 0 {
				continue
			}
			position := len(object)
			if len(data) > 0 {
				object = t.key.seal(object, data)
			}
			*m.Indexes.at(Index(index)) = &span{Position: int32(position), Size: int32(len(object) - position)}
		}
		return map[string][]byte{stem + indexesSuffix: object}
	})
	if err != nil {
		return err
	}
	// The manifest is written last, so that its presence proves that the segment is complete.
	m.Chunks = encoder.index(s.Size)
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return create(ctx, l.store, stem+manifestSuffix, data)
}

func (l *aiven) Open(ctx context.Context, p remotemeta.Partition, s *remotemeta.Segment) (Reader, error) {
	stem, err := l.stem(p, s)
	if err != nil {
		return nil, err
	}
	key := stem + manifestSuffix
	data, err := readObject(ctx, l.store, key, maxManifestBytes)
	if err != nil {
		return nil, err
	}
	m, chunks, err := parseManifest(data, s.Size)
	if err != nil {
		return nil, damaged(key, "%v", err)
	}
	r := &aivenReader{store: l.store, stem: stem, indexes: m.Indexes, chunks: chunks}
	r.compress = m.Compression
	if m.Encryption != nil {
		if r.key, err = l.keys.unwrap(m.Encryption); err != nil {
			return nil, fmt.Errorf("read %s: %w", key, err)
		}
	}
	return r, nil
}

// Keys returns the default keys if the custom metadata is unusable. Those are the keys that the plug-in deletes.
func (l *aiven) Keys(p remotemeta.Partition, s *remotemeta.Segment) []Key {
	stem, err := l.stem(p, s)
	if err != nil {
		stem = defaultStem(p, s)
	}
	return []Key{{Name: stem + logSuffix}, {Name: stem + indexesSuffix}, {Name: stem + manifestSuffix}}
}

func (*aiven) SegmentID(key string) (kafka.UUID, bool) { return matchSegmentID(aivenKey, key) }

type aivenReader struct {
	transform
	store   objstore.Store
	stem    string
	indexes indexSpans
	chunks  chunkMap
}

func (r *aivenReader) Log(ctx context.Context, position, length int64) (io.ReadCloser, error) {
	key := r.stem + logSuffix
	start, end := clip(position, length, r.chunks.size)
	if r.isIdentity() || start == end {
		return openRange(ctx, r.store, key, start, end)
	}
	first, last := start/r.chunks.chunkSize, (end-1)/r.chunks.chunkSize
	body, err := openRange(ctx, r.store, key, r.chunks.position(first), r.chunks.position(last+1))
	if err != nil {
		return nil, err
	}
	return &chunkDecoder{
		ReadCloser: body, transform: r.transform, objectKey: key, chunks: r.chunks, position: start, end: end,
	}, nil
}

func (r *aivenReader) Index(ctx context.Context, index Index) ([]byte, error) {
	key, at := r.stem+indexesSuffix, *r.indexes.at(index)
	if at == nil || at.Size == 0 {
		return nil, nil
	}
	body, err := openRange(ctx, r.store, key, int64(at.Position), int64(at.Position)+int64(at.Size))
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	if data, err = r.key.open(data); err != nil {
		return nil, damaged(key, "the index at byte %d: %v", at.Position, err)
	}
	return data, nil
}
