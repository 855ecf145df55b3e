// Package tlsconfig builds the TLS configuration of a connector from Kafka's ssl.* settings.
//
// The settings may have a prefix, which is empty or ends with a dot. With the prefix "mqtt.", the trust store is
// mqtt.ssl.truststore.location. Stores may be in PEM, PKCS12 or JKS format, and are read only through Config.Files.
package tlsconfig

import (
	"crypto/tls"
	"regexp"
	"slices"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/security/ssl"
)

const (
	keyStore   = "ssl.keystore.location"
	trustStore = "ssl.truststore.location"
	clientAuth = "ssl.client.auth"
	hostCheck  = "ssl.endpoint.identification.algorithm"
)

// ClientSettings returns the settings that Client reads. The caller may add aliases to them.
func ClientSettings(prefix string) []connect.Setting {
	return settings(prefix, connect.Setting{
		Name: hostCheck, Default: "https", Values: []string{"https", ""},
		Doc: "With https, the server's certificate must name its host. An empty value disables this check.",
	})
}

// ServerSettings returns the settings that Server reads.
func ServerSettings(prefix string) []connect.Setting {
	return settings(prefix, connect.Setting{
		Name: clientAuth, Default: "none", Values: []string{"none", "requested", "required"},
		Doc: "Whether clients must present a certificate from a CA in the trust store.",
	})
}

func settings(prefix string, extra connect.Setting) []connect.Setting {
	const secret = connect.SettingPassword
	all := []connect.Setting{
		{Name: keyStore, Doc: "A PEM, PKCS12 or JKS file with the connector's private key and certificate."},
		{Name: "ssl.keystore.password", Type: secret, Doc: "The password of the key store."},
		{Name: "ssl.key.password", Type: secret, Doc: "The password of the private key, if it has its own."},
		{Name: "ssl.keystore.key", Type: secret, Doc: "The private key as PEM text, instead of a key store file."},
		{Name: "ssl.keystore.certificate.chain", Type: secret, Doc: "The certificates of that key as PEM text."},
		{
			Name: trustStore,
			Doc:  "A PEM, PKCS12 or JKS file with the trusted CAs. A client defaults to the system's CAs.",
		},
		{Name: "ssl.truststore.password", Type: secret, Doc: "The password of the trust store."},
		{Name: "ssl.truststore.certificates", Type: secret, Doc: "The trusted CAs as PEM text, instead of a file."},
		{
			Name: "ssl.enabled.protocols", Type: connect.SettingList, Default: "TLSv1.2,TLSv1.3",
			Doc: "The allowed TLS versions. Versions before TLSv1.2 are never used.",
		},
		{Name: "ssl.cipher.suites", Type: connect.SettingList, Doc: "The allowed cipher suites. The default is Go's."},
		extra,
	}
	// The format of a store is detected from its content. The other settings select Java classes.
	for _, name := range []string{
		"keystore.type", "truststore.type", "protocol", "provider", "keymanager.algorithm", "trustmanager.algorithm",
		"secure.random.implementation",
	} {
		all = append(all, connect.Setting{Name: "ssl." + name, Support: connect.Ignored})
	}
	all = append(all, connect.Setting{Name: "ssl.engine.factory.class", Support: connect.Unsupported})
	for i := range all {
		all[i].Name = prefix + all[i].Name
	}
	return all
}

// Client returns the configuration for connecting to a server. The caller must set ServerName, unless its dialer does
// so, as net/http and tls.Dialer do. The error is a *connect.SettingError.
func Client(config *connect.Config, prefix string) (*tls.Config, error) {
	if config.String(prefix+hostCheck) == "" {
		return ClientWithoutHostCheck(config, prefix)
	}
	loaded, err := load(config, prefix, ClientSettings(""))
	if err != nil {
		return nil, err
	}
	return loaded.Client(), nil
}

// ClientWithoutHostCheck is like Client, but accepts any certificate from a trusted CA.
func ClientWithoutHostCheck(config *connect.Config, prefix string) (*tls.Config, error) {
	loaded, err := load(config, prefix, ClientSettings(""))
	if err != nil {
		return nil, err
	}
	return loaded.ClientWithoutHostCheck(""), nil
}

// ClientVerifyingCA is like Client, but skips the check of the host name if the settings name a trust store.
func ClientVerifyingCA(config *connect.Config, prefix string) (*tls.Config, error) {
	loaded, err := load(config, prefix, ClientSettings(""))
	if err != nil {
		return nil, err
	}
	return loaded.ClientVerifyingCA(""), nil
}

// TrustAll changes a result of Client so that it accepts any certificate.
func TrustAll(config *tls.Config) { config.InsecureSkipVerify, config.VerifyConnection = true, nil }

// HasKeyStore reports whether the settings name a private key.
func HasKeyStore(config *connect.Config, prefix string) bool {
	return config.String(prefix+keyStore) != "" || config.String(prefix+"ssl.keystore.key") != ""
}

// Server returns the configuration for accepting connections. It requires a key store. The error is a
// *connect.SettingError.
func Server(config *connect.Config, prefix string) (*tls.Config, error) {
	if !HasKeyStore(config, prefix) {
		return nil, connect.Invalidf(prefix+keyStore, "TLS needs a key store with the server's key and certificate")
	}
	loaded, err := load(config, prefix, ServerSettings(""))
	if err != nil {
		return nil, err
	}
	if config.String(prefix+clientAuth) != "none" && len(loaded.Trusted()) == 0 {
		return nil, connect.Invalidf(prefix+trustStore, "%s needs a trust store. Otherwise a certificate from any "+
			"public CA would be accepted", prefix+clientAuth)
	}
	return loaded.Server(), nil
}

// load reads the stores. declared lists the settings without their prefix.
func load(config *connect.Config, prefix string, declared []connect.Setting) (*ssl.Context, error) {
	loaded, err := ssl.LoadFrom(config.Files, func(key string) string {
		if s := connect.Lookup(declared, key); s == nil || s.Support != connect.Supported {
			return ""
		}
		return config.String(prefix + key)
	})
	if err != nil {
		return nil, &connect.SettingError{Name: prefix + settingIn(err, declared), Err: err}
	}
	return loaded, nil
}

// settingIn returns the first setting that an error of package ssl names, or else the store that it is about.
func settingIn(err error, declared []connect.Setting) string {
	names := regexp.MustCompile(`ssl\.[a-z.]*[a-z]`).FindAllString(err.Error(), -1)
	switch i := slices.IndexFunc(names, func(name string) bool { return connect.Lookup(declared, name) != nil }); {
	case i >= 0:
		return names[i]
	case slices.Contains(names, "ssl.truststore"):
		return "ssl.truststore.certificates"
	default:
		return "ssl.keystore.key"
	}
}
