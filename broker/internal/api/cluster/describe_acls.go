package cluster

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
)

// DescribeACLs returns the ACLs on this node that match the filter, grouped by resource pattern.
func (h *Handlers) DescribeACLs(
	_ context.Context, _ *request.Context, req *kmsg.DescribeACLsRequest,
) (*kmsg.DescribeACLsResponse, error) {
	if h.EnforcedACLImage == nil {
		return nil, kafka.Errorf(kerr.SecurityDisabled, "No Authorizer is configured on the broker")
	}
	filter := acl.FilterFromRequest(req)
	if err := filter.Validate(); err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	selected := h.EnforcedACLImage().Bindings(filter)
	sorts.SortFunc(selected, acl.Binding.Compare)
	for i, b := range selected {
		if i == 0 || b.Pattern != selected[i-1].Pattern {
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType:        b.Type,
				ResourceName:        b.Name,
				ResourcePatternType: b.PatternType,
			})
		}
		r := &resp.Resources[len(resp.Resources)-1]
		r.ACLs = append(r.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal:      b.Principal,
			Host:           b.Host,
			Operation:      b.Operation,
			PermissionType: b.Permission,
		})
	}
	return resp, nil
}
