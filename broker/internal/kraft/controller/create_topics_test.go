package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestNewTopicReportsStaticSynonymAsSource(t *testing.T) {
	static, _, err := config.Load(config.Sources{Overrides: []string{"log.roll.hours=2"}})
	must.OK(t, err)
	sources := map[string]kmsg.ConfigSource{}
	for _, c := range New(Options{Config: static}).effectiveTopicConfigs("events", nil) {
		sources[c.Name] = kmsg.ConfigSource(c.Source)
	}
	set, unset := sources["segment.ms"], sources["retention.ms"]
	if set != kmsg.ConfigSourceStaticBrokerConfig || unset != kmsg.ConfigSourceDefaultConfig {
		t.Errorf("got %v for segment.ms and %v for retention.ms", set, unset)
	}
}
