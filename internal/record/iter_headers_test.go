package record

import (
	"errors"
	"testing"

	"moldau.dev/moldau/internal/compress"
)

func TestMillionsOfHeadersAreNotDecoded(t *testing.T) {
	b := NewBuilder(NewOptions(0))
	b.Append(0, nil, nil, make([]Header, 1<<20+1)...)
	for r, err := range b.Build().Records(DefaultMaxDecompressed) {
		if !errors.Is(err, compress.ErrTooLarge) {
			t.Errorf("%d headers, %v", len(r.Headers), err)
		}
	}
}
