package metrics

import (
	"slices"
	"strings"
)

// kind is a Prometheus metric type.
type kind string

const (
	counter   kind = "counter"
	gauge     kind = "gauge"
	histogram kind = "histogram"
)

// metric describes one exported metric.
type metric struct {
	// mbean is the name of the corresponding MBean in Kafka. A "*" in it stands for a value that becomes a Prometheus
	// label. If the MBean has several attributes, the name ends with "#" and the attribute. For a metric without an
	// MBean, mbean is the Prometheus name.
	mbean string
	// labelNames holds the label names of a metric that has no MBean.
	labelNames []string
	kind       kind
	help       string
}

// hasNoMBean reports whether Kafka has no MBean for the metric.
func (m *metric) hasNoMBean() bool { return !strings.Contains(m.mbean, ":") }

// Name returns the Prometheus name of the metric. It joins the MBean's domain, type, name and attribute with
// underscores, in lower case, and replaces dots and dashes with underscores. A meter is exported as a counter, so its
// PerSec suffix becomes _total. A metric without an MBean has an explicit name.
func (m *metric) Name() string {
	if m.hasNoMBean() {
		return m.mbean
	}
	domain, keys, attribute := m.splitMBean()
	parts := []string{domain}
	for _, kv := range keys {
		if kv[0] == "type" || kv[0] == "name" {
			parts = append(parts, strings.TrimSuffix(kv[1], "PerSec"))
		}
	}
	if attribute != "" {
		parts = append(parts, attribute)
	}
	if m.isMeter() {
		parts = append(parts, "total")
	}
	return strings.NewReplacer(".", "_", "-", "_").Replace(strings.ToLower(strings.Join(parts, "_")))
}

func (m *metric) isMeter() bool {
	_, keys, _ := m.splitMBean()
	return slices.ContainsFunc(keys, func(kv [2]string) bool {
		if kv[0] != "name" {
			return false
		}
		isRateCounter := m.kind == counter && strings.HasSuffix(kv[1], "Rate")
		return strings.HasSuffix(kv[1], "PerSec") || isRateCounter
	})
}

// Labels returns the metric's label names, which are the MBean's keys other than type and name, in lower case.
func (m *metric) Labels() []string {
	if m.hasNoMBean() {
		return m.labelNames
	}
	var labels []string
	_, keys, _ := m.splitMBean()
	for _, kv := range keys {
		if kv[0] != "type" && kv[0] != "name" {
			labels = append(labels, strings.ReplaceAll(strings.ToLower(kv[0]), "-", "_"))
		}
	}
	return labels
}

// splitMBean splits the MBean name into its domain, key-value pairs and attribute.
func (m *metric) splitMBean() (domain string, keys [][2]string, attribute string) {
	name, attribute, _ := strings.Cut(m.mbean, "#")
	domain, list, _ := strings.Cut(name, ":")
	for kv := range strings.SplitSeq(list, ",") {
		k, v, _ := strings.Cut(kv, "=")
		keys = append(keys, [2]string{k, v})
	}
	return domain, keys, attribute
}
