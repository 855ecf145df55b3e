package segment

import (
	"bytes"
	"errors"
	"io"
	"testing"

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
