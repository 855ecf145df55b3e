package doctor_test

import (
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/delaytag"
)

func delayScenarios() []scenario {
	with := func(d admin.DelayTopic) func(*Facts) {
		return func(f *Facts) { f.Delays.Value = []admin.DelayTopic{d} }
	}
	jumped := []delaytag.PartitionStatus{{ClockOffsetMs: -3_600_000}}
	return []scenario{
		{"a busy delay topic", with(admin.DelayTopic{Waiting: 9, OverdueMs: 900}), "", ""},
		{"late deliveries", with(admin.DelayTopic{OverdueMs: 120_000}), "delays critical", "late by 2m"},
		{"a missing target", with(admin.DelayTopic{Problems: []string{"no target"}}), "delays critical", "no target"},
		{"a clock jump", with(admin.DelayTopic{Partitions: jumped}), "delays warning", "by 1h"},
		{"an ordinary topic", func(f *Facts) {
			f.Topics = append(f.Topics, f.Topics[0])
			f.Topics[len(f.Topics)-1].Name = "jobs.delayed"
		}, "delays info", "jobs.delayed"},
		{"a delay topic without backups", func(f *Facts) {
			delayed := f.Topics[0]
			delayed.Name, delayed.Settings = "later", new(*delayed.Settings)
			f.Topics[0].Settings.Tiered = true
			f.Topics = append(f.Topics, delayed)
			with(admin.DelayTopic{Topic: "later", Target: f.Topics[0].Name})(f)
		}, "delays warning", "later"},
	}
}
