package doctor_test

import (
	"time"

	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func mirrorScenarios() []scenario {
	// with adds a healthy mirror and then changes it.
	with := func(change func(*mirrortag.Mirror)) func(*Facts) {
		return func(f *Facts) {
			f.Mirrors.Value = []mirrortag.Mirror{{
				Spec:   mirrortag.Spec{Name: "east"},
				Sync:   mirrortag.SyncStatus{SyncedAtMs: f.Now.UnixMilli()},
				Topics: []mirrortag.Topic{{Name: "orders", State: mirrortag.Mirroring}},
			}}
			change(&f.Mirrors.Value[0])
		}
	}
	const warning = "mirrors warning"
	return []scenario{
		{"a healthy mirror", with(func(*mirrortag.Mirror) {}), "", ""},
		{"a mirror after a failover", with(func(m *mirrortag.Mirror) {
			m.IsStopped, m.Sync.SyncedAtMs, m.Topics[0].State = true, 0, mirrortag.Stopped
		}), "", ""},
		{"a connector of a standby", withConnectors(`{"a": {"explain": {"name": "a"}, "status": {"connector":
			{"state": "STOPPED", "trace": "a mirror copies it from another cluster, so it is read-only"}}}}`), "", ""},
		{"offsets of unknown age", with(func(m *mirrortag.Mirror) { m.Sync.SyncedAtMs = 0 }), warning, "is unknown"},
		{"a halted partition", with(func(m *mirrortag.Mirror) {
			m.Topics[0].Lag = mirrortag.UnknownLag
			m.Topics[0].Partitions = []mirrortag.Partition{{Halt: mirrortag.Diverged}}
		}), "mirrors critical", "orders-0: diverged"},
		{"a silent source", with(func(m *mirrortag.Mirror) {
			m.Topics[0].Lag = mirrortag.UnknownLag
		}), warning, "lag is unknown"},
		{"a lagging mirror", with(func(m *mirrortag.Mirror) {
			m.Topics[0].Lag.Ms = time.Hour.Milliseconds()
		}), warning, "lags by 1h"},
		{"an abandoned failback", with(func(m *mirrortag.Mirror) {
			m.Topics[0].State = mirrortag.Frozen
		}), warning, "orders: frozen"},
		{"missed records", with(func(m *mirrortag.Mirror) { m.Topics[0].Skipped = 7 }), warning, "7 offsets"},
		{"records that were missed long ago", with(func(m *mirrortag.Mirror) {
			m.Topics[0].Skipped, m.Topics[0].SkippedAtMs = 7, m.Sync.SyncedAtMs-25*time.Hour.Milliseconds()
		}), "", ""},
		{"old mirrored offsets", with(func(m *mirrortag.Mirror) {
			m.Sync.SyncedAtMs -= time.Hour.Milliseconds()
		}), warning, "1h ago"},
	}
}
