package record

import (
	"bytes"
	"testing"
)

func TestMendTurnsBackAnyFlippedBit(t *testing.T) {
	builder := NewBuilder(NewOptions(42))
	for i := range 5 {
		builder.Append(int64(1000+i), []byte("key"), bytes.Repeat([]byte{byte(i)}, 20))
	}
	whole := builder.Build().Clone()
	for i := offCRC * 8; i < len(whole)*8; i++ {
		b := whole.Clone()
		b[i/8] ^= 1 << (i % 8)
		if !b.Mend() || !bytes.Equal(b, whole) {
			t.Fatalf("bit %d of byte %d", i%8, i/8)
		}
	}
	for _, broken := range []Batch{nil, whole[:HeaderSize-1], append(whole[:70:70], make([]byte, len(whole)-70)...)} {
		if broken.Clone().Mend() {
			t.Errorf("mended %v", broken)
		}
	}
}
