package config

import (
	"strings"
	"testing"
)

func TestUnsupportedFeaturesListOnlyDefinedConfigKeys(t *testing.T) {
	defs := map[*Def]func(*unsupportedFeature) []string{
		brokerDef: func(l *unsupportedFeature) []string { return l.broker },
		groupDef:  func(l *unsupportedFeature) []string { return l.group },
	}
	for def, names := range defs {
		for i := range unsupportedFeatures {
			for _, name := range names(&unsupportedFeatures[i]) {
				prefix, all := strings.CutSuffix(name, "*")
				found := 0
				for _, k := range def.keys {
					if k.unsupported == &unsupportedFeatures[i] &&
						(k.Name == name || all && strings.HasPrefix(k.Name, prefix)) {
						found++
					}
				}
				if found == 0 {
					t.Errorf("%s: there is no such key", name)
				}
			}
		}
	}
}

func TestIneffectiveListsUnsupportedSettings(t *testing.T) {
	for _, c := range []struct {
		set  map[string]string
		want string
	}{
		{map[string]string{"log.cleanup.policy": "delete", "log.retention.ms": "1", "nonsense": "1"}, ""},
		{map[string]string{"num.io.threads": "8"}, ""},
		{
			map[string]string{"num.network.threads": "5", "num.io.threads": "5"},
			"num.io.threads, num.network.threads (Moldau does not use",
		},
		{
			map[string]string{"log.local.retention.ms": "5", "num.io.threads": "5"},
			"num.io.threads (Moldau does not use these thread pools, queues and buffers)",
		},
	} {
		if got := brokerDef.Ineffective(c.set); !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%v: %q, want %q", c.set, got, c.want)
		}
	}
}

func TestIneffectiveNoteIsExtractedFromKeyDocumentation(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{
			"num.io.threads", "5",
			"num.io.threads=5 has no effect here: Moldau does not use these thread pools, queues and buffers",
		},
		{"num.io.threads", "8", ""},
		{"log.cleanup.policy", "delete", ""},
	} {
		k, _ := brokerDef.Lookup(c.name)
		value, err := k.Parse(c.value)
		if err != nil {
			t.Fatal(err)
		}
		got, ineffective := IneffectiveNote(c.name, c.value, k.doc(value))
		if ineffective != (c.want != "") || ineffective && !strings.HasPrefix(got, c.want) {
			t.Errorf("%s=%s: %q %t, want %q", c.name, c.value, got, ineffective, c.want)
		}
	}
}

func TestUnsupportedKeysAreRejectedInDynamicConfigsAndListenerOverrides(t *testing.T) {
	static, _, _ := Load(Sources{})
	for _, def := range []*Def{brokerDef, topicDef, groupDef, clientMetricsDef} {
		for _, k := range def.keys {
			if k.unsupported == nil || k.unsupported.hint == "" {
				continue
			}
			for _, name := range []string{k.Name, "listener.name.plaintext." + k.Name} {
				if _, _, err := Load(Sources{Overrides: []string{name + "=true"}}); err == nil {
					t.Errorf("Load accepted %s", name)
				}
				if ValidateBroker(static, nil, nil, true, map[string]string{name: "true"}) == nil {
					t.Errorf("ValidateBroker accepted %s", name)
				}
			}
		}
	}
}
