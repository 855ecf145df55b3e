package config

// saslKeys are the configuration keys for SASL authentication.
var saslKeys = []Key{
	{
		Name: "connections.max.reauth.ms", Type: Long, Default: int64(0), Importance: Medium,
		Doc: "The maximum lifetime in milliseconds of a SASL session. " +
			"A client that does not re-authenticate within this time is disconnected. 0 disables re-authentication.",
	},
	{
		Name: "sasl.server.max.receive.size", Type: Int, Default: int32(524288), Importance: Medium,
		Doc: "The maximum size in bytes of a request that a client can send before it has authenticated.",
	},
	{
		Name:       "sasl.mechanism.inter.broker.protocol",
		Type:       String,
		Default:    "GSSAPI",
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "The SASL mechanism for communication between brokers.",
	},
	{
		Name:       "sasl.enabled.mechanisms",
		Type:       List,
		Default:    []string{"GSSAPI"},
		Validator:  listOf{allowEmpty: true},
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "A comma-separated list of the SASL mechanisms that clients can use.",
	},
	{
		Name: "sasl.server.callback.handler.class", Type: Class, Importance: Medium,
		Doc: "The callback handler class that verifies client credentials. " +
			"The key must have a listener and mechanism prefix.",
	},
	{
		Name:       "sasl.kerberos.principal.to.local.rules",
		Type:       List,
		Default:    []string{"DEFAULT"},
		Validator:  listOf{allowEmpty: true},
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc: "A comma-separated list of rules that map Kerberos principals to user names. " +
			"DEFAULT uses the first component of the principal.",
	},
	{
		Name: "sasl.jaas.config", Type: Password, Importance: Medium, Dynamic: PerBroker,
		Doc: "The JAAS configuration with the users and options of a SASL mechanism. " +
			"The key must have a listener and mechanism prefix.",
	},
	{
		Name: "sasl.client.callback.handler.class", Type: Class, Importance: Medium,
		Doc: "The client callback handler class that supplies credentials when this node connects to a server.",
	},
	{
		Name: "sasl.login.class", Type: Class, Importance: Medium,
		Doc: "The class that performs the SASL login of this node.",
	},
	{
		Name: "sasl.login.callback.handler.class", Type: Class, Importance: Medium,
		Doc: "The login callback handler class that supplies credentials for the SASL login of this node.",
	},
	{
		Name: "sasl.kerberos.service.name", Type: String, Importance: Medium, Dynamic: PerBroker,
		Doc: "The Kerberos service name under which the brokers run.",
	},
	{
		Name:       "sasl.kerberos.kinit.cmd",
		Type:       String,
		Default:    "/usr/bin/kinit",
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "The path of the kinit command.",
	},
	{
		Name:       "sasl.kerberos.ticket.renew.window.factor",
		Type:       Double,
		Default:    0.8,
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "The fraction of a Kerberos ticket's lifetime, from 0 to 1, after which the ticket is renewed.",
	},
	{
		Name: "sasl.kerberos.ticket.renew.jitter", Type: Double, Default: 0.05, Importance: Medium, Dynamic: PerBroker,
		Doc: "The maximum random jitter added to the ticket renewal time, as a fraction.",
	},
	{
		Name:       "sasl.kerberos.min.time.before.relogin",
		Type:       Long,
		Default:    int64(60000),
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "The minimum time in milliseconds between two Kerberos login attempts.",
	},
	{
		Name: "sasl.login.refresh.window.factor", Type: Double, Default: 0.8, Importance: Medium, Dynamic: PerBroker,
		Doc: "The fraction of a credential's lifetime, from 0 to 1, after which the credential is refreshed.",
	},
	{
		Name: "sasl.login.refresh.window.jitter", Type: Double, Default: 0.05, Importance: Medium, Dynamic: PerBroker,
		Doc: "The maximum random jitter added to the refresh time, as a fraction of the credential's lifetime.",
	},
	{
		Name:       "sasl.login.refresh.min.period.seconds",
		Type:       Short,
		Default:    int16(60),
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "The minimum time in seconds between two refreshes of a credential.",
	},
	{
		Name:       "sasl.login.refresh.buffer.seconds",
		Type:       Short,
		Default:    int16(300),
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "The minimum remaining lifetime in seconds at which a credential is refreshed.",
	},
	{
		Name: "sasl.login.connect.timeout.ms", Type: Int, Importance: Low,
		Doc: "The timeout in milliseconds for connecting to the identity provider.",
	},
	{
		Name: "sasl.login.read.timeout.ms", Type: Int, Importance: Low,
		Doc: "The timeout in milliseconds for reading a response from the identity provider.",
	},
	{
		Name: "sasl.login.retry.backoff.max.ms", Type: Long, Default: int64(10000), Importance: Low,
		Doc: "The maximum backoff in milliseconds before a failed login is retried.",
	},
	{
		Name: "sasl.login.retry.backoff.ms", Type: Long, Default: int64(100), Importance: Low,
		Doc: "The initial backoff in milliseconds before a failed login is retried.",
	},
}
