package config

// clientMetricsKeys are the keys of a client-metrics subscription.
var clientMetricsKeys = []Key{
	{
		Name: "metrics", Type: List, Default: []string{}, Validator: listOf{allowEmpty: true}, Importance: Medium,
		Doc: "A comma-separated list of name prefixes of the metrics that clients push. " +
			"* selects all metrics, and an empty list selects none.",
	},
	{
		Name: "interval.ms", Type: Int, Default: int32(300000), Importance: Medium,
		Doc: "The interval in milliseconds, from 100 to 3600000, at which clients push metrics.",
	},
	{
		Name: "match", Type: List, Default: []string{}, Validator: listOf{allowEmpty: true}, Importance: Medium,
		Doc: "A comma-separated list of attribute=regex conditions that a client must all match. The attributes are " +
			"client_id, client_instance_id, client_software_name, client_software_version, client_source_address and " +
			"client_source_port.",
	},
}
