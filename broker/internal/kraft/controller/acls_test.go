package controller

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

// ACL validation and filter matching are compared with Apache Kafka in broker/internal/node/acl_matrix_test.go.
func TestACLRequestsExceedingLimitsAreRejected(t *testing.T) {
	static, _, err := config.Load(config.Sources{
		Overrides: []string{"authorizer.class.name=" + config.StandardAuthorizer},
	})
	if err != nil {
		t.Fatal(err)
	}
	c := New(Options{Config: static})
	c.Replay(metadata.BootstrapRecords(metadata.MetadataVersion44IV0)...)
	create := func(n int, host string) Result {
		req := new(kmsg.CreateACLsRequest)
		for i := range n {
			req.Creations = append(req.Creations, acl.Binding{
				Pattern:   acl.Pattern{Type: kmsg.ACLResourceTypeTopic, Name: fmt.Sprint(i), PatternType: acl.Literal},
				Principal: "User:a", Host: host, Operation: kmsg.ACLOperationRead, Permission: acl.Deny,
			}.ToCreation())
		}
		result := c.CreateACLs(time.Time{}, req)
		c.Replay(result.Records...)
		return result
	}
	r := create(1, "10.0.0.0/8")
	if r.Records != nil || r.Response.(*kmsg.CreateACLsResponse).Results[0].ErrorCode != kerr.UnsupportedVersion.Code {
		t.Errorf("a CIDR range that older brokers would not enforce was not rejected: %+v", r.Response)
	}
	if r := create(maxRecordsPerOperation+1, "*"); !errors.Is(r.Err, kerr.PolicyViolation) {
		t.Errorf("too many ACLs: got %v, want POLICY_VIOLATION", r.Err)
	}
	create(1, "*")
	if r := create(maxRecordsPerOperation+1, "*"); len(r.Records) != maxRecordsPerOperation || !r.Atomic {
		t.Errorf("the maximum number of new ACLs: got %d records, %v", len(r.Records), r.Err)
	}
	all := kmsg.DeleteACLsRequestFilter(acl.MatchAll())
	none := kmsg.DeleteACLsRequestFilter{}
	for _, filters := range [][]kmsg.DeleteACLsRequestFilter{
		{all},
		slices.Repeat([]kmsg.DeleteACLsRequestFilter{none}, 1000),
	} {
		r := c.DeleteACLs(time.Time{}, &kmsg.DeleteACLsRequest{Filters: filters})
		if !errors.Is(r.Err, kerr.InvalidRequest) || r.Records != nil {
			t.Errorf("%d filters: %d records, %v", len(filters), len(r.Records), r.Err)
		}
	}
}
