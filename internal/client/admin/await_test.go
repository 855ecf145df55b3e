package admin

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestWaitingOperationReportsProgress(t *testing.T) {
	t.Parallel()
	var statuses []string
	cl := New(nil, Options{OnProgress: func(status string) { statuses = append(statuses, status) }})
	results := []error{kerr.CoordinatorLoadInProgress, nil}
	err := cl.retryCoordinator(t.Context(), func() error {
		err := results[0]
		results = results[1:]
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(statuses) != 2 || !strings.HasPrefix(statuses[0], "waiting for the coordinator") || statuses[1] != "" {
		t.Errorf("got %q, want one status and then an empty one", statuses)
	}
}
