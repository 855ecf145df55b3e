package record

import (
	"bytes"
	"testing"
)

func TestCorrectSingleBitErrorAtEveryPosition(t *testing.T) {
	builder := NewBuilder(NewOptions(42))
	for i := range 5 {
		builder.Append(int64(1000+i), []byte("key"), bytes.Repeat([]byte{byte(i)}, 20))
	}
	intact := builder.Build().Clone()
	for i := offCRC * 8; i < len(intact)*8; i++ {
		b := intact.Clone()
		b[i/8] ^= 1 << (i % 8)
		if !b.CorrectSingleBitError() || !bytes.Equal(b, intact) {
			t.Fatalf("bit %d of byte %d was not corrected", i%8, i/8)
		}
	}
	for _, broken := range []Batch{
		nil, intact[:HeaderSize-1], append(intact[:70:70], make([]byte, len(intact)-70)...),
	} {
		if broken.Clone().CorrectSingleBitError() {
			t.Errorf("a batch with more than one flipped bit was reported as corrected: %v", broken)
		}
	}
}
