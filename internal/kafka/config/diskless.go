package config

import (
	"maps"
	"strings"
	"time"
)

var disklessTopicKeys = []Key{
	{
		Name: "diskless.enable", Type: Boolean, Default: false, Importance: Medium, MoldauOnly: true,
		Synonyms: []string{"log.diskless.enable"},
		Doc: "Whether new records are written to the object store, and the brokers replicate only references to " +
			"them. It needs moldau.store.url, implies remote.storage.enable, and can be changed at any time.",
	},
}

var disklessKeys = []Key{
	{
		Name: "log.diskless.enable", Type: Boolean, Default: false, Importance: Medium, Dynamic: ClusterWide,
		MoldauOnly: true,
		Doc: "The default of diskless.enable. It applies only if moldau.store.url is set, and not to topics whose " +
			"names begin with an underscore.",
	},
	{
		Name: "moldau.diskless.upload.interval.ms", Type: Int, Default: int32(100), Validator: between{1, 5000},
		Importance: Medium, Dynamic: ClusterWide, MoldauOnly: true,
		Doc: "The average time in milliseconds between two uploads of a busy broker. A lower value reduces the " +
			"latency of diskless topics, and costs more requests. A quiet broker and a full object do not wait.",
	},
	{
		Name: "moldau.diskless.upload.timeout.ms", Type: Int, Default: int32(8000), Validator: atLeast(100),
		Importance: Low, Dynamic: ClusterWide, MoldauOnly: true,
		Doc: "The time in milliseconds after which an upload fails, and its producers get a retriable error. " +
			"A second attempt starts after an eighth of this time.",
	},
	{
		Name: "moldau.diskless.buffer.bytes", Type: Long, Default: int64(64 << 20), Validator: atLeast(1 << 20),
		Importance: Medium, Dynamic: ClusterWide, MoldauOnly: true,
		Doc: "The size in bytes of the batches that may wait for their upload. Producers are slowed down above half " +
			"of it. The broker also keeps recent objects of twice this size in memory.",
	},
	{
		Name: "moldau.diskless.cache.bytes", Type: Long, Default: int64(16 << 30), Validator: atLeast(1 << 20),
		Importance: Medium, Dynamic: ClusterWide, MoldauOnly: true,
		Doc: "The disk space in bytes, in the first log directory, for diskless records that are not in tiered " +
			"segments yet. The cache uses at most a quarter of the available space. A smaller cache leads to " +
			"smaller segments.",
	},
	{
		Name: "moldau.diskless.segment.ms", Type: Long, Default: int64(3_600_000), Validator: atLeast(1),
		Importance: Low, Dynamic: ClusterWide, MoldauOnly: true, Internal: true,
		Doc: "The age in milliseconds at which a partition's diskless records become a tiered segment, unless " +
			"segment.ms or their size causes that earlier.",
	},
	{
		Name: "moldau.diskless.cleanup.interval.ms", Type: Int, Default: int32(300_000), Validator: atLeast(10),
		Importance: Low, MoldauOnly: true, Internal: true,
		Doc: "The time in milliseconds between two searches for unused objects of diskless topics.",
	},
	{
		Name: "moldau.diskless.journal.interval.ms", Type: Int, Default: int32(3000), Validator: atLeast(10),
		Importance: Low, Dynamic: ClusterWide, MoldauOnly: true,
		Doc: "The time in milliseconds between two uploads of a broker's committed references. After the loss of " +
			"all disks, a restore can lack the records of this period.",
	},
	{
		Name: "moldau.diskless.listener.racks", Type: List, Default: []string{}, Importance: Low, MoldauOnly: true,
		Doc: "The racks of the clients of listeners, such as ZONE_A:us-east-1a,ZONE_B:us-east-1b. A rack in " +
			"client.id takes precedence. Set the same value on all brokers.",
	},
}

// DisklessSettings holds the broker's settings for diskless topics (ADR 25).
type DisklessSettings struct {
	UploadInterval  time.Duration // moldau.diskless.upload.interval.ms
	UploadTimeout   time.Duration // moldau.diskless.upload.timeout.ms
	BufferBytes     int64         // moldau.diskless.buffer.bytes
	CacheBytes      int64         // moldau.diskless.cache.bytes
	SegmentMs       int64         // moldau.diskless.segment.ms
	CleanupInterval time.Duration // moldau.diskless.cleanup.interval.ms
	JournalInterval time.Duration // moldau.diskless.journal.interval.ms
	// ListenerRacks is moldau.diskless.listener.racks, by the listener's name in upper case. The rack of a malformed
	// entry is empty.
	ListenerRacks map[string]string
}

func disklessSettings(v values) DisklessSettings {
	s := DisklessSettings{
		UploadInterval:  v.duration("moldau.diskless.upload.interval.ms", time.Millisecond),
		UploadTimeout:   v.duration("moldau.diskless.upload.timeout.ms", time.Millisecond),
		BufferBytes:     v.int64("moldau.diskless.buffer.bytes"),
		CacheBytes:      v.int64("moldau.diskless.cache.bytes"),
		SegmentMs:       v.int64("moldau.diskless.segment.ms"),
		CleanupInterval: v.duration("moldau.diskless.cleanup.interval.ms", time.Millisecond),
		JournalInterval: v.duration("moldau.diskless.journal.interval.ms", time.Millisecond),
		ListenerRacks:   map[string]string{},
	}
	for _, entry := range v.list("moldau.diskless.listener.racks") {
		listener, rack, _ := strings.Cut(entry, ":")
		s.ListenerRacks[strings.ToUpper(strings.TrimSpace(listener))] = strings.TrimSpace(rack)
	}
	return s
}

var errDisklessDefaultIgnored = messageError("log.diskless.enable=true has no effect without an object store: " +
	"start all nodes with --store (moldau.store.url), or remove the setting")

// IgnoresDisklessDefault reports whether a broker has log.diskless.enable=true, but no store for diskless topics.
func (b *Broker) IgnoresDisklessDefault() bool {
	return b.IsBroker && b.Store.URL == "" && b.values.bool("log.diskless.enable")
}

// resolveDiskless makes the values v of a topic consistent, given its own overrides. A diskless topic is tiered, and a
// topic that cannot upload segments is not diskless.
func resolveDiskless(broker, v values, own map[string]string) {
	switch {
	case !v.bool("diskless.enable"):
	case broker.text("moldau.store.url") == "", disklessWrites.conflict(own, v) != "":
		v["diskless.enable"] = false
	default:
		maps.Copy(v, requirements[disklessWrites])
	}
}

// checkDiskless returns an error if a topic's own diskless.enable=true would have no effect.
func checkDiskless(broker, v values, own map[string]string) error {
	switch {
	case !strings.EqualFold(javaTrim(own["diskless.enable"]), "true") || v.bool("diskless.enable"):
		return nil
	case broker.text("moldau.store.url") == "":
		return messageError("A diskless topic needs an object store. Start all nodes with --store (moldau.store.url).")
	}
	return messageError("A diskless topic moves its older records to tiered storage, so it cannot have " +
		"remote.storage.enable=false or remote.log.copy.disable=true. Remove that setting, or diskless.enable.")
}

// isTieredOnlyAsDiskless reports whether a topic may be tiered only because it is diskless, before and after a change
// of its overrides. When it stops being diskless, the brokers keep it tiered if it has records in the store.
func isTieredOnlyAsDiskless(existing, topic map[string]string) bool {
	_, had := existing["remote.storage.enable"]
	_, has := topic["remote.storage.enable"]
	return !had && !has
}
