package config

// backgroundKeys are the keys of the admission control for background work.
var backgroundKeys = []Key{
	{
		Name: "moldau.background.min.cpu.percent", Type: Int, Default: int32(10), Importance: Medium, MoldauOnly: true,
		Validator: between{1, 100}, Dynamic: ClusterWide,
		Doc: "The share of the broker's CPUs, in percent, that background work keeps even while it delays producers. " +
			"With 100, background work never pauses for producers.",
	},
}
