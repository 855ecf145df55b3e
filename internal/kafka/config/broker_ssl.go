package config

import (
	"slices"
	"strings"
)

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

// These keys name the two PEM files of a key store.
const (
	sslKeyFile         = "moldau.ssl.key.file"
	sslCertificateFile = "moldau.ssl.certificate.file"
)

// sslFileKeys are the TLS keys that only Moldau has.
var sslFileKeys = []Key{
	{
		Name: sslKeyFile, Type: String, Importance: Medium, MoldauOnly: true,
		Doc: "The path of a PEM file with the node's private key, such as cert-manager's tls.key. Set it together " +
			"with moldau.ssl.certificate.file, instead of ssl.keystore.location. A changed file is reloaded.",
	},
	{
		Name: sslCertificateFile, Type: String, Importance: Medium, MoldauOnly: true,
		Doc: "The path of a PEM file with the certificate chain for moldau.ssl.key.file, such as cert-manager's " +
			"tls.crt. A changed file is reloaded.",
	},
}

// pemSource lists the keys that can provide one part of a TLS configuration. They exclude each other.
type pemSource struct {
	// text is the key that holds the part as PEM text.
	text string
	// file is the key that names a file with the part.
	file string
	// store is the key that names the key store or trust store which contains the part.
	store string
}

var pemSources = []pemSource{
	{"ssl.keystore.key", sslKeyFile, "ssl.keystore.location"},
	{"ssl.keystore.certificate.chain", sslCertificateFile, "ssl.keystore.location"},
	{"ssl.truststore.certificates", "ssl.truststore.location", "ssl.truststore.location"},
}

// SSLSettings holds the supported TLS settings and their listener overrides. It contains passwords.
type SSLSettings struct {
	// values maps the full name of each setting to its value.
	values map[string]string
	// files maps the full name of a setting to the file from which a config provider has read its value.
	files map[string]string
}

func sslSettings(v values, raw map[string]string) SSLSettings {
	s := SSLSettings{values: map[string]string{}, files: map[string]string{}}
	add := func(name string) {
		s.values[name] = ""
		if v[name] != nil {
			s.values[name] = format(v[name])
		}
	}
	for i := range brokerDef.keys {
		if k := &brokerDef.keys[i]; strings.HasPrefix(k.Name, "ssl.") && k.unsupported == nil {
			add(k.Name)
		}
	}
	for _, k := range sslFileKeys {
		add(k.Name)
	}
	for name, value := range raw {
		if strings.HasPrefix(name, "listener.name.") && strings.Contains(name, ".ssl.") {
			s.values[name] = strings.TrimSpace(value)
		}
	}
	return s
}

// trackFiles records which settings are the content of a file. It skips settings that a dynamic value has replaced.
func (s SSLSettings) trackFiles(provided map[string]providedFile) {
	for name, file := range provided {
		if strings.TrimSpace(s.values[name]) == strings.TrimSpace(file.content) {
			s.files[name] = file.path
		}
	}
}

// ForListener returns the effective TLS settings of one listener, without the listener prefix. For a SASL listener,
// ssl.client.auth applies only if it is set with the listener prefix (KIP-684).
//
// Differs from Kafka: a listener's own key store or trust store takes precedence even if the node's store is given in
// another form, such as PEM text instead of a file. Kafka rejects that combination.
func (s SSLSettings) ForListener(listener string, protocol SecurityProtocol) map[string]string {
	prefix := "listener.name." + strings.ToLower(listener) + "."
	keys, files := map[string]string{}, map[string]string{}
	for name, value := range s.values {
		switch own, ok := s.values[prefix+name]; {
		case strings.HasPrefix(name, "listener.name."):
		case ok:
			keys[name] = own
			files[name] = s.files[prefix+name]
		case s.isReplaced(name, prefix):
			keys[name] = ""
		case name != "ssl.client.auth" || !protocol.SASL():
			keys[name] = value
			files[name] = s.files[name]
		}
	}
	// Differs from Kafka: PEM text that DirectoryConfigProvider reads from a file is reloaded when the file changes.
	// Kafka reads the file only at startup.
	for _, source := range pemSources {
		if path := files[source.text]; path != "" && keys[source.file] == "" {
			keys[source.file] = path
			keys[source.text] = ""
		}
	}
	return keys
}

// isReplaced reports whether the listener with the given prefix sets a key that excludes the named key.
func (s SSLSettings) isReplaced(name, prefix string) bool {
	return slices.ContainsFunc(pemSources, func(source pemSource) bool {
		alternatives := []string{source.text, source.file, source.store}
		return slices.Contains(alternatives, name) &&
			slices.ContainsFunc(alternatives, func(other string) bool { return s.values[prefix+other] != "" })
	})
}
