package metrics

import "strings"

// alias is an additional name for a metric. Aliases support dashboards that were built for exporters with different
// naming rules.
type alias struct {
	name   string
	labels []string
}

// aliases returns the additional names under which a metric is exported, so that existing dashboards work. The aliases
// are:
//   - the names of meters in Confluent's dashboards;
//   - the names of MBean attributes and percentages in Strimzi's dashboards;
//   - the names that kafka_exporter uses.
func (m *metric) aliases() []alias {
	all := exporterNames[m.Name()]
	switch name := m.Name(); {
	case m.hasNoMBean():
	case m.isMeter():
		all = append(all, alias{strings.TrimSuffix(name, "_total") + "persec", m.Labels()})
	case strings.HasSuffix(name, "avgidlepercent"):
		all = append(all, alias{strings.TrimSuffix(name, "percent") + "_percent", nil},
			alias{name + "_oneminuterate", nil})
	case strings.Contains(m.mbean, "#"):
		kind := ""
		attribute := strings.ReplaceAll(m.mbean[strings.IndexByte(m.mbean, '#')+1:], "-", "_")
		domain, keys, _ := m.splitMBean()
		for _, kv := range keys {
			if kv[0] == "type" {
				kind = strings.ReplaceAll(kv[1], "-", "")
			}
		}
		if other := strings.ReplaceAll(domain, ".", "_") + "_" + kind + "_" + attribute; other != name {
			all = append(all, alias{other, m.Labels()})
		}
	}
	return all
}

// exporterNames maps metric names to aliases that follow no general rule. The aliases are the names that kafka_exporter
// uses, except for the alias of the quorum state metric, which Confluent's dashboards use.
var exporterNames = map[string][]alias{
	"kafka_server_raft_metrics_current_state": {{
		"kafka_server_raft_metrics_current_state_info", []string{"state"},
	}},
	"moldau_group_offset": {{
		"kafka_consumergroup_current_offset", []string{"consumergroup", "topic", "partition"},
	}},
	"moldau_group_lag": {{
		"kafka_consumergroup_lag", []string{"consumergroup", "topic", "partition"},
	}},
	"moldau_group_members":                  {{"kafka_consumergroup_members", []string{"consumergroup"}}},
	"kafka_cluster_partition_replicascount": {{"kafka_topic_partition_replicas", []string{"topic", "partition"}}},
	"kafka_cluster_partition_insyncreplicascount": {{
		"kafka_topic_partition_in_sync_replica", []string{"topic", "partition"},
	}},
	"kafka_cluster_partition_underreplicated": {{
		"kafka_topic_partition_under_replicated_partition", []string{"topic", "partition"},
	}},
}
