package config

import "time"

// These are the values of moldau.balancer.mode.
const (
	BalancerOff        = "off"
	BalancerAuto       = "auto"
	BalancerContinuous = "continuous"
)

// These are the names of the balancer's keys that other packages use.
const (
	BalancerModeKey   = "moldau.balancer.mode"
	BalancerPausedKey = "moldau.balancer.paused"
)

// balancerThrottleKey is the only key of the balancer that the brokers read, so it may differ between them.
const balancerThrottleKey = "moldau.balancer.throttle.bytes.per.second"

// balancerKeys configure the balancer. The active controller reads them from the cluster-wide defaults and from its
// static configuration.
var balancerKeys = []Key{
	{
		Name:       BalancerModeKey,
		Type:       String,
		Default:    BalancerAuto,
		Validator:  oneOf{BalancerOff, BalancerAuto, BalancerContinuous},
		Importance: Medium,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "With auto, the controller moves partitions to fill new brokers, replace missing brokers, repair racks " +
			"and relieve full disks. With continuous, it also evens out size and traffic. With off, it only drains " +
			"decommissioned brokers.",
	},
	{
		Name:       BalancerPausedKey,
		Type:       Boolean,
		Default:    false,
		Importance: Low,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "Whether the balancer is paused. It then starts only the moves of decommissions. " +
			"'moldau cluster balancer pause' sets this key.",
	},
	{
		Name:       "moldau.balancer.delay.ms",
		Type:       Long,
		Default:    int64(30_000),
		Validator:  atLeast(0),
		Importance: Low,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "How long all brokers must have been running and in sync before the balancer fills new brokers, " +
			"repairs rack violations or evens out the load.",
	},
	{
		Name:       "moldau.balancer.replace.after.ms",
		Type:       Long,
		Default:    int64(1_800_000),
		Validator:  atLeast(-1),
		Importance: Medium,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "How long a broker may be offline before the balancer rebuilds its replicas on other brokers. " +
			"If it is -1, they are never rebuilt.",
	},
	{
		Name:       "moldau.balancer.disk.max.percent",
		Type:       Int,
		Default:    int32(85),
		Validator:  between{20, 100},
		Importance: Medium,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "The usage of a log directory above which the balancer moves replicas away from it. Usage is the size " +
			"of the logs, as a percentage of that size plus the free space.",
	},
	{
		Name:       "moldau.balancer.tolerance.percent",
		Type:       Int,
		Default:    int32(20),
		Validator:  between{2, 1000},
		Importance: Low,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "The difference between two brokers, as a percentage of the average load, at which continuous " +
			"balancing starts. It stops at half of this difference.",
	},
	{
		Name:       "moldau.balancer.max.moves.per.broker",
		Type:       Int,
		Default:    int32(5),
		Validator:  between{1, 100},
		Importance: Low,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "The maximum number of partitions that one broker sends or receives at a time for the balancer. " +
			"Twenty partitions smaller than 4 MiB count as one.",
	},
	{
		Name:       balancerThrottleKey,
		Type:       Long,
		Default:    int64(50 << 20),
		Validator:  atLeast(1),
		Importance: Medium,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "The maximum rate at which each broker sends, and at which it receives, the data of partitions that the " +
			"controller moves by itself. The traffic that producers send to these partitions is copied in addition.",
	},
	{
		Name:       "moldau.balancer.exclude.topics",
		Type:       List,
		Default:    []string{},
		Importance: Low,
		Dynamic:    ClusterWide,
		MoldauOnly: true,
		Doc: "The topics that the balancer moves only off decommissioned and missing brokers. " +
			"A name that ends with * matches all topics with that prefix.",
	},
}

// BalancerSettings holds the values of the moldau.balancer.* keys.
type BalancerSettings struct {
	Mode   string // Mode is BalancerOff, BalancerAuto or BalancerContinuous.
	Paused bool
	Delay  time.Duration
	// ReplaceAfter is negative if missing brokers are never replaced.
	ReplaceAfter      time.Duration
	DiskMaxPercent    int
	TolerancePercent  int
	MaxMovesPerBroker int
	ExcludeTopics     []string
	// ThrottleBytesPerSecond is read by the brokers, not by the controller.
	ThrottleBytesPerSecond int64
}

func balancerSettings(v values) BalancerSettings {
	return BalancerSettings{
		Mode:              v.text(BalancerModeKey),
		Paused:            v.bool(BalancerPausedKey),
		Delay:             v.duration("moldau.balancer.delay.ms", time.Millisecond),
		ReplaceAfter:      v.duration("moldau.balancer.replace.after.ms", time.Millisecond),
		DiskMaxPercent:    v.int("moldau.balancer.disk.max.percent"),
		TolerancePercent:  v.int("moldau.balancer.tolerance.percent"),
		MaxMovesPerBroker: v.int("moldau.balancer.max.moves.per.broker"),
		ExcludeTopics:     v.list("moldau.balancer.exclude.topics"),

		ThrottleBytesPerSecond: v.int64(balancerThrottleKey),
	}
}
