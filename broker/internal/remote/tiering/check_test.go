package tiering

import (
	"testing"
	"time"
)

func TestOrphanOfUnknownAgeIsKept(t *testing.T) {
	if isOldOrphan(time.Time{}, time.Now()) || !isOldOrphan(time.Now().Add(-minOrphanAge), time.Time{}) {
		t.Error("only an orphan that is known to be old may be deleted")
	}
}
