package config

// metricsKeys are the keys of metrics and client telemetry.
var metricsKeys = []Key{
	{
		Name: "metrics.num.samples", Type: Int, Default: int32(2), Validator: atLeast(1), Importance: Low,
		Doc: "The number of samples used to compute rates and averages.",
	},
	{
		Name: "metrics.sample.window.ms", Type: Long, Default: int64(30000), Validator: atLeast(1), Importance: Low,
		Doc: "The duration in milliseconds of one metrics sample.",
	},
	{
		Name:       "metric.reporters",
		Type:       List,
		Default:    []string{"org.apache.kafka.common.metrics.JmxReporter"},
		Validator:  listOf{allowEmpty: true},
		Importance: Low,
		Dynamic:    ClusterWide,
		Doc:        "The Java classes to use as metrics reporters.",
	},
	{
		Name: "metrics.recording.level", Type: String, Default: "INFO", Importance: Low,
		Doc: "The level of detail of metrics: INFO, DEBUG or TRACE.",
	},
	{
		Name:       "kafka.metrics.reporters",
		Type:       List,
		Default:    []string{},
		Validator:  listOf{allowEmpty: true},
		Importance: Low,
		Doc:        "The Java classes to use as reporters for Yammer metrics.",
	},
	{
		Name:       "kafka.metrics.polling.interval.secs",
		Type:       Int,
		Default:    int32(10),
		Validator:  atLeast(1),
		Importance: Low,
		Doc:        "The interval in seconds at which the reporters in kafka.metrics.reporters poll metrics.",
	},
	{
		Name: "telemetry.max.bytes", Type: Int, Default: int32(1048576), Validator: atLeast(1), Importance: Low,
		Doc: "The maximum size in bytes of the metrics that a client can push in one request, both before and after " +
			"decompression.",
	},
}
