package config

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestKeyTablesAreConsistent(t *testing.T) {
	for name, d := range map[string]*Def{
		"broker":         brokerDef,
		"own":            moldauDef,
		"quota":          dynamicQuotaDef,
		"topic":          topicDef,
		"group":          groupDef,
		"client metrics": clientMetricsDef,
	} {
		if len(d.index) != len(d.keys) {
			t.Errorf("%s: a name appears twice", name)
		}
		for _, k := range d.Keys() {
			if k.Doc == "" || !strings.HasSuffix(k.Doc, ".") || len(k.Doc) > 250 {
				t.Errorf("%s: documentation %q", k.Name, k.Doc)
			}
			if k.Required {
				continue
			}
			if k.Validator != nil {
				if err := k.Validator.Check(k.Name, k.Default); err != nil {
					t.Errorf("%s: the default: %v", k.Name, err)
				}
			}
			if k.Default == nil {
				continue
			}
			if _, err := k.Parse(format(k.Default)); err != nil {
				t.Errorf("%s: the default's text: %v", k.Name, err)
			}
			for _, s := range k.Synonyms {
				if _, ok := staticKey(s); !ok {
					t.Errorf("%s: synonym %s is not a broker key", k.Name, s)
				}
			}
		}
	}
	// The expected numbers of broker, topic and group configuration keys are those of Apache Kafka 4.4.0.
	if n, m, g := len(brokerDef.keys), len(topicKeys), len(groupKeys); n != 379 || m != 38 || g != 27 {
		t.Errorf("%d broker, %d topic and %d group keys", n, m, g)
	}
	for name, want := range map[string]Dynamic{
		"log.retention.ms":      ClusterWide,
		"log.retention.hours":   ReadOnly,
		"listeners":             PerBroker,
		"ssl.keystore.location": PerBroker,
		"node.id":               ReadOnly,
	} {
		if k, _ := brokerDef.Lookup(name); k.Dynamic != want {
			t.Errorf("%s is %v, want %v", name, k.Dynamic, want)
		}
	}
}

func TestNearestSuggestsKeyForTypo(t *testing.T) {
	for name, want := range map[string]string{
		"log.retention.hour":               "log.retention.hours",
		"log.dir":                          "log.dir",
		"num.partition":                    "num.partitions",
		"advertised.listener":              "advertised.listeners",
		"process.role":                     "process.roles",
		"min.insync.replica":               "min.insync.replicas",
		"nmu.io.threads":                   "num.io.threads",
		"auto.create.topic.enable":         "auto.create.topics.enable",
		"a.b.c":                            "",
		"":                                 "",
		"something.that.no.key.comes.near": "",
	} {
		if got, ok := brokerDef.Nearest(name); got != want || ok != (want != "") {
			t.Errorf("%s: %q %v, want %q", name, got, ok, want)
		}
	}
}

func TestDoubleParsingMatchesJava(t *testing.T) {
	for text, ok := range map[string]bool{
		"1":     true,
		" .5 ":  true,
		"1e5":   true,
		"1d":    true,
		"0.5f":  true,
		"1e999": true,
		"NaN":   true,
		"":      false,
		"nan":   false,
		"0x1p3": false,
		"1_0":   false,
		"inf":   false,
	} {
		if _, err := parseType("x", text, Double); (err == nil) != ok {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestDurationConversionAndISOParsing(t *testing.T) {
	for ms, want := range map[int64]time.Duration{
		1:             time.Millisecond,
		-1:            -time.Millisecond,
		math.MaxInt64: Forever,
		math.MinInt64: -Forever,
		0:             0,
	} {
		if got := duration(ms, time.Millisecond); got != want {
			t.Errorf("%d ms: %v", ms, got)
		}
	}
	for text, want := range map[string]time.Duration{
		"PT1H":    time.Hour,
		"P1D":     24 * time.Hour,
		"PT-1M":   -time.Minute,
		"-PT1M":   -time.Minute,
		"pt0.5s":  500 * time.Millisecond,
		"PT-0.5S": -500 * time.Millisecond,
		"P1DT1S":  24*time.Hour + time.Second,
	} {
		if got, err := parseISODuration(text); got != want || err != nil {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "P", "PT", "P1DT", "1h", "PT1", "P1H", "PT1S1M", "P999999999999D"} {
		if got, err := parseISODuration(text); err == nil {
			t.Errorf("%q: %v", text, got)
		}
	}
}
