package config

import (
	"strings"
	"testing"
)

func TestLacks(t *testing.T) {
	defs := map[*Def]func(*lack) []string{
		brokerDef: func(l *lack) []string { return l.broker }, topicDef: func(l *lack) []string { return l.topic },
		groupDef: func(l *lack) []string { return l.group }, clientMetricsDef: func(l *lack) []string { return l.clientMetrics },
	}
	for def, names := range defs {
		for i := range lacks {
			for _, name := range names(&lacks[i]) {
				name, value, _ := strings.Cut(name, "=")
				prefix, all := strings.CutSuffix(name, "*")
				found := 0
				for _, k := range def.keys {
					if k.lack == &lacks[i] && k.idle == value && (k.Name == name || all && strings.HasPrefix(k.Name, prefix)) {
						found++
					}
					if k.lack != nil && k.lack.instead != "" && k.Dynamic != ReadOnly {
						t.Errorf("%s is refused at the start, and can be altered later", k.Name)
					}
				}
				if found == 0 {
					t.Errorf("%s: there is no such key", name)
				}
			}
		}
	}
}

func TestIneffective(t *testing.T) {
	for _, c := range []struct {
		set  map[string]string
		want string
	}{
		{map[string]string{"cleanup.policy": "delete", "retention.ms": "1", "nonsense": "1"}, ""},
		{map[string]string{"min.compaction.lag.ms": "0"}, ""},
		{map[string]string{"cleanup.policy": "delete,compact", "min.compaction.lag.ms": "5"}, "cleanup.policy=compact, min.compaction.lag.ms (nothing is compacted"},
		{map[string]string{"errors.deadletterqueue.group.enable": "true", "cleanup.policy": "compact"}, "cleanup.policy=compact (nothing is compacted yet, and topics keep every record that only compaction would remove); errors."},
	} {
		if got := topicDef.Ineffective(c.set); !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%v: %q, want %q", c.set, got, c.want)
		}
	}
}

func TestIdleSetting(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"cleanup.policy", "delete,compact", "cleanup.policy=compact has no effect here: nothing is compacted yet"},
		{"min.compaction.lag.ms", "5", "min.compaction.lag.ms=5 has no effect here: nothing is compacted yet"},
		{"cleanup.policy", "delete", ""},
	} {
		k, _ := topicDef.Lookup(c.name)
		value, err := k.Parse(c.value)
		if err != nil {
			t.Fatal(err)
		}
		if got, idle := IdleSetting(c.name, c.value, k.doc(value)); idle != (c.want != "") || idle && !strings.HasPrefix(got, c.want) {
			t.Errorf("%s=%s: %q %t, want %q", c.name, c.value, got, idle, c.want)
		}
	}
}
