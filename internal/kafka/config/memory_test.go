package config

import "testing"

func TestDefaultsFitIntoMemoryLimit(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name           string
		limit          int64
		overrides      []string
		queued, dedupe int64
	}{
		{"no limit", 0, nil, -1, 128 * mib},
		{"large limit", 4096 * mib, nil, 1024 * mib, 128 * mib},
		{"small limit", 256 * mib, nil, 100 * mib, 32 * mib},
		{"large requests", 1024 * mib, []string{"socket.request.max.bytes=524288000"}, 500 * mib, 128 * mib},
		{"many cleaners", 64 * mib, []string{"log.cleaner.threads=16"}, 100 * mib, 32 * mib},
		{
			"explicit settings", 256 * mib,
			[]string{"queued.max.request.bytes=-1", "log.cleaner.dedupe.buffer.size=134217728"},
			-1, 128 * mib,
		},
	} {
		static, _, err := Load(Sources{MemoryLimit: c.limit, Overrides: c.overrides})
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if b := static.Broker; b.QueuedMaxRequestBytes != c.queued || b.LogCleanerDedupeBufferSize != c.dedupe {
			t.Errorf("%s: the request queue has %d bytes and the cleaner %d, want %d and %d", c.name,
				b.QueuedMaxRequestBytes, b.LogCleanerDedupeBufferSize, c.queued, c.dedupe)
		}
	}
}
