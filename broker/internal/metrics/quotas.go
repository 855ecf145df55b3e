package metrics

import (
	"cmp"

	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/internal/base/sorts"
)

// maxQuotaClients limits the clients that are exported for each quota kind, because clients choose their own IDs.
const maxQuotaClients = 200

// writeQuotas writes the quota usage of the clients that are closest to their quotas.
func writeQuotas(e *exposition, m *quota.Manager) {
	var waited [quota.Connection + 1]float64
	for kind, ids := range [len(waited)][]id{
		quota.Produce: {produceByteRate, produceThrottleTime}, quota.Fetch: {fetchByteRate, fetchThrottleTime},
		quota.Request: {requestTimeShare, requestThrottleTime}, quota.Mutation: {mutationTokens, mutationThrottleTime},
	} {
		all, sum := m.Usage(quota.Kind(kind))
		waited[kind] = seconds(sum)
		if ids == nil {
			continue
		}
		sorts.SortFunc(all, func(a, b quota.Usage) int { return cmp.Compare(b.Share, a.Share) })
		all = all[:min(len(all), maxQuotaClients)]
		e.begin(ids[0])
		for _, u := range all {
			e.sample(u.Used, u.User, u.ClientID)
		}
		e.begin(ids[1])
		for _, u := range all {
			e.sample(float64(u.ThrottleTime.Milliseconds()), u.User, u.ClientID)
		}
	}
	e.writeSingle(exemptRequestTime, m.ExemptPercentage())
	e.begin(throttled)
	for kind, sum := range waited {
		e.sample(sum, quota.Kind(kind).String())
	}
}
