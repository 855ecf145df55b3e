package config

// tokenKeys are the configuration keys for delegation tokens.
var tokenKeys = []Key{
	{
		Name: "delegation.token.secret.key", Type: Password, Importance: Medium,
		Doc: "The secret used to generate and verify delegation tokens. It must be the same on all nodes. " +
			"If not set, delegation tokens are disabled.",
	},
	{
		Name:       "delegation.token.max.lifetime.ms",
		Type:       Long,
		Default:    int64(604800000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc: "The maximum lifetime in milliseconds of a delegation token, after which it can no longer be " +
			"renewed.",
	},
	{
		Name:       "delegation.token.expiry.time.ms",
		Type:       Long,
		Default:    int64(86400000),
		Validator:  atLeast(1),
		Importance: Medium,
		Doc:        "The time in milliseconds after which a delegation token expires unless it is renewed.",
	},
	{
		Name:       "delegation.token.expiry.check.interval.ms",
		Type:       Long,
		Default:    int64(3600000),
		Validator:  atLeast(1),
		Importance: Low,
		Doc:        "The interval in milliseconds at which expired delegation tokens are removed.",
	},
}
