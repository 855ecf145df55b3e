package config

// oauthKeys are the keys of SASL/OAUTHBEARER.
var oauthKeys = []Key{
	{
		Name:       "sasl.oauthbearer.jwt.retriever.class",
		Type:       Class,
		Default:    "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
		Importance: Medium,
		Doc:        "The class that retrieves tokens for this node.",
	},
	{
		Name:       "sasl.oauthbearer.jwt.validator.class",
		Type:       Class,
		Default:    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
		Importance: Medium,
		Doc:        "The class that validates tokens.",
	},
	{
		Name: "sasl.oauthbearer.scope", Type: String, Importance: Medium,
		Doc: "The scope to request from the token endpoint.",
	},
	{
		Name: "sasl.oauthbearer.client.credentials.client.id", Type: String, Importance: Medium,
		Doc: "The client ID used to request tokens.",
	},
	{
		Name: "sasl.oauthbearer.client.credentials.client.secret", Type: Password, Importance: Medium,
		Doc: "The client secret used to request tokens.",
	},
	{
		Name:       "sasl.oauthbearer.assertion.algorithm",
		Type:       String,
		Default:    "RS256",
		Validator:  oneOfFold{"ES256", "RS256"},
		Importance: Medium,
		Doc:        "The algorithm used to sign assertions: RS256 or ES256.",
	},
	{
		Name: "sasl.oauthbearer.assertion.claim.aud", Type: String, Importance: Medium,
		Doc: "The audience (aud) claim of generated assertions.",
	},
	{
		Name:       "sasl.oauthbearer.assertion.claim.exp.seconds",
		Type:       Int,
		Default:    int32(300),
		Validator:  between{0, 86400},
		Importance: Low,
		Doc:        "The lifetime in seconds of generated assertions.",
	},
	{
		Name: "sasl.oauthbearer.assertion.claim.iss", Type: String, Importance: Medium,
		Doc: "The issuer (iss) claim of generated assertions.",
	},
	{
		Name: "sasl.oauthbearer.assertion.claim.jti.include", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether each generated assertion includes a unique ID (jti) claim.",
	},
	{
		Name:       "sasl.oauthbearer.assertion.claim.nbf.seconds",
		Type:       Int,
		Default:    int32(60),
		Validator:  between{0, 3600},
		Importance: Low,
		Doc: "The number of seconds by which the not-before (nbf) claim of an assertion is backdated to allow for " +
			"clock skew.",
	},
	{
		Name: "sasl.oauthbearer.assertion.claim.sub", Type: String, Importance: Medium,
		Doc: "The subject (sub) claim of generated assertions.",
	},
	{
		Name: "sasl.oauthbearer.assertion.file", Type: String, Importance: Medium,
		Doc: "The file that contains a pre-generated assertion.",
	},
	{
		Name: "sasl.oauthbearer.assertion.private.key.file", Type: String, Importance: Medium,
		Doc: "The file that contains the private key for signing assertions.",
	},
	{
		Name: "sasl.oauthbearer.assertion.private.key.passphrase", Type: Password, Importance: Medium,
		Doc: "The passphrase of the private key for signing assertions.",
	},
	{
		Name: "sasl.oauthbearer.assertion.template.file", Type: String, Importance: Medium,
		Doc: "The template file with the headers and claims to include in every assertion.",
	},
	{
		Name: "sasl.oauthbearer.scope.claim.name", Type: String, Default: "scope", Importance: Low,
		Doc: "The name of the token claim that contains the scope.",
	},
	{
		Name: "sasl.oauthbearer.sub.claim.name", Type: String, Default: "sub", Importance: Low,
		Doc: "The name of the token claim that contains the user name.",
	},
	{
		Name: "sasl.oauthbearer.token.endpoint.url", Type: String, Importance: Medium,
		Doc: "The URL of the identity provider's token endpoint.",
	},
	{
		Name: "sasl.oauthbearer.jwks.endpoint.url", Type: String, Importance: Medium,
		Doc: "The URL of the JSON Web Key Set (JWKS) used to verify tokens. A file:// URL is also accepted.",
	},
	{
		Name: "sasl.oauthbearer.jwks.endpoint.refresh.ms", Type: Long, Default: int64(3600000), Importance: Low,
		Doc: "The interval in milliseconds at which the JWKS is refreshed.",
	},
	{
		Name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Type: Long, Default: int64(100), Importance: Low,
		Doc: "The initial backoff in milliseconds before a failed JWKS request is retried.",
	},
	{
		Name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Type: Long, Default: int64(10000), Importance: Low,
		Doc: "The maximum backoff in milliseconds before a failed JWKS request is retried.",
	},
	{
		Name: "sasl.oauthbearer.clock.skew.seconds", Type: Int, Default: int32(30), Importance: Low,
		Doc: "The clock skew in seconds that is tolerated when the timestamps of a token are validated.",
	},
	{
		Name: "sasl.oauthbearer.allow.unverified.audience", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether tokens are accepted when no expected audience is configured.",
	},
	{
		Name:      "sasl.oauthbearer.expected.audience",
		Type:      List,
		Default:   []string{},
		Validator: listOf{allowEmpty: true},
		Doc:       "A comma-separated list of accepted audiences. A token must contain at least one of them.",
	},
	{
		Name: "sasl.oauthbearer.allow.unverified.issuer", Type: Boolean, Default: false, Importance: Medium,
		Doc: "Whether tokens are accepted when no expected issuer is configured.",
	},
	{
		Name: "sasl.oauthbearer.expected.issuer", Type: String,
		Doc: "The required value of a token's issuer (iss) claim.",
	},
}
