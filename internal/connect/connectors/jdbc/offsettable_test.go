//go:build e2e

package jdbc

import (
	"testing"

	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/moldautest"
)

func TestTopicsWithTheSameNameHaveDifferentIDs(t *testing.T) {
	var ids [2]string
	for i := range ids {
		broker := moldautest.Start(t, moldautest.WithTopic("items", 1))
		var err error
		ids[i], err = lookUpTopicID(t.Context(), connecttest.OpenCluster{broker.Addr()}, "items")
		wantError(t, err, "")
	}
	if ids[0] == ids[1] {
		t.Errorf("both topics have the ID %s", ids[0])
	}
}
