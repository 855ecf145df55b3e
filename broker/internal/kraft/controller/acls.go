package controller

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/protocol"
)

var errNoAuthorizer = kafka.Errorf(kerr.SecurityDisabled, "No Authorizer is configured.")

// CreateACLs atomically adds all valid ACLs of the request. Creating an existing ACL is not an error.
func (c *Core) CreateACLs(_ time.Time, req *kmsg.CreateACLsRequest) Result {
	if !c.options.Config.Broker.HasAuthorizer {
		return Result{Err: errNoAuthorizer}
	}
	missing := map[acl.Binding]bool{}
	for _, creation := range req.Creations {
		missing[acl.FromCreation(creation)] = true
	}
	for r := range c.image.ACLs() {
		delete(missing, r.Binding())
	}
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	var records []metadata.Record
	for _, creation := range req.Creations {
		b := acl.FromCreation(creation)
		err := c.validateACL(b)
		if err == nil && missing[b] {
			delete(missing, b)
			records = append(records, metadata.ACLRecord(c.options.NewUUID(), b))
		}
		resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{
			ErrorCode:    protocol.Code(err),
			ErrorMessage: protocol.Message(err),
		})
	}
	return Result{Records: records, Response: resp, Atomic: true}.checkRecordLimit()
}

func (c *Core) validateACL(b acl.Binding) error {
	if b.HasRange() && c.metadataVersion() < metadata.MetadataVersion44IV1 {
		return kafka.Errorf(kerr.UnsupportedVersion,
			"CIDR-based ACL host patterns require metadata version %v or higher.", metadata.MetadataVersion44IV1)
	}
	if b.Type == kmsg.ACLResourceTypeCluster && strings.HasPrefix(b.Name, acl.MirrorPrefix) &&
		b.Permission == kmsg.ACLPermissionTypeDeny {
		return kafka.Errorf(kerr.InvalidRequest,
			"An ACL on a mirror can only allow. A permission on the cluster covers all mirrors.")
	}
	return b.Validate()
}

// maxACLComparisons is the maximum number of comparisons between filters and ACLs in one DeleteAcls request. It bounds
// how long the request can block the controller and delay broker heartbeats.
const maxACLComparisons = 10_000_000

// DeleteACLs atomically removes the ACLs that match the filters. The result of each filter lists all its matches, even
// those that another filter matches too.
func (c *Core) DeleteACLs(_ time.Time, req *kmsg.DeleteACLsRequest) Result {
	if !c.options.Config.Broker.HasAuthorizer {
		return Result{Err: errNoAuthorizer}
	}
	all := slices.Collect(c.image.ACLs())
	byName := map[string][]*metadata.AccessControlEntryRecord{}
	for _, r := range all {
		byName[r.ResourceName] = append(byName[r.ResourceName], r)
	}
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	var records []metadata.Record
	removed := map[kafka.UUID]bool{}
	compared := 0
	selected := 0
	for _, f := range req.Filters {
		filter, candidates := acl.Filter(f), all
		if f.ResourceName != nil && f.ResourcePatternType != kmsg.ACLResourcePatternTypeMatch {
			candidates = byName[*f.ResourceName]
		}
		err := filter.Validate()
		result := kmsg.DeleteACLsResponseResult{ErrorCode: protocol.Code(err), ErrorMessage: protocol.Message(err)}
		for _, r := range candidates {
			b := r.Binding()
			if err != nil || !filter.Matches(b) {
				continue
			}
			result.MatchingACLs = append(result.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: b.Type, ResourceName: b.Name, ResourcePatternType: b.PatternType,
				Principal: b.Principal, Host: b.Host, Operation: b.Operation, PermissionType: b.Permission,
			})
			if !removed[r.ID] {
				removed[r.ID] = true
				records = append(records, &metadata.RemoveAccessControlEntryRecord{ID: r.ID})
			}
		}
		selected += len(result.MatchingACLs)
		if selected > maxRecordsPerOperation {
			return reject(kerr.InvalidRequest, "Cannot remove more than %d acls in a single delete operation.",
				maxRecordsPerOperation)
		}
		compared += len(candidates)
		if compared > maxACLComparisons {
			return reject(kerr.InvalidRequest,
				"The request has too many filters for a cluster with %d ACLs. Send fewer filters per request.",
				len(all))
		}
		resp.Results = append(resp.Results, result)
	}
	return Result{Records: records, Response: resp, Atomic: true}
}
