package metadata

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// These are the types of a QuotaEntity.
const (
	QuotaUser     = "user"
	QuotaClientID = "client-id"
	QuotaIP       = "ip"
)

// ClientQuota holds the quotas of one entity in an Image. It never changes.
type ClientQuota struct {
	// Entity identifies the clients that the quotas apply to. Its parts are sorted by type.
	Entity []QuotaEntity
	// Values maps each quota's config key to its limit.
	Values map[string]float64
}

// quotaKey returns a string that uniquely identifies a quota entity.
func quotaKey(entity []QuotaEntity) string {
	var b strings.Builder
	for _, e := range sortedEntity(entity) {
		b.WriteString(e.Type)
		if e.Name == nil {
			b.WriteString("<default>")
		} else {
			b.WriteString(strconv.Quote(*e.Name))
		}
	}
	return b.String()
}

func sortedEntity(entity []QuotaEntity) []QuotaEntity {
	return sorts.SortedFunc(slices.Values(entity), func(a, b QuotaEntity) int { return cmp.Compare(a.Type, b.Type) })
}

// scramKey orders SCRAM credentials by mechanism, then user.
type scramKey struct {
	mechanism int8
	name      string
}

func (k scramKey) compare(other scramKey) int {
	return cmp.Or(cmp.Compare(k.mechanism, other.mechanism), cmp.Compare(k.name, other.name))
}
