package config

import (
	"maps"
	"slices"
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
	b, errs := newBroker(v, raw)
	if len(errs) > 0 {
		// The values are valid individually but conflict, for example a listener without a security protocol. Fall back
		// to the static configuration.
		return static.Broker
	}
	b.fillAdvertised(static.hostname)
	return b
}

// applicableEntries returns the entries of a dynamic configuration that ResolveBroker may apply.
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

// overlay copies the entries of set into v and raw. Setting a key unsets its synonyms, so that the dynamic value takes
// precedence regardless of its unit.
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
			v[name], _ = k.Parse(text) // applicableEntries has already validated the value.
		}
	}
}

// clampIntervals keeps the dynamic assignment intervals within their bounds.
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

// IgnoredDynamic returns the sorted keys of a dynamic configuration that ResolveBroker ignores. perBroker selects a
// per-broker configuration instead of the cluster-wide defaults. Callers should log these keys, because a different
// software version must have accepted them.
func IgnoredDynamic(dynamic map[string]string, perBroker bool) []string {
	used := applicableEntries(dynamic, perBroker)
	var ignored []string
	for _, name := range slices.Sorted(maps.Keys(dynamic)) {
		if _, ok := used[name]; !ok {
			ignored = append(ignored, name)
		}
	}
	return ignored
}
