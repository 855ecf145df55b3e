package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

func TestDescribePermissionRunsOnlyCallsThatDescribe(t *testing.T) {
	describing := []string{
		operations.DescribeBalancer.Name, operations.DescribeDecommissions.Name, operations.DescribeDemotions.Name,
	}
	for _, d := range rpc.Table {
		if slices.Contains(describing, d.Name) {
			continue
		}
		// The arguments are malformed, so a handler that runs fails before it needs a controller.
		forged := kmsg.NewPtrListPartitionReassignmentsRequest()
		forged.UnknownTags.Set(extension.OperationTag, []byte(`{"method":"`+d.Name+`","args":"malformed"}`))
		if result := new(Core).ListPartitionReassignments(time.Time{}, forged); result.Err != nil {
			t.Errorf("%s runs in a request that requires only the DESCRIBE permission", d.Name)
		}
	}
}
