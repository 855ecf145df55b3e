package config

import "strings"

// sslKeys are the configuration keys for TLS and for mapping clients to principals.
var sslKeys = []Key{
	{
		Name: "security.providers", Type: String, Importance: Low,
		Doc: "The Java classes that provide additional security algorithms.",
	},
	{
		Name:       "principal.builder.class",
		Type:       Class,
		Default:    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "The class that builds the principal from a SASL login or a client certificate.",
	},
	{
		Name:       "ssl.client.auth",
		Type:       String,
		Default:    "none",
		Validator:  oneOf{"required", "requested", "none"},
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "Whether clients must present a certificate: required, requested or none.",
	},
	{
		Name: "ssl.principal.mapping.rules", Type: String, Default: "DEFAULT", Importance: Low,
		Doc: "A comma-separated list of rules that map a certificate's distinguished name to a user name. " +
			"DEFAULT uses the whole distinguished name.",
	},
	{
		Name: "ssl.allow.dn.changes", Type: Boolean, Default: false, Importance: Low,
		Doc: "Whether a dynamically updated certificate may have a different distinguished name.",
	},
	{
		Name: "ssl.allow.san.changes", Type: Boolean, Default: false, Importance: Low,
		Doc: "Whether a dynamically updated certificate may omit subject alternative names of the old certificate.",
	},
	{
		Name: "ssl.protocol", Type: String, Default: "TLSv1.3", Importance: Medium, Dynamic: PerBroker,
		Doc: "The protocol of the Java SSLContext. Use ssl.enabled.protocols to select the accepted TLS versions.",
	},
	{
		Name: "ssl.provider", Type: String, Importance: Medium, Dynamic: PerBroker,
		Doc: "The Java security provider for TLS.",
	},
	{
		Name:       "ssl.enabled.protocols",
		Type:       List,
		Default:    []string{"TLSv1.2", "TLSv1.3"},
		Validator:  listOf{allowEmpty: true},
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "A comma-separated list of the accepted TLS versions.",
	},
	{
		Name: "ssl.keystore.type", Type: String, Default: "JKS", Importance: Medium, Dynamic: PerBroker,
		Doc: "The format of the key store: JKS, PKCS12 or PEM.",
	},
	{
		Name: "ssl.keystore.location", Type: String, Importance: Medium, Dynamic: PerBroker,
		Doc: "The path of the key store, which contains the node's private key and certificate.",
	},
	{
		Name: "ssl.keystore.password", Type: Password, Importance: Medium, Dynamic: PerBroker,
		Doc: "The password of the key store. It is not needed for PEM files.",
	},
	{
		Name: "ssl.key.password", Type: Password, Importance: Medium, Dynamic: PerBroker,
		Doc: "The password of the private key in ssl.keystore.location or ssl.keystore.key.",
	},
	{
		Name: "ssl.keystore.key", Type: Password, Importance: Medium, Dynamic: PerBroker,
		Doc: "The private key in PEM format (PKCS#8).",
	},
	{
		Name: "ssl.keystore.certificate.chain", Type: Password, Importance: Medium, Dynamic: PerBroker,
		Doc: "The certificate chain in PEM format.",
	},
	{
		Name: "ssl.truststore.type", Type: String, Default: "JKS", Importance: Medium, Dynamic: PerBroker,
		Doc: "The format of the trust store: JKS, PKCS12 or PEM.",
	},
	{
		Name: "ssl.truststore.location", Type: String, Importance: Medium, Dynamic: PerBroker,
		Doc: "The path of the trust store, which contains the trusted CA certificates.",
	},
	{
		Name: "ssl.truststore.password", Type: Password, Importance: Medium, Dynamic: PerBroker,
		Doc: "The password of the trust store. If not set, the trust store is read without an integrity check.",
	},
	{
		Name: "ssl.truststore.certificates", Type: Password, Importance: Medium, Dynamic: PerBroker,
		Doc: "The trusted CA certificates in PEM format.",
	},
	{
		Name: "ssl.keymanager.algorithm", Type: String, Default: "SunX509", Importance: Medium, Dynamic: PerBroker,
		Doc: "The algorithm of the Java key manager factory.",
	},
	{
		Name: "ssl.trustmanager.algorithm", Type: String, Default: "PKIX", Importance: Medium, Dynamic: PerBroker,
		Doc: "The algorithm of the Java trust manager factory.",
	},
	{
		Name:       "ssl.endpoint.identification.algorithm",
		Type:       String,
		Default:    "https",
		Importance: Low,
		Dynamic:    PerBroker,
		Doc: "The algorithm that verifies a server's host name against its certificate. " +
			"https enables verification, and an empty value disables it.",
	},
	{
		Name: "ssl.secure.random.implementation", Type: String, Importance: Low, Dynamic: PerBroker,
		Doc: "The Java SecureRandom implementation for TLS.",
	},
	{
		Name:       "ssl.cipher.suites",
		Type:       List,
		Default:    []string{},
		Validator:  listOf{allowEmpty: true},
		Importance: Medium,
		Dynamic:    PerBroker,
		Doc:        "A comma-separated list of the accepted cipher suites. If empty, a secure default set is used.",
	},
	{
		Name: "ssl.engine.factory.class", Type: Class, Importance: Low, Dynamic: PerBroker,
		Doc: "The Java class that creates SSLEngine objects.",
	},
}

// SSLSettings maps the supported ssl.* keys and their listener overrides, by full name, to their values. It contains
// passwords.
type SSLSettings map[string]string

func sslSettings(v values, raw map[string]string) SSLSettings {
	s := SSLSettings{}
	for i := range brokerDef.keys {
		if k := &brokerDef.keys[i]; strings.HasPrefix(k.Name, "ssl.") && k.unsupported == nil {
			s[k.Name] = ""
			if v[k.Name] != nil {
				s[k.Name] = format(v[k.Name])
			}
		}
	}
	for name, value := range raw {
		if strings.HasPrefix(name, "listener.name.") && strings.Contains(name, ".ssl.") {
			s[name] = strings.TrimSpace(value)
		}
	}
	return s
}

// ForListener returns the effective ssl.* settings of one listener, without the listener prefix. For a SASL listener,
// ssl.client.auth applies only if it is set with the listener prefix (KIP-684).
func (s SSLSettings) ForListener(listener string, protocol SecurityProtocol) map[string]string {
	keys := map[string]string{}
	for name, value := range s {
		switch own, ok := s["listener.name."+strings.ToLower(listener)+"."+name]; {
		case !strings.HasPrefix(name, "ssl."):
		case ok:
			keys[name] = own
		case name != "ssl.client.auth" || !protocol.SASL():
			keys[name] = value
		}
	}
	return keys
}
