package configs

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// DescribeClientQuotas returns the quotas of the entities that match every component of the filter (KIP-546). A strict
// filter excludes entities with additional components.
func (h *Handlers) DescribeClientQuotas(
	_ context.Context, _ *request.Context, req *kmsg.DescribeClientQuotasRequest,
) (*kmsg.DescribeClientQuotasResponse, error) {
	if err := checkQuotaFilter(req.Components); err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	resp.ErrorMessage = new("")
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	for q := range h.Image().ClientQuotas() {
		failsStrictMatch := req.Strict && len(q.Entity) != len(req.Components)
		if failsStrictMatch || !hasAll(q.Entity, req.Components) {
			continue
		}
		var entry kmsg.DescribeClientQuotasResponseEntry
		for _, part := range q.Entity {
			entry.Entity = append(entry.Entity,
				kmsg.DescribeClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
		}
		for _, key := range sorts.SortedKeys(q.Values) {
			entry.Values = append(entry.Values,
				kmsg.DescribeClientQuotasResponseEntryValue{Key: key, Value: q.Values[key]})
		}
		resp.Entries = append(resp.Entries, entry)
	}
	return resp, nil
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, c := range components {
		switch t := c.EntityType; {
		case t == "":
			return kafka.Errorf(kerr.InvalidRequest, "Invalid empty entity type.")
		case seen[t]:
			return kafka.Errorf(kerr.InvalidRequest, "Entity type %s cannot appear more than once in the filter.", t)
		case t != metadata.QuotaUser && t != metadata.QuotaClientID && t != metadata.QuotaIP:
			return kafka.Errorf(kerr.UnsupportedVersion, "Unsupported entity type %.100s", t)
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return kafka.Errorf(kerr.InvalidRequest, "Unknown match type %d", c.MatchType)
		case c.MatchType == kmsg.QuotasMatchTypeExact && c.Match == nil:
			return kafka.Errorf(kerr.InvalidRequest,
				"Request specified MATCH_TYPE_EXACT, but set match string to null.")
		case c.MatchType == kmsg.QuotasMatchTypeDefault && c.Match != nil:
			return kafka.Errorf(kerr.InvalidRequest,
				"Request specified MATCH_TYPE_DEFAULT, but also specified a match string.")
		case c.MatchType == kmsg.QuotasMatchTypeAny && c.Match != nil:
			return kafka.Errorf(kerr.InvalidRequest,
				"Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.")
		}
		seen[c.EntityType] = true
	}
	if seen[metadata.QuotaIP] && len(seen) > 1 {
		return kafka.Errorf(kerr.InvalidRequest, "Invalid entity filter component combination. "+
			"IP filter component should not be used with user or clientId filter component.")
	}
	return nil
}

func hasAll(entity []metadata.QuotaEntity, components []kmsg.DescribeClientQuotasRequestComponent) bool {
	for _, c := range components {
		i := slices.IndexFunc(entity, func(part metadata.QuotaEntity) bool { return part.Type == c.EntityType })
		switch {
		case i < 0,
			c.MatchType == kmsg.QuotasMatchTypeDefault && entity[i].Name != nil,
			c.MatchType == kmsg.QuotasMatchTypeExact && (entity[i].Name == nil || *entity[i].Name != *c.Match):
			return false
		}
	}
	return true
}
