package channel

import (
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/operations"
)

func TestDescribePermissionRunsOnlyCallsThatDescribe(t *testing.T) {
	for _, h := range callHandlers {
		if h.method == operations.DescribeBalancer.Name || h.method == operations.DescribeDecommissions.Name {
			continue
		}
		// The arguments are malformed, so a handler that runs fails before it needs a controller.
		forged := operations.Method[string, any]{Name: h.method}
		call, _ := operations.CallOf(forged.NewRequest("malformed", 1000))
		result := callOperation(call)(nil, time.Time{})
		if result.Err != nil {
			t.Errorf("%s runs in a request that requires only the DESCRIBE permission", h.method)
		}
	}
}
