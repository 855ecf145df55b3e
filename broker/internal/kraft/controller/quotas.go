package controller

import (
	"math"
	"net/netip" //nolint:depguard // Only to parse addresses.
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// quotaKind describes the numeric type and the maximum value of a client quota.
type quotaKind struct {
	// name is the quota's numeric type as Kafka's error messages write it, including "a" or "an". maxValue is the
	// largest valid value. If name is empty, any positive value is valid, including fractions.
	name     string
	maxValue float64
}

var (
	quotaDouble = quotaKind{}
	quotaLong   = quotaKind{"a LONG", math.MaxInt64}
	quotaInt    = quotaKind{"an INT", math.MaxInt32}

	// clientQuotaKeys lists the quotas of users and client IDs, and ipQuotaKeys the quotas of IP addresses.
	clientQuotaKeys = map[string]quotaKind{
		"producer_byte_rate":       quotaLong,
		"consumer_byte_rate":       quotaLong,
		"request_percentage":       quotaDouble,
		"controller_mutation_rate": quotaDouble,
	}
	ipQuotaKeys = map[string]quotaKind{"connection_creation_rate": quotaInt}
)

// AlterClientQuotas sets and removes quotas (KIP-546). Each entity has its own
// error in the response.
func (c *Core) AlterClientQuotas(_ time.Time, req *kmsg.AlterClientQuotasRequest) Result {
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	resp.Version = req.Version
	var records []metadata.Record
	count := map[string]int{}
	for _, entry := range req.Entries {
		count[describeEntity(lastOfEachType(entry.Entity))]++
	}
	for _, entry := range req.Entries {
		entry.Entity = lastOfEachType(entry.Entity)
		altered, err := c.alterClientQuota(&entry)
		switch name := describeEntity(entry.Entity); {
		case count[name] == 0:
			continue // The entity is listed more than once, and the response already has an entry for it.
		case count[name] > 1:
			// Differs from Kafka: no quota is stored for an entity that AlterClientQuotas lists more than once. Kafka
			// returns the same error, but still applies the first entry.
			count[name] = 0
			altered = nil
			err = kafka.Errorf(kerr.InvalidRequest, "Ignoring duplicate entity %s", name)
		}
		records = append(records, altered...)
		re := kmsg.NewAlterClientQuotasResponseEntry()
		re.ErrorCode = protocol.Code(err)
		re.ErrorMessage = protocol.Message(err)
		for _, e := range entry.Entity {
			part := kmsg.NewAlterClientQuotasResponseEntryEntity()
			part.Type = e.Type
			part.Name = e.Name
			re.Entity = append(re.Entity, part)
		}
		resp.Entries = append(resp.Entries, re)
	}
	result := Result{Records: records, Response: resp, Atomic: true}.checkRecordLimit()
	if req.ValidateOnly {
		result.Records = nil
	}
	return result
}

// WithMutationQuota runs an operation under the controller mutation quota (KIP-599). Before the operation creates or
// deletes the partitions of a topic, it calls admit with their number, and skips the topic if admit returns false.
func (c *Core) WithMutationQuota(admit func(partitions int) bool, op func() Result) Result {
	c.admit = admit
	defer func() { c.admit = nil }()
	return op()
}

// checkMutationQuota charges partitions to the caller's quota, so it must be the last check of a change. Internal
// topics are shared by all clients and are exempt.
func (c *Core) checkMutationQuota(topic string, partitions int) error {
	if c.admit == nil || kafka.IsCoordinatorTopic(topic) || c.admit(partitions) {
		return nil
	}
	return kerr.ThrottlingQuotaExceeded
}

// lastOfEachType removes duplicate entity types (user, client-id or ip) from a quota entity. The last one wins, because
// Kafka parses the entity into a map keyed by type.
func lastOfEachType(
	parts []kmsg.AlterClientQuotasRequestEntryEntity,
) (entity []kmsg.AlterClientQuotasRequestEntryEntity) {
	places := map[string]int{}
	for _, part := range parts {
		if i, again := places[part.Type]; again {
			entity[i] = part
		} else {
			places[part.Type] = len(entity)
			entity = append(entity, part)
		}
	}
	return entity
}

func describeEntity(entity []kmsg.AlterClientQuotasRequestEntryEntity) string {
	parts := make([]string, len(entity))
	for i, e := range entity {
		name := "null"
		if e.Name != nil {
			name = *e.Name
		}
		parts[i] = e.Type + "=" + name
	}
	sorts.Sort(parts)
	return "ClientQuotaEntity(entries={" + strings.Join(parts, ", ") + "})"
}

func (c *Core) alterClientQuota(entry *kmsg.AlterClientQuotasRequestEntry) ([]metadata.Record, error) {
	entity, err := quotaEntity(entry.Entity)
	if err != nil {
		return nil, err
	}
	keys, err := quotaKeys(entity)
	if err != nil {
		return nil, err
	}
	current := map[string]float64{}
	if quota := c.image.ClientQuota(entity); quota != nil {
		current = quota.Values
	}
	seen := map[string]bool{}
	var records []metadata.Record
	for _, op := range entry.Ops {
		if seen[op.Key] {
			return nil, kafka.Errorf(kerr.InvalidRequest, "Ignoring duplicate entity %s", describeEntity(entry.Entity))
		}
		seen[op.Key] = true
		value, ok := current[op.Key]
		if op.Remove {
			if ok {
				records = append(records, &metadata.ClientQuotaRecord{Entity: entity, Name: op.Key, Remove: true})
			}
			continue
		}
		if err := checkQuota(keys, op.Key, op.Value); err != nil {
			return nil, err
		}
		if !ok || value != op.Value {
			records = append(records, &metadata.ClientQuotaRecord{Entity: entity, Name: op.Key, Value: op.Value})
		}
	}
	return records, nil
}

func quotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) ([]metadata.QuotaEntity, error) {
	if len(parts) == 0 {
		return nil, kafka.Errorf(kerr.InvalidRequest, "Invalid empty client quota entity")
	}
	entity := make([]metadata.QuotaEntity, len(parts))
	for i, part := range parts {
		switch {
		case part.Type != metadata.QuotaUser && part.Type != metadata.QuotaClientID && part.Type != metadata.QuotaIP:
			return nil, kafka.Errorf(kerr.InvalidRequest, "Unhandled client quota entity type: %s", part.Type)
		case part.Name != nil && *part.Name == "":
			return nil, kafka.Errorf(kerr.InvalidRequest, "Empty %s not supported", part.Type)
		}
		entity[i] = metadata.QuotaEntity{Type: part.Type, Name: part.Name}
	}
	return entity, nil
}

// quotaKeys returns the quotas that are valid for the entity.
func quotaKeys(entity []metadata.QuotaEntity) (map[string]quotaKind, error) {
	at := slices.IndexFunc(entity, func(e metadata.QuotaEntity) bool { return e.Type == metadata.QuotaIP })
	switch {
	case at < 0:
		return clientQuotaKeys, nil
	case len(entity) > 1:
		return nil, kafka.Errorf(kerr.InvalidRequest,
			//nolint:misspell // Kafka's message.
			"Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId")
	}
	if ip := entity[at].Name; ip != nil {
		// Differs from Kafka: an IP quota entity must be an IP address. Kafka also accepts a host name and resolves it.
		if _, err := netip.ParseAddr(*ip); err != nil {
			return nil, kafka.Errorf(kerr.InvalidRequest, "%s is not a valid IP or resolvable host.", *ip)
		}
	}
	return ipQuotaKeys, nil
}

func checkQuota(keys map[string]quotaKind, key string, value float64) error {
	kind, ok := keys[key]
	switch {
	case !ok:
		return kafka.Errorf(kerr.InvalidRequest, "Invalid configuration key %s", key)
	case !(value > 0):
		return kafka.Errorf(kerr.InvalidRequest, "Quota %s must be greater than 0", key)
	case kind.name == "":
		return nil
	case value > kind.maxValue:
		return kafka.Errorf(kerr.InvalidRequest, "Proposed value for %s is too large for %s.", key, kind.name)
	case math.Mod(value, 1) > 1e-6:
		return kafka.Errorf(kerr.InvalidRequest, "%s cannot be a fractional value.", key)
	}
	return nil
}
