package config

import (
	"maps"

	"moldau.dev/moldau/internal/base/sorts"
)

// ResolveBroker applies the dynamic configurations to the node's static configuration: first the cluster-wide defaults,
// then the per-broker values. It ignores read-only keys and invalid values. ValidateBroker prevents clients from
// setting those.
func ResolveBroker(static *Static, dynDefault, dynBroker map[string]string) *Broker {
	if len(dynDefault) == 0 && len(dynBroker) == 0 {
		return static.Broker
	}
	v, raw := static.values.clone(), maps.Clone(static.explicit)
	overlay(v, raw, applicableEntries(dynDefault, false))
	overlay(v, raw, applicableEntries(dynBroker, true))
	clampIntervals(v, raw)
	b, errs := newBrokerWithoutListeners(v, raw)
	if len(errs) > 0 {
		// The dynamic settings conflict with each other. Fall back to the static configuration.
		return static.Broker
	}
	b.resolveListeners(static)
	b.fillAdvertised(static.hostname)
	b.SSL.trackFiles(static.providedFiles)
	return b
}

// applicableEntries filters a dynamic broker configuration. It drops invalid values, read-only keys, and keys that are
// not allowed at the given scope (per broker or cluster-wide).
func applicableEntries(dynamic map[string]string, perBroker bool) map[string]string {
	out := make(map[string]string, len(dynamic))
	for name, raw := range dynamic {
		base, listener := cutListenerPrefix(name)
		k, known := dynamicKey(base)
		if known {
			if _, err := k.Parse(raw); err != nil {
				continue
			}
		} else if isReadOnly(name) || isStartupOnly(name) {
			continue
		}
		if !listener && storeKeys[name] || !perBroker && isPerBrokerOnly(name) {
			continue
		}
		out[name] = raw
	}
	return out
}

// overlay applies the dynamic settings in the map "set" to the parsed values v and the unparsed values raw. It first
// resets the synonyms of each key. A dynamic value therefore wins even over a synonym that normally takes precedence.
func overlay(v values, raw, set map[string]string) {
	for name, text := range set {
		for _, synonym := range brokerSynonyms(name, false) {
			delete(raw, synonym)
			if k, ok := brokerDef.Lookup(synonym); ok {
				v[synonym] = k.Default
			}
		}
		raw[name] = text
		if k, ok := dynamicKey(name); ok {
			// Parse cannot fail, because applicableEntries has already removed invalid values.
			v[name], _ = k.Parse(text)
		}
	}
}

// clampIntervals clamps group.<type>.assignment.interval.ms to its configured minimum and maximum, for consumer, share
// and streams groups.
func clampIntervals(v values, raw map[string]string) {
	for _, group := range []string{"consumer", "share", "streams"} {
		name := "group." + group + ".assignment.interval.ms"
		n := v.int(name)
		clamped := max(min(n, v.int("group."+group+".max.assignment.interval.ms")),
			v.int("group."+group+".min.assignment.interval.ms"))
		if _, set := raw[name]; set && clamped != n {
			v[name] = int32(clamped)
			raw[name] = format(v[name])
		}
	}
}

// IgnoredDynamic returns the sorted keys of a dynamic configuration that ResolveBroker ignores because they are invalid
// or read-only. perBroker is false for the cluster-wide defaults. Callers should log these keys. They can be present
// only if another software version has stored them.
func IgnoredDynamic(dynamic map[string]string, perBroker bool) []string {
	used := applicableEntries(dynamic, perBroker)
	var ignored []string
	for _, name := range sorts.SortedKeys(dynamic) {
		if _, ok := used[name]; !ok {
			ignored = append(ignored, name)
		}
	}
	return ignored
}
