package mirror

import (
	"errors"
	"testing"

	"moldau.dev/moldau/connect"
)

func TestTopicsWithReservedNamesAreNotCreated(t *testing.T) {
	err := new(cluster).createTopic(t.Context(), "_moldau-sql-x.orders", 1, "replication.factor", nil)
	if !errors.Is(err, connect.ErrDenied) {
		t.Errorf("got %v, want a denial", err)
	}
}
