package layout

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func readTestdata(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name)
	must.OK(t, err)
	return data
}

// pluginStore returns a store with the objects that the real plug-in wrote for a variant.
func pluginStore(t testing.TB, variant string) *memstore.Store {
	store := memstore.New()
	for _, suffix := range []string{logSuffix, indexesSuffix, manifestSuffix} {
		store.Put(aivenStem+suffix, readTestdata(t, variant+suffix))
	}
	return store
}

func TestReadsSegmentsOfThePlugin(t *testing.T) {
	for _, variant := range []string{"compressed", "encrypted", "both"} {
		// Only the manifest decides how a segment is read.
		l := openAiven(t, pluginStore(t, variant), encryption)
		checkSegment(t, l, testSegment(testLogSize), testLog(testLogSize), testIndexes)
	}
}

func TestManifestEqualsThatOfThePlugin(t *testing.T) {
	parse := func(data []byte) (m map[string]any) {
		must.OK(t, json.Unmarshal(data, &m))
		// These values are random or depend on the compressor.
		for name, fields := range map[string][]string{
			"encryption": {"dataKey", "aad"}, "chunkIndex": {"transformedChunks"},
		} {
			for _, field := range fields {
				if object, _ := m[name].(map[string]any); object[field] != nil {
					object[field] = "present"
				}
			}
		}
		return m
	}
	for _, variant := range []string{"plain", "compressed", "encrypted", "both"} {
		store := memstore.New()
		write(t, openVariant(t, store, variant), testLog(testLogSize), testIndexes)
		got, _ := store.Get(aivenStem + manifestSuffix)
		if diff := cmp.Diff(parse(readTestdata(t, variant+manifestSuffix)), parse(got)); diff != "" {
			t.Errorf("%s: (-want +got):\n%s", variant, diff)
		}
	}
}

func TestSmallFramesStateTheirSize(t *testing.T) {
	store := memstore.New()
	write(t, openAiven(t, store, compression), testLog(10), testIndexes)
	log, _ := store.Get(aivenStem + logSuffix)
	data, _ := store.Get(aivenStem + manifestSuffix)
	m, _, err := parseManifest(data, 10)
	must.OK(t, err)
	for _, frame := range [][]byte{log, m.Chunks.StoredSizes} {
		var header zstd.Header
		if err := header.Decode(frame); err != nil || !header.HasFCS {
			t.Errorf("the frame %x has no content size: %v", frame, err)
		}
	}
}

func TestCustomMetadataSelectsKeys(t *testing.T) {
	// The plug-in returned this with key.prefix=old/ and all three fields: the size, the prefix and the key.
	custom, err := hex.DecodeString("030003e898010105056f6c642f025151" + hex.EncodeToString([]byte(aivenStem)))
	must.OK(t, err)
	store := memstore.New()
	s := write(t, NewAiven(store), testLog(testLogSize), testIndexes)
	s.Extra.Custom = custom

	checkSegment(t, openAiven(t, store, "key.prefix=old/"), s, testLog(testLogSize), testIndexes)

	for _, key := range store.Keys() {
		data, _ := store.Get(key)
		store.Put("old/"+key, data)
		store.Remove(key)
	}
	l := NewAiven(store)
	checkSegment(t, l, s, testLog(testLogSize), testIndexes)
	if got := l.Keys(testPartition, s)[0].Name; got != "old/"+aivenStem+logSuffix {
		t.Errorf("got the key %s, want one below old/", got)
	}

	for want, custom := range map[string][]byte{
		`"old/", which is outside`: custom,
		"not its own":              bytes.Replace(custom, []byte("1000"), []byte("2000"), 1),
		"not that of Aiven's":      custom[:20],
	} {
		s.Extra.Custom = custom
		l := openAiven(t, store, "key.prefix=new/")
		if _, err := l.Open(t.Context(), testPartition, s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		if got := l.Keys(testPartition, s)[0].Name; got != aivenStem+logSuffix {
			t.Errorf("got the key %s, want the default", got)
		}
	}
}

func TestHeuristicSkipsCompressedBatches(t *testing.T) {
	for attributes, want := range map[byte]bool{0x00: true, 0x10: true, 0x01: false, 0x14: false} {
		store, log := memstore.New(), testLog(testLogSize)
		log[22] = attributes
		l := openAiven(t, store, compression+"compression.heuristic.enabled=true")
		checkSegment(t, l, write(t, l, log, testIndexes), log, testIndexes)
		if stored, _ := store.Get(aivenStem + logSuffix); len(stored) < len(log) != want {
			t.Errorf("attributes %#x: stored %d of %d bytes", attributes, len(stored), len(log))
		}
	}
}

func TestEncryptedObjectsAreOpaqueAndAuthenticated(t *testing.T) {
	for _, suffix := range []string{logSuffix, indexesSuffix} {
		store := memstore.New()
		l := openAiven(t, store, encryption)
		s := write(t, l, testLog(testLogSize), testIndexes)
		stored, _ := store.Get(aivenStem + suffix)
		if bytes.Contains(stored, []byte("100 101")) || bytes.Contains(stored, testIndexes[LeaderEpochs]) {
			t.Errorf("%s contains plaintext", suffix)
		}
		store.Damage(aivenStem+suffix, int64(len(stored)/2))
		if _, _, err := readSegment(t.Context(), l, s); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", suffix, err)
		}
	}
}

func TestKeyRotation(t *testing.T) {
	pairB := func(id string) string {
		return " encryption.key.pairs." + id + ".public.key.file=testdata/b.public.pem" +
			" encryption.key.pairs." + id + ".private.key.file=testdata/b.private.pem"
	}
	rotated := encryption + "encryption.key.pair.id=b encryption.key.pairs=a,b" + pairB("b")
	s := testSegment(testLogSize)
	checkSegment(t, openAiven(t, pluginStore(t, "encrypted"), rotated), s, testLog(testLogSize), testIndexes)

	store := memstore.New()
	write(t, openAiven(t, store, rotated), testLog(testLogSize), testIndexes)
	for plugin, want := range map[string]string{
		"":         `"b", which is not configured`,
		encryption: `"b", which is not configured`,
		rotated + strings.ReplaceAll(pairB("b"), "/b.", "/a."): "check that its files",
	} {
		_, err := openAiven(t, store, plugin).Open(t.Context(), testPartition, s)
		if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, ErrDamaged) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestInvalidManifestIsDamaged(t *testing.T) {
	for _, c := range []struct{ variant, old, replacement string }{
		{"compressed", `}}`, `}`},
		{"compressed", `"version":"1"`, `"version":"2"`},
		{"compressed", `"originalFileSize":9000`, `"originalFileSize":9001`},
		{"compressed", `"originalChunkSize":4096`, `"originalChunkSize":0`},
		{"compressed", `"originalChunkSize":4096`, `"originalChunkSize":4000`},
		{"compressed", `"originalChunkSize":4096`, `"originalChunkSize":1000`},
		{"compressed", `"variable"`, `"fixed"`},
		{"compressed", `"offset"`, `"other"`},
		{"compressed", `"position":7`, `"position":-7`},
		{"compressed", `"size":9`, `"size":2000000000`},
		{"compressed", `"size":9`, `"size":99`},
		{"compressed", `{`, strings.Repeat(" ", maxManifestBytes) + `{`},
		{"encrypted", `"transformedChunkSize":4124`, `"transformedChunkSize":2000000000`},
		{"encrypted", `"finalTransformedChunkSize":836`, `"finalTransformedChunkSize":-1`},
	} {
		store := pluginStore(t, c.variant)
		store.Put(aivenStem+manifestSuffix,
			bytes.Replace(readTestdata(t, c.variant+manifestSuffix), []byte(c.old), []byte(c.replacement), 1))
		_, _, err := readSegment(t.Context(), openAiven(t, store, encryption), testSegment(testLogSize))
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("%s replaced by %.50s: got %v, want ErrDamaged", c.old, c.replacement, err)
		}
	}
}

func TestChunkSizeEncoding(t *testing.T) {
	for want, sizes := range map[string][]uint32{
		"00000001 00000007":                               {7},
		"00000003 000003e8 01 ff 00 00000007":             {1255, 1000, 7},
		"00000003 000003e8 02 0100 0000 00000007":         {1256, 1000, 7},
		"00000003 00000001 03 000000 010000 00000007":     {1, 1<<16 + 1, 7},
		"00000003 00000001 04 00000000 01000000 00000007": {1, 1<<24 + 1, 7},
	} {
		encoded := encodeSizes(sizes)
		decoded, ok := decodeSizes(encoded, len(sizes))
		if hex.EncodeToString(encoded) != strings.ReplaceAll(want, " ", "") || !ok || !slices.Equal(decoded, sizes) {
			t.Errorf("%v: got %x, which decodes to %v, want %s", sizes, encoded, decoded, want)
		}
	}
}

func FuzzDecodeSizes(f *testing.F) {
	f.Add(encodeSizes([]uint32{1256, 1000, 7}), uint8(3))
	f.Fuzz(func(t *testing.T, data []byte, count uint8) {
		if sizes, ok := decodeSizes(data, int(count)); ok && len(sizes) != int(count) {
			t.Errorf("got %d sizes, want %d", len(sizes), count)
		}
	})
}

func FuzzReadSegment(f *testing.F) {
	for _, variant := range []string{"plain", "compressed"} {
		f.Add(readTestdata(f, variant+manifestSuffix), readTestdata(f, "compressed"+logSuffix), []byte{})
	}
	f.Add(readTestdata(f, "both"+manifestSuffix), readTestdata(f, "both"+logSuffix), []byte{1, 1, 1, 1})
	store := pluginStore(f, "both")
	l := openAiven(f, store, encryption)
	f.Fuzz(func(t *testing.T, manifest, log, custom []byte) {
		store.Put(aivenStem+manifestSuffix, manifest)
		store.Put(aivenStem+logSuffix, log)
		s := testSegment(testLogSize)
		s.Extra.Custom = custom
		if got, _, err := readSegment(t.Context(), l, s); err == nil && len(got) != testLogSize {
			t.Errorf("got %d bytes without an error", len(got))
		}
	})
}

func TestCompressedBatchesAreCompressedAgainWithoutTheHeuristic(t *testing.T) {
	store := memstore.New()
	log := testLog(testLogSize)
	log[22] = 1
	write(t, openAiven(t, store, compression), log, testIndexes)
	if stored, _ := store.Get(aivenStem + logSuffix); len(stored) >= len(log) {
		t.Errorf("stored %d of %d bytes", len(stored), len(log))
	}
}

func TestEmptySegmentHasNoLastChunk(t *testing.T) {
	store := memstore.New()
	write(t, openAiven(t, store, encryption), nil, testIndexes)
	if m, _ := store.Get(aivenStem + manifestSuffix); !bytes.Contains(m, []byte(`"finalTransformedChunkSize":0`)) {
		t.Errorf("got the manifest %s", m)
	}
}

func TestChunkThatDecompressesToTooFewBytesIsDamaged(t *testing.T) {
	store := memstore.New()
	l := openAiven(t, store, compression)
	write(t, l, testLog(100), testIndexes)
	m, _ := store.Get(aivenStem + manifestSuffix)
	store.Put(aivenStem+manifestSuffix, bytes.Replace(m, []byte(`FileSize":100`), []byte(`FileSize":101`), 1))
	if _, _, err := readSegment(t.Context(), l, testSegment(101)); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}

func TestChunkIndexMustBePlausible(t *testing.T) {
	fixed := func(size, stored int32) chunkIndex {
		return chunkIndex{Type: "fixed", ChunkSize: size, Size: size, LastStoredSize: &stored}
	}
	unknown := fixed(10, 10)
	unknown.Type = "other"
	// The sizes differ so much that each of them takes four bytes.
	widest := chunkIndex{Type: "variable", ChunkSize: 32 << 20, Size: 20 * 32 << 20}
	widest.StoredSizes = newCompressor().EncodeAll(encodeSizes(slices.Repeat([]uint32{1, 32 << 20}, 10)), nil)
	for name, c := range map[string]struct {
		index   chunkIndex
		isValid bool
	}{
		"largest chunk":     {fixed(maxChunkSize, 1), true},
		"too large a chunk": {fixed(maxChunkSize+1, 1), false},
		"empty chunk":       {fixed(10, 0), false},
		"largest growth":    {fixed(6400, 6400+100+1024), true},
		"too much growth":   {fixed(6400, 6400+100+1025), false},
		"unknown type":      {unknown, false},
		"widest sizes":      {widest, true},
	} {
		if _, err := c.index.parse(); (err == nil) != c.isValid {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestMalformedChunkSizesAreRejected(t *testing.T) {
	for text, count := range map[string]int{
		"00000001":                                 1,
		"00000003 00000007":                        1,
		"00000001 000003e8 01 00000007":            1,
		"00000002 00000007":                        2,
		"00000002 000003e8 00000007":               2,
		"00000002 000003e8 00 00000007":            2,
		"00000002 000003e8 05 0000000000 00000007": 2,
		"00000002 000003e8 02 00 00000007":         2,
	} {
		data := must.Get(hex.DecodeString(strings.ReplaceAll(text, " ", "")))(t)
		if sizes, ok := decodeSizes(data, count); ok {
			t.Errorf("%s decodes to %v", text, sizes)
		}
	}
}
