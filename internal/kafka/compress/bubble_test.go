package compress

import (
	"bytes"
	"testing"

	"moldau.dev/moldau/internal/base/bubble"
)

// The test compresses and decompresses both inside and outside synctest bubbles. An encoder or decoder that was pooled
// in one bubble must not crash the process when it is reused.
func TestPooledCodecsAreSafeAcrossSynctestBubbles(t *testing.T) {
	roundTrip := func(t *testing.T) {
		want := bytes.Repeat([]byte("bubble"), 100)
		for _, codec := range compressingCodecs {
			compressed, err := Compress(nil, codec, DefaultLevel, want)
			if err != nil {
				t.Fatalf("%v: %v", codec, err)
			}
			if got, err := Decompress(nil, codec, compressed, len(want)); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%v: %d bytes, %v", codec, len(got), err)
			}
		}
	}
	bubble.Test(t, roundTrip)
	bubble.Test(t, roundTrip)
	roundTrip(t)
	bubble.Test(t, roundTrip)
}
