package config

import (
	"strings"
	"time"
)

// LatestRestorePoint is the value of moldau.restore.point that selects the newest restore point.
const LatestRestorePoint = "latest"

var backupKeys = []Key{
	{
		Name:       "moldau.backup.interval.ms",
		Type:       Long,
		Default:    int64(3_600_000),
		Validator:  atLeast(0),
		Importance: High,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "The time in milliseconds between two automatic restore points. 0 disables them. " +
			"The default applies only if moldau.store.url is set, and is 0 otherwise.",
	},
	{
		Name:       "moldau.backup.retention.ms",
		Type:       Long,
		Default:    int64(86_400_000),
		Validator:  atLeast(0),
		Importance: High,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "The age in milliseconds at which a restore point is deleted. The newest one is always kept. " +
			"Records stay in the store as long as a restore point needs them, even if their topic is deleted.",
	},
	{
		Name: "moldau.restore.point", Type: String, Default: "", Importance: Medium, MoldauOnly: true,
		Doc: "The restore point from which a new cluster is restored: an ID, or 'latest'. " +
			"Set it on all brokers. It has no effect once the restore is complete.",
	},
	{
		Name:       "moldau.restore.brokers",
		Type:       Int,
		Default:    int32(0),
		Validator:  atLeast(0),
		Importance: Low,
		MoldauOnly: true,
		Doc: "The number of brokers that a restore waits for before it places the partitions. " +
			"With 0, a node that is also a controller waits for one broker per configured controller, " +
			"and any other node for the largest replication factor in the restore point.",
	},
	{
		Name: "moldau.restore.force", Type: Boolean, Default: false, Importance: Low, MoldauOnly: true,
		Doc: "Whether a restore takes over the store without checking that the old cluster has stopped.",
	},
	{
		Name: "moldau.restore.skip.damaged", Type: Boolean, Default: false, Importance: Low, MoldauOnly: true,
		Doc: "Whether a partition that is restored, or has lost all replicas, drops its last tiered segments if " +
			"their indexes are damaged, and the diskless records that it cannot recover. Otherwise, it waits for a " +
			"repair.",
	},
}

// BackupSettings holds the settings of backups and of a restore.
type BackupSettings struct {
	// Interval is moldau.backup.interval.ms. It is 0 if there are no periodic backups.
	Interval  time.Duration
	Retention time.Duration // moldau.backup.retention.ms

	RestorePoint   string // moldau.restore.point
	RestoreBrokers int    // moldau.restore.brokers
	RestoreForce   bool   // moldau.restore.force
	SkipDamaged    bool   // moldau.restore.skip.damaged
}

func backupSettings(v values, raw map[string]string) BackupSettings {
	s := BackupSettings{
		Retention:      v.duration("moldau.backup.retention.ms", time.Millisecond),
		RestorePoint:   strings.TrimSpace(v.text("moldau.restore.point")),
		RestoreBrokers: v.int("moldau.restore.brokers"),
		RestoreForce:   v.bool("moldau.restore.force"),
		SkipDamaged:    v.bool("moldau.restore.skip.damaged"),
	}
	// A tier that is configured as in Apache Kafka may be shared with it, so it gets restore points only on request.
	if _, explicit := raw["moldau.backup.interval.ms"]; explicit || v.text("moldau.store.url") != "" {
		s.Interval = v.duration("moldau.backup.interval.ms", time.Millisecond)
	}
	return s
}
