package admin

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// QuotaKeys lists the quotas that can be set.
var QuotaKeys = []string{
	"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
	"connection_creation_rate",
}

// DefaultEntity is the name of the default entity of a type, as Kafka's tools write it.
const DefaultEntity = "<default>"

// QuotaEntity identifies the clients that a quota applies to. Each field is a name, DefaultEntity, or empty if the
// entity has no component of that type.
type QuotaEntity struct{ User, ClientID, IP string }

func (e QuotaEntity) components() kadm.ClientQuotaEntity {
	var entity kadm.ClientQuotaEntity
	for _, part := range []struct{ entityType, name string }{
		{"user", e.User},
		{"client-id", e.ClientID},
		{"ip", e.IP},
	} {
		switch name := part.name; name {
		case "":
		case DefaultEntity:
			entity = append(entity, kadm.ClientQuotaEntityComponent{Type: part.entityType})
		default:
			if part.entityType == "user" {
				// Strip the principal type that ACLs use. A quota for "User:alice" would match no user.
				name = strings.TrimPrefix(name, "User:")
			}
			entity = append(entity, kadm.ClientQuotaEntityComponent{Type: part.entityType, Name: &name})
		}
	}
	return entity
}

// requireComponents converts e to a kadm quota entity. It returns an error if e names no user, client ID or IP address.
func (e QuotaEntity) requireComponents() (kadm.ClientQuotaEntity, error) {
	if e == (QuotaEntity{}) {
		return nil, invalidf("want --user, --client-id or --ip, or one of their defaults such as --default-user")
	}
	return e.components(), nil
}

// Quota is one quota of one entity. A default entity has the name DefaultEntity. Status is set only in the result of a
// change.
type Quota struct {
	User     string  `json:"user,omitempty"`
	ClientID string  `json:"clientId,omitempty"`
	IP       string  `json:"ip,omitempty"`
	Key      string  `json:"key"`
	Value    float64 `json:"value"`
	Status   string  `json:"status,omitempty"`
}

func quotaOf(entity kadm.ClientQuotaEntity, key string, value float64) Quota {
	names := map[string]string{}
	for _, part := range entity {
		names[part.Type] = cmp.Or(orEmpty(part.Name), DefaultEntity)
	}
	return Quota{
		User:     names["user"],
		ClientID: names["client-id"],
		IP:       names["ip"],
		Key:      key,
		Value:    min(value, math.MaxFloat64),
	}
}

// ListQuotas returns the client quotas of all entities that match every component of filter, such as its user or client
// ID. An empty filter matches all entities.
func (cl *Client) ListQuotas(ctx context.Context, filter QuotaEntity) (_ []Quota, err error) {
	defer convertError(&err)
	return cl.describeQuotas(ctx, filter.components(), false)
}

// describeQuotas returns the quotas of the entities that have the given components. If strict is true, entities with
// further components are excluded.
func (cl *Client) describeQuotas(ctx context.Context, entity kadm.ClientQuotaEntity, strict bool) ([]Quota, error) {
	filter := make([]kadm.DescribeClientQuotaComponent, len(entity))
	for i, part := range entity {
		filter[i].Type, filter[i].MatchName = part.Type, part.Name
		if part.Name == nil {
			filter[i].MatchType = kmsg.QuotasMatchTypeDefault
		}
	}
	described, err := cl.kadm.DescribeClientQuotas(ctx, strict, filter)
	all := []Quota{}
	for _, d := range described {
		for _, v := range d.Values {
			all = append(all, quotaOf(d.Entity, v.Key, v.Value))
		}
	}
	sorts.SortFunc(all, func(a, b Quota) int {
		return slices.Compare([]string{a.IP, a.User, a.ClientID, a.Key}, []string{b.IP, b.User, b.ClientID, b.Key})
	})
	return all, err
}

// QuotaLimit is a client quota setting, such as producer_byte_rate, with its value. QuotaKeys lists the valid keys.
type QuotaLimit struct {
	Key   string
	Value float64
}

// ParseQuotaLimits parses KEY=VALUE pairs. Values must be positive. A byte rate may have a unit, as in 10MiB or
// 10MiB/s.
func ParseQuotaLimits(args []string) ([]QuotaLimit, error) {
	var limits []QuotaLimit
	for _, arg := range args {
		key, text, _ := strings.Cut(arg, "=")
		if err := checkQuotaKey(key); err != nil {
			return nil, err
		}
		value, err := strconv.ParseFloat(text, 64)
		if strings.HasSuffix(key, "byte_rate") {
			var size human.Size
			err = size.Set(strings.TrimSuffix(text, "/s"))
			value = float64(size)
		}
		if err != nil || !(value > 0) {
			return nil, invalidf("%s: want a number above 0; byte rates may have a unit, such as 10MiB", arg)
		}
		limits = append(limits, QuotaLimit{Key: key, Value: value})
	}
	return limits, nil
}

// SetQuotasRequest sets quotas of one entity.
type SetQuotasRequest struct {
	Entity QuotaEntity
	Limits []QuotaLimit
	// DryRun makes the cluster validate the request without applying it.
	DryRun bool
}

// SetQuotas sets all quotas of the request, or none, and waits until a broker reports them.
func (cl *Client) SetQuotas(ctx context.Context, req SetQuotasRequest) (_ []Quota, err error) {
	defer convertError(&err)
	entity, err := req.Entity.requireComponents()
	if err != nil {
		return nil, err
	}
	var wanted []Quota
	for _, limit := range req.Limits {
		wanted = append(wanted, quotaOf(entity, limit.Key, limit.Value))
	}
	return cl.alterQuotas(ctx, entity, wanted, "set", req.DryRun)
}

// DeleteQuotasRequest selects quotas of one entity.
type DeleteQuotasRequest struct {
	Entity QuotaEntity
	// Keys lists the quotas to delete. If it is empty, all quotas of the entity are deleted.
	Keys []string
	// DryRun makes the cluster validate the request without applying it.
	DryRun bool
}

// DeleteQuotas deletes the selected quotas and returns them. It fails with ErrNotFound if there are none.
func (cl *Client) DeleteQuotas(ctx context.Context, req DeleteQuotasRequest) (_ []Quota, err error) {
	defer convertError(&err)
	entity, err := req.Entity.requireComponents()
	for _, key := range req.Keys {
		err = cmp.Or(err, checkQuotaKey(key))
	}
	if err != nil {
		return nil, err
	}
	existing, err := cl.describeQuotas(ctx, entity, true)
	if err != nil {
		return nil, err
	}
	existing = slices.DeleteFunc(existing, func(l Quota) bool { return excludes(req.Keys, l.Key) })
	if len(existing) == 0 {
		return nil, withHint(notFoundf("there is no such quota"), "'moldau quotas list' lists them")
	}
	return cl.alterQuotas(ctx, entity, existing, "deleted", req.DryRun)
}

func checkQuotaKey(key string) error {
	if slices.Contains(QuotaKeys, key) {
		return nil
	}
	return withHint(invalidf("there is no quota %q", key), "the quotas are %s", strings.Join(QuotaKeys, ", "))
}

// alterQuotas deletes the given client quotas if status is "deleted", and sets them otherwise. It waits until a broker
// reports the change.
func (cl *Client) alterQuotas(
	ctx context.Context, entity kadm.ClientQuotaEntity, changed []Quota, status string, dryRun bool,
) ([]Quota, error) {
	entry := kadm.AlterClientQuotaEntry{Entity: entity}
	remove := status == "deleted"
	alter := cl.kadm.AlterClientQuotas
	for _, l := range changed {
		entry.Ops = append(entry.Ops, kadm.AlterClientQuotaOp{Key: l.Key, Value: l.Value, Remove: remove})
	}
	if dryRun {
		alter, status = cl.kadm.ValidateAlterClientQuotas, "would be "+status
	}
	results, err := alter(ctx, []kadm.AlterClientQuotaEntry{entry})
	if err != nil {
		return nil, err
	}
	for _, r := range results {
		if r.Err != nil {
			return nil, client.ExplainError(r.Err, r.ErrMessage)
		}
	}
	for deadline := cl.opts.Now().Add(propagationTimeout); !dryRun && cl.opts.Now().Before(deadline); {
		now, err := cl.describeQuotas(ctx, entity, true)
		if err != nil ||
			!slices.ContainsFunc(changed, func(l Quota) bool { return slices.Contains(now, l) == remove }) ||
			pause.For(ctx, pollInterval) != nil {
			// Ignore errors while waiting for a broker to report the new quotas, because the controller has already
			// accepted them.
			break
		}
	}
	for i := range changed {
		changed[i].Status = status
	}
	return changed, nil
}
