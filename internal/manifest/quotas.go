package manifest

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
)

func (p *parser) quota(e entry) Quota {
	q := Quota{at: e.at}
	valid := p.mapping(e, fields{
		"user":     p.text(&q.User),
		"clientId": p.text(&q.ClientID),
		"ip":       p.text(&q.IP),
		"limits":   func(e entry) { q.Limits = p.settings(e, checkLimit) },
	})
	q.User = strings.TrimPrefix(q.User, "User:")
	switch {
	case !valid:
	case q.entity() == admin.QuotaEntity{}:
		p.addf(e.at, "a quota needs a user, a clientId or an ip")
		p.hint("the name %s stands for every user, client ID or address without its own quota", admin.DefaultEntity)
	case len(q.Limits) == 0:
		p.addf(e.at, "the quota has no limits")
	default:
		p.declare(describeQuota(q.entity()), e.at)
	}
	return q
}

// checkLimit returns the value of a quota as a plain number.
func checkLimit(key, value string) (string, error) {
	if !slices.Contains(admin.QuotaKeys, key) {
		return "", withSuggestion(fmt.Errorf("unknown quota %s", key), key, admin.QuotaKeys)
	}
	if number, err := strconv.ParseFloat(value, 64); err == nil && number > 0 {
		return formatNumber(number), nil
	}
	limits, err := admin.ParseQuotaLimits([]string{key + "=" + value})
	if err != nil {
		return "", err
	}
	return formatNumber(limits[0].Value), nil
}

func (q Quota) entity() admin.QuotaEntity {
	return admin.QuotaEntity{User: q.User, ClientID: q.ClientID, IP: q.IP}
}

func describeQuota(e admin.QuotaEntity) string {
	var parts []string
	for _, part := range [][2]string{{"user", e.User}, {"client ID", e.ClientID}, {"IP", e.IP}} {
		if part[1] != "" {
			parts = append(parts, part[0]+" "+part[1])
		}
	}
	return "quota of " + strings.Join(parts, " with ")
}

func (c *Cluster) readQuotas(ctx context.Context, s *state) error {
	quotas, err := c.Admin.ListQuotas(ctx, admin.QuotaEntity{})
	if err != nil {
		return fmt.Errorf("list the quotas: %w", err)
	}
	s.quotas = map[admin.QuotaEntity]map[string]string{}
	for _, q := range quotas {
		entity := admin.QuotaEntity{User: q.User, ClientID: q.ClientID, IP: q.IP}
		if s.quotas[entity] == nil {
			s.quotas[entity] = map[string]string{}
		}
		s.quotas[entity][q.Key] = formatNumber(q.Value)
	}
	return nil
}

// quotaEntities returns the entities that have quotas, in a fixed order.
func (s *state) quotaEntities() []admin.QuotaEntity {
	return sorts.SortedKeysFunc(s.quotas, func(a, b admin.QuotaEntity) int {
		return slices.Compare([]string{a.IP, a.User, a.ClientID}, []string{b.IP, b.User, b.ClientID})
	})
}

func (d *differ) quotas() {
	declared := map[admin.QuotaEntity]bool{}
	for _, q := range d.want.Quotas {
		declared[q.entity()] = true
		change := Change{Action: Update, at: q.at, phase: quotaPhase}
		if d.have.quotas[q.entity()] == nil {
			change.Action = Create
		}
		d.quota(change, q.entity(), q.Limits)
	}
	for _, entity := range d.have.quotaEntities() {
		if !declared[entity] {
			d.quota(Change{Action: Delete, phase: deletePhase}, entity, nil)
		}
	}
}

// quota completes and plans a change of an entity's limits, unless there is nothing to change.
func (d *differ) quota(change Change, entity admin.QuotaEntity, want Settings) {
	change.Kind = Quotas
	change.Resource = describeQuota(entity)
	change.Details = d.settings(Quotas, want, d.have.quotas[entity])
	set, unset := setQuotas{Entity: entity}, deleteQuotas{Entity: entity}
	for _, detail := range change.Details {
		if detail.New == nil {
			unset.Keys = append(unset.Keys, detail.Field)
			continue
		}
		value, _ := strconv.ParseFloat(*detail.New, 64) // checkLimit has formatted the number.
		set.Limits = append(set.Limits, admin.QuotaLimit{Key: detail.Field, Value: value})
	}
	var steps sequence
	if len(set.Limits) > 0 {
		steps = append(steps, set)
	}
	if len(unset.Keys) > 0 {
		steps = append(steps, unset)
	}
	if len(steps) > 0 {
		change.op = steps
		d.plan(change)
	}
}

type setQuotas admin.SetQuotasRequest

func (s setQuotas) validate(ctx context.Context, c *Cluster) error {
	s.DryRun = true
	return s.execute(ctx, c)
}

func (s setQuotas) execute(ctx context.Context, c *Cluster) error {
	if _, err := c.Admin.SetQuotas(ctx, admin.SetQuotasRequest(s)); err != nil {
		return fmt.Errorf("set the %s: %w", describeQuota(s.Entity), err)
	}
	return nil
}

type deleteQuotas admin.DeleteQuotasRequest

func (d deleteQuotas) validate(ctx context.Context, c *Cluster) error {
	d.DryRun = true
	return d.execute(ctx, c)
}

func (d deleteQuotas) execute(ctx context.Context, c *Cluster) error {
	if _, err := c.Admin.DeleteQuotas(ctx, admin.DeleteQuotasRequest(d)); err != nil {
		return fmt.Errorf("delete the %s: %w", describeQuota(d.Entity), err)
	}
	return nil
}

func (e *exporter) quotas() {
	e.manifest.Quotas = List[Quota]{}
	for _, entity := range e.have.quotaEntities() {
		e.manifest.Quotas = append(e.manifest.Quotas, Quota{
			User: entity.User, ClientID: entity.ClientID, IP: entity.IP,
			Limits: e.settings(describeQuota(entity), settingsState{values: e.have.quotas[entity]}),
		})
	}
}
