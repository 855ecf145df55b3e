package restart

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

func TestGateWaitsForAdmission(t *testing.T) {
	refused := operations.StopDecision{Obstacles: []string{"broker 2 lags"}}
	admitted := operations.StopDecision{MayStop: true}
	for name, test := range map[string]struct {
		// respond returns the controller's decision or error at a time after the start of the wait.
		respond func(elapsed time.Duration) any
		waits   time.Duration
		logs    string
	}{
		"a refusal ends with the timeout": {
			func(time.Duration) any { return refused }, time.Minute, `not safe" reason="broker 2 lags"`,
		},
		"a failover does not end the wait": {
			func(elapsed time.Duration) any {
				switch {
				case elapsed < 20*time.Second:
					return refused
				case elapsed < 29*time.Second:
					return kerr.NotController
				default:
					return admitted
				}
			}, 29 * time.Second, "allows this node to stop",
		},
		"no controller responds": {
			func(time.Duration) any { return kerr.NotController }, noControllerTimeout, "majority of the controllers",
		},
		"the controller is too old": {func(time.Duration) any { return nil }, 0, "0.2 or later"},
		"the node is not authorized": {
			func(time.Duration) any { return kerr.ClusterAuthorizationFailed }, 0, "super.users",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				began := time.Now()
				var log strings.Builder
				logger := slog.New(slog.NewTextHandler(&log, nil))
				g := &Gate{Timeout: time.Minute, Image: metadata.EmptyImage, Logger: logger}
				g.Forward = func(_ context.Context, _ channel.Caller, req kmsg.Request) (kmsg.Response, error) {
					result := test.respond(time.Since(began))
					if err, ok := result.(error); ok {
						return nil, err
					}
					resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
					if result != nil {
						extension.PutJSON(&resp.UnknownTags, extension.OperationTag, result)
					}
					return resp, nil
				}
				g.Wait(t.Context())
				if waited := time.Since(began); waited != test.waits || !strings.Contains(log.String(), test.logs) {
					t.Errorf("waited %v, want %v and the log text %q:\n%s", waited, test.waits, test.logs, &log)
				}
				if strings.Count(log.String(), "Waiting until") > 1 {
					t.Errorf("the same reason was logged repeatedly:\n%s", &log)
				}
			})
		})
	}
}
