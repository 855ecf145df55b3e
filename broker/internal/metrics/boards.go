package metrics

import "strings"

// alias is another name of a metric: the one that boards know which were made for another
// exporter than the one whose rule Name follows.
type alias struct {
	name   string
	labels []string
}

// aliases returns the other names of a metric: that of Confluent's boards for meters, that of
// Strimzi's for metrics with an attribute and for percentages, and those of the exporters
// for groups that people run beside Kafka.
func (m *metric) aliases() []alias {
	all := exporterNames[m.Name()]
	switch name := m.Name(); {
	case m.isOwn():
	case m.isMeter():
		all = append(all, alias{strings.TrimSuffix(name, "_total") + "persec", m.Labels()})
	case strings.HasSuffix(name, "avgidlepercent"):
		all = append(all, alias{strings.TrimSuffix(name, "percent") + "_percent", nil}, alias{name + "_oneminuterate", nil})
	case strings.Contains(m.mbean, "#"):
		kind, attribute := "", strings.ReplaceAll(m.mbean[strings.IndexByte(m.mbean, '#')+1:], "-", "_")
		domain, keys, _ := m.parts()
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

// exporterNames are the names that follow no rule, by ours: those of kafka_exporter, and that
// of Confluent's boards for the state of a controller.
var exporterNames = map[string][]alias{
	"kafka_server_raft_metrics_current_state":     {{"kafka_server_raft_metrics_current_state_info", []string{"state"}}},
	"moldau_group_offset":                         {{"kafka_consumergroup_current_offset", []string{"consumergroup", "topic", "partition"}}},
	"moldau_group_lag":                            {{"kafka_consumergroup_lag", []string{"consumergroup", "topic", "partition"}}},
	"moldau_group_members":                        {{"kafka_consumergroup_members", []string{"consumergroup"}}},
	"kafka_cluster_partition_replicascount":       {{"kafka_topic_partition_replicas", []string{"topic", "partition"}}},
	"kafka_cluster_partition_insyncreplicascount": {{"kafka_topic_partition_in_sync_replica", []string{"topic", "partition"}}},
	"kafka_cluster_partition_underreplicated":     {{"kafka_topic_partition_under_replicated_partition", []string{"topic", "partition"}}},
}
