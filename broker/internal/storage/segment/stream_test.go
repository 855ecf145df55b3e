package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// streamOf returns one batch with a single record for each of the value sizes.
func streamOf(sizes ...int) (all []byte) {
	for offset, size := range sizes {
		o := record.NewOptions(kafka.Offset(offset))
		o.LeaderEpoch = 3
		b := record.NewBuilder(o)
		b.Append(int64(1000+offset), nil, make([]byte, size))
		all = append(all, b.Build()...)
	}
	return all
}

func drain(data []byte, end kafka.Offset) (verified []byte, err error) {
	s := Stream{
		Reader: bytes.NewReader(data), Size: int64(len(data)), End: end, Dense: true,
		EpochAt: func(kafka.Offset) (kafka.LeaderEpoch, bool) { return 3, true },
	}
	for {
		batches, err := s.Next()
		if errors.Is(err, io.EOF) {
			return verified, nil
		} else if err != nil {
			return verified, err
		}
		verified = append(verified, batches...)
	}
}

func TestStreamReturnsBatchesOfAnySize(t *testing.T) {
	data := streamOf(10, readChunkSize-200, 100, 3*readChunkSize, 0)
	if got, err := drain(data, 5); err != nil || !bytes.Equal(got, data) {
		t.Errorf("got %d of %d bytes: %v", len(got), len(data), err)
	}
}

func TestStreamDetectsEveryFlippedBit(t *testing.T) {
	data := streamOf(5, 5, 5)
	first := len(data) / 3
	for bit := 8 * first; bit < 8*len(data); bit++ {
		damaged := bytes.Clone(data)
		damaged[bit/8] ^= 1 << (bit % 8)
		got, err := drain(damaged, 3)
		if _, corrupt := errors.AsType[*CorruptError](err); !corrupt || len(got) != bit/8/first*first {
			t.Fatalf("bit %d: got %d bytes and the error %v", bit, len(got), err)
		}
	}
}

func FuzzStream(f *testing.F) {
	f.Add(streamOf(5, 50))
	f.Fuzz(func(t *testing.T, data []byte) {
		verified, _ := drain(data, 100)
		if !bytes.HasPrefix(data, verified) {
			t.Fatal("the result is not a prefix of the input")
		}
		index := IndexBuilder{}
		index.Add(verified)
		Boundaries(data, 0, 1<<20, 1<<16)
		OffsetBeforeTimestamp(data, 0, 100, 1000)
	})
}

func TestStreamChecksOffsetsAndFormats(t *testing.T) {
	// The batches follow one with offset 101. The stream has the offsets from 100 to 109, and starts at position 1000.
	for name, test := range map[string]struct {
		second         record.Batch
		dense, corrupt bool
	}{
		"adjacent":      {batchAt(102), true, false},
		"gap":           {batchAt(109), false, false},
		"old format":    {oldMessage(102, 0), true, false},
		"forbidden gap": {batchAt(103), true, true},
		"overlap":       {batchAt(101), false, true},
		"at the end":    {batchAt(110), false, true},
		"reference":     {referenceAt(102, 1), false, true},
	} {
		data := slices.Concat(batchAt(101), test.second)
		s := Stream{
			Reader: bytes.NewReader(data), Position: 1000, Size: int64(len(data)), Start: 100, End: 110,
			Dense: test.dense, EpochAt: alwaysTestEpoch,
		}
		got := must.Get(s.Next())(t)
		if test.corrupt {
			checkEqual(t, name, got, batchAt(101))
			checkCorruptAt(t, name, errorOf(s.Next()), 1100)
		} else {
			checkEqual(t, name, got, data)
			checkErrorIs(t, name, errorOf(s.Next()), io.EOF)
		}
	}
}

func TestStreamReportsAReaderThatEndsEarlyOrFails(t *testing.T) {
	data := streamOf(readChunkSize)
	for _, size := range []int{0, 100, readChunkSize} {
		s := Stream{Reader: bytes.NewReader(data[:size]), Size: int64(len(data)), End: 1, EpochAt: alwaysTestEpoch}
		checkErrorIs(t, fmt.Sprint(size, " bytes"), errorOf(s.Next()), io.ErrUnexpectedEOF)
	}
	s := Stream{Reader: iotest.ErrReader(errInjected), Size: batchSize}
	checkErrorIs(t, "failing reader", errorOf(s.Next()), errInjected)
}

func TestRemoteIndexesAreSearchedInMemory(t *testing.T) {
	checkEqual(t, "large parts", Boundaries(uniformOffsets, testBase, 1000, 300), []Boundary{{400, 104}, {600, 106}})
	checkEqual(t, "small parts", Boundaries(uniformOffsets, testBase, 400, 100), []Boundary{{200, 102}, {200, 102}})
	for timestamp, want := range map[int64]kafka.Offset{1020: 100, 1021: 102, 1040: 102, 1041: 104, 2000: 108} {
		checkEqual(t, fmt.Sprint(timestamp), OffsetBeforeTimestamp(uniformTimes, testBase, 109, timestamp), want)
	}
}

func TestTemporarySegmentHasAPrefixAndIsNotSynced(t *testing.T) {
	f := newFixture(t)
	f.Segment = NewTemporary(f.dir, "cache-", testBase)
	f.add(batchAt(100))
	f.checkChanges(f.CloseFiles)
	checkEqual(t, "path", f.Path(), "/p-0/cache-00000000000000000100.log")
	f.checkBatches(batchList{batchAt(100)})
}
