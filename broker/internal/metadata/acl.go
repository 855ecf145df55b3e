package metadata

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
)

// ACLRecord returns the record that adds an ACL with the given ID.
func ACLRecord(id kafka.UUID, b acl.Binding) *AccessControlEntryRecord {
	return &AccessControlEntryRecord{
		ID: id, ResourceType: int8(b.Type), ResourceName: b.Name, PatternType: int8(b.PatternType),
		Principal: b.Principal, Host: b.Host, Operation: int8(b.Operation), PermissionType: int8(b.Permission),
	}
}

// Binding returns the ACL that the record adds.
func (r *AccessControlEntryRecord) Binding() acl.Binding {
	return acl.Binding{
		Pattern: acl.Pattern{
			Type:        kmsg.ACLResourceType(r.ResourceType),
			Name:        r.ResourceName,
			PatternType: kmsg.ACLResourcePatternType(r.PatternType),
		},
		Principal:  r.Principal,
		Host:       r.Host,
		Operation:  kmsg.ACLOperation(r.Operation),
		Permission: kmsg.ACLPermissionType(r.PermissionType),
	}
}

// Bindings returns the ACLs that match a filter, ordered by ID. The caller may modify the slice.
func (im *Image) Bindings(filter acl.Filter) (selected []acl.Binding) {
	for r := range im.ACLs() {
		if b := r.Binding(); filter.Matches(b) {
			selected = append(selected, b)
		}
	}
	return selected
}
