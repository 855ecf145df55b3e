package config

import "time"

// scrubKeys are the keys of the scrub, which verifies the stored records in the background.
var scrubKeys = []Key{
	{
		Name:       "moldau.scrub.enable",
		Type:       Boolean,
		Default:    true,
		Importance: Medium,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "Whether the broker verifies its records periodically. If it is false, the broker still runs the scrubs " +
			"that an operator requests, and still repairs the damage that it finds.",
	},
	{
		Name:       "moldau.scrub.interval.ms",
		Type:       Long,
		Default:    int64(7 * 24 * 60 * 60 * 1000),
		Validator:  atLeast(1000),
		Importance: Low,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc:        "The time in milliseconds from the start of one scrub of all replicas to the start of the next.",
	},
	{
		Name:       "moldau.scrub.bytes.per.second",
		Type:       Long,
		Default:    int64(16 << 20),
		Validator:  atLeast(1024),
		Importance: Low,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc:        "The number of bytes per second that a broker reads for periodic and requested scrubs.",
	},
}

// ScrubSettings holds the settings of the scrub. Each field is named after its configuration key.
type ScrubSettings struct {
	ScrubEnable         bool          // moldau.scrub.enable
	ScrubInterval       time.Duration // moldau.scrub.interval.ms
	ScrubBytesPerSecond int64         // moldau.scrub.bytes.per.second
}

func scrubSettings(v values) ScrubSettings {
	return ScrubSettings{
		ScrubEnable:         v.bool("moldau.scrub.enable"),
		ScrubInterval:       v.duration("moldau.scrub.interval.ms", time.Millisecond),
		ScrubBytesPerSecond: v.int64("moldau.scrub.bytes.per.second"),
	}
}
