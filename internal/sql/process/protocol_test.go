package process

import (
	"errors"
	"testing"

	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/types"
)

func TestLargeRequestExceedsALimit(t *testing.T) {
	link := subprocess.NewLink(nil, kind().Errors, nil)
	request := make([]byte, subprocess.MaxFrameBytes)
	_, err := subprocess.Call[none](t.Context(), link, methodInsert, request, nil)
	if !errors.Is(err, types.ErrLimit) {
		t.Errorf("got %v, want ErrLimit", err)
	}
}

func FuzzDecodeRows(f *testing.F) {
	itemOutput(func(_ byte, data []byte) error {
		for end := range data {
			f.Add(data[:end+1])
		}
		return nil
	}).Rows([]api.Row{{Values: []any{"a", nil}, Key: []byte("k")}})
	f.Fuzz(func(_ *testing.T, data []byte) { decodeRows(data) })
}
