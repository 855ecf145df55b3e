package group

import (
	"testing"

	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/metadata"
)

func TestGroupGoesBackToItsCopyOnlyWhenTheLogHasReachedIt(t *testing.T) {
	for _, isLimited := range []bool{true, false} {
		e := offsetEdit{
			topic: metadata.MirroredTopic{SinceMs: 1, RewindsGroups: true},
			old:   offset.Committed{Offset: 590}, next: offset.Committed{Offset: 305},
			exists: true, isCopy: true, isLimited: isLimited,
		}
		if keeps, isConflict := e.weighLocalOffset(); keeps != isLimited || isConflict {
			t.Errorf("limited=%t: got keeps=%t and conflict=%t", isLimited, keeps, isConflict)
		}
	}
}
