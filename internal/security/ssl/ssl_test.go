package ssl

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

// load calls Load with settings of the form key=value. The keys omit the prefix "ssl.".
func load(settings ...string) (*Context, error) {
	keys := map[string]string{}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		keys["ssl."+key] = value
	}
	return Load(func(key string) string { return keys[key] })
}

func expectError(t *testing.T, label any, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%v: got error %v, want %q", label, err, want)
	}
}

// handshake runs a TLS handshake. It returns the server's connection state, and the client's error or else the
// server's.
func handshake(t testing.TB, server *Context, client *tls.Config) (tls.ConnectionState, error) {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer l.Close()
	clientConn := tls.Client(must.Get(net.Dial("tcp", l.Addr().String()))(t), client)
	defer clientConn.Close()
	serverConn, done := server.Accept(must.Get(l.Accept())(t)), make(chan error)
	defer serverConn.Close()
	go func() { done <- clientConn.Handshake() }()
	err := serverConn.Handshake()
	if first := <-done; first != nil {
		err = first
	}
	return serverConn.ConnectionState(), err
}

func TestLoadStoresCreatedByKeytoolAndOpenSSL(t *testing.T) {
	t.Chdir("testdata")
	text := string(must.Get(os.ReadFile("pkcs1.pem"))(t))
	for name, settings := range map[string][]string{
		"PKCS#1 with the CA first": {"keystore.location=pkcs1.pem"},
		"PEM on one line":          {"keystore.key=" + strings.ReplaceAll(text, "\n", " ")},
		"PEM from the environment": {"keystore.key=" + strings.ReplaceAll(text, "\n", `\n`)},
		"AES-encrypted key":        {"keystore.location=aes.pem", "key.password=keypass"},
		"Triple DES-encrypted key": {"keystore.location=3des.pem", "key.password=keypass"},
		"PKCS12 declared as JKS": {
			"keystore.type=JKS", "keystore.location=openssl.p12", "truststore.location=trust.p12",
		},
		"one PKCS12 file as key store and trust store": {"keystore.location=both.p12", "truststore.location=both.p12"},
		"JKS": {
			"keystore.location=key.jks", "key.password=keypass", "truststore.location=trust.jks",
		},
		"a negative serial number": {"keystore.location=pkcs1.pem", "truststore.location=negative.pem"},
		"JKS trust store without a password": {
			"keystore.location=pkcs1.pem", "truststore.location=trust.jks", "truststore.password=",
		},
	} {
		c, err := load(append([]string{
			"client.auth=required", "truststore.location=ca.pem", "keystore.password=storepass",
			"truststore.password=storepass",
		}, settings...)...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		state, err := handshake(t, c, c.ClientForHost("localhost"))
		expectError(t, name, err, "")
		got := must.Get(c.Principal(state))(t)
		want := "User:" + string(must.Get(os.ReadFile("name.txt"))(t))
		if got != want || len(c.KeyStoreCertificates()) != 2 {
			t.Errorf("%s: got %s with a chain of %d, want %s with a chain of 2",
				name, got, len(c.KeyStoreCertificates()), want)
		}
	}
}

func TestCACertificateInPrivateKeyChainIsNotTrusted(t *testing.T) {
	for _, file := range []string{"openssl.p12", "key.jks"} {
		trusted := must.Get(load("truststore.location=testdata/"+file, "truststore.password=storepass"))(t).Trusted()
		if len(trusted) != 1 || trusted[0].IsCA {
			t.Errorf("%s: got %d trusted certificates, want only the leaf", file, len(trusted))
		}
	}
}

func TestLoadErrorsIncludeSettingNameButNoSecrets(t *testing.T) {
	t.Chdir("testdata")
	for settings, want := range map[string]string{
		"keystore.location=none":                                         "ssl.keystore.location=none: no such file",
		"keystore.location=/dev/zero":                                    "not a regular file",
		"keystore.location=name.txt":                                     "neither PEM nor",
		"keystore.location=ca.pem":                                       "no private key",
		"keystore.location=ca.pem keystore.key=hush":                     "remove one of the two",
		"keystore.location=key.jks keystore.password=hush":               "check ssl.keystore.password",
		"keystore.location=key.jks keystore.password=storepass":          "check ssl.key.password",
		"keystore.location=aes.pem":                                      "set ssl.key.password",
		"keystore.location=aes.pem key.password=hush":                    "check ssl.key.password",
		"keystore.location=3des.pem key.password=hush":                   "check ssl.key.password",
		"truststore.location=trust.p12 truststore.password=hush":         "check ssl.truststore.password",
		"truststore.location=unmarked.p12 truststore.password=storepass": "keytool -importcert",
		"truststore.certificates=hush":                                   "the PEM text of ssl.truststore",
		"keystore.type=PKCS11":                                           "want PEM, PKCS12 or JKS",
		"client.auth=maybe":                                              "want required",
		"enabled.protocols=TLSv1.1":                                      "no secure version",
		"enabled.protocols=TLSv1.2 cipher.suites=TLS_AES_256_GCM_SHA384": "no supported suite",
		"principal.mapping.rules=RULE:abc":                               "invalid rule `RULE:abc`",
		"principal.mapping.rules=RULE:(?!a)b/c/":                         "lookahead is not supported",
	} {
		_, err := load(strings.Fields(settings)...)
		expectError(t, settings, err, want)
		if err != nil && strings.Contains(err.Error(), "hush") {
			t.Errorf("the error contains a secret: %v", err)
		}
	}
}

func TestMappingRulesConvertSubjectToPrincipal(t *testing.T) {
	const name = "CN=Alice,OU=Dev,O=A/B"
	for text, want := range map[string]string{
		"": name, "RULE:^CN=Bob.*$/bob/, DEFAULT": name, "RULE:CN=Alice/part/": "",
		"RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/L,DEFAULT": "alice@dev",
		`RULE:^CN=(.*?),.*A\/B$/$1_x\/\$/U`:           "ALICE_X/$",
		"RULE:^CN=(?<cn>.*?),.*/${cn}$12$3/":          "AliceAlice2$3",
		`RULE:^CN=(\p{Alpha}+),.*/$1/`:                "Alice",
		`RULE:^\u0043N=([\w&&[^e]]+).*/$1/`:           "Alic",
		"RULE:^.*$/guest/":                            "guest",
		"RULE:.*/guest/":                              "guestguest",
	} {
		if got, err := must.Get(parseRules(text))(t).apply(name); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func contextWithCert(t testing.TB, a *CA, s Subject, validity time.Duration, more ...string) *Context {
	return must.Get(load(append(more, "keystore.key="+string(must.Get(a.Issue(s, validity))(t).PEM()),
		"truststore.certificates="+string(a.CertificatePEM()))...))(t)
}

func TestHandshakeVerifiesCertificates(t *testing.T) {
	a := must.Get(NewCA("ca", time.Hour))(t)
	node := Subject{"node", []string{"host", "10.0.0.1"}}
	good := contextWithCert(t, a, node, time.Hour)
	expired := contextWithCert(t, a, node, -time.Hour)
	untrusted := contextWithCert(t, must.Get(NewCA("ca", time.Hour))(t), node, time.Hour)
	for name, test := range map[string]struct {
		server *Context
		client *tls.Config
		want   string
	}{
		"matching IP address":                      {good, good.ClientForHost("10.0.0.1"), ""},
		"wrong IP address":                         {good, good.ClientForHost("10.0.0.2"), "not 10.0.0.2"},
		"common name is ignored if there are SANs": {good, good.ClientForHost("node"), "not node"},
		"any name":               {good, good.ClientWithoutHostCheck("other"), ""},
		"only the CA":            {good, good.ClientVerifyingCA("other"), ""},
		"any name, expired":      {expired, good.ClientWithoutHostCheck("host"), "expired"},
		"any name, untrusted CA": {untrusted, good.ClientWithoutHostCheck("host"), "unknown authority"},
		"client certificate used by a server": {
			contextWithCert(t, a, Subject{Name: "host"}, time.Hour), good.ClientForHost("host"), "key usage",
		},
		"anonymous": {
			contextWithCert(t, a, node, time.Hour, "client.auth=required"), good.Anonymous().ClientForHost("host"),
			"didn't provide",
		},
		"optional client certificate from an untrusted CA": {
			contextWithCert(t, a, node, time.Hour, "client.auth=requested"),
			&tls.Config{InsecureSkipVerify: true, Certificates: untrusted.own}, "unknown authority",
		},
	} {
		_, err := handshake(t, test.server, test.client)
		expectError(t, name, err, test.want)
	}
}

func TestHandshakeUsesConfiguredVersionsAndCipherSuites(t *testing.T) {
	a := must.Get(NewCA("ca", time.Hour))(t)
	with := func(setting string) *Context {
		return contextWithCert(t, a, Subject{"node", []string{"node"}}, time.Hour, setting)
	}
	for _, suite := range []string{
		"TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
	} {
		for _, curves := range [][]tls.CurveID{nil, {tls.CurveP256}} {
			// Restricting the server to the curve P-256 forces a HelloRetryRequest.
			server := with("cipher.suites=TLS_DHE_RSA_WITH_AES_256_GCM_SHA384, " + suite)
			server.server.CurvePreferences = curves
			state, err := handshake(t, server, with("").ClientForHost("node"))
			if err != nil || tls.CipherSuiteName(state.CipherSuite) != suite {
				t.Errorf("%s, %v: %s, %v", suite, curves, tls.CipherSuiteName(state.CipherSuite), err)
			}
		}
	}
	for _, test := range [][3]string{
		{"enabled.protocols=TLSv1.3", "enabled.protocols=TLSv1.2,TLSv1.1", "protocol version"},
		{"cipher.suites=TLS_AES_256_GCM_SHA384", "enabled.protocols=TLSv1.2", "protocol version"},
		{"cipher.suites=TLS_AES_128_GCM_SHA256", "cipher.suites=TLS_AES_256_GCM_SHA384", "not among ssl.cipher.suites"},
	} {
		_, err := handshake(t, with(test[0]), with(test[1]).ClientForHost("node"))
		expectError(t, test, err, test[2])
	}
}

// Name must handle arbitrary input, because subjects of untrusted certificates are logged.
func FuzzDistinguishedName(f *testing.F) {
	f.Add(must.Get(ReadCertificates("testdata/aes.pem", ""))(f)[0].RawSubject, "RULE:^CN=(.*?),.*$/$1/L,DEFAULT")
	f.Fuzz(func(_ *testing.T, raw []byte, text string) {
		all, _ := parseRules(text)
		_, _ = all.apply(Name(raw))
	})
}

func TestErrorsForUnsupportedStoresAndCertificatesIncludeHint(t *testing.T) {
	ca := must.Get(NewCA("ca", time.Hour))(t)
	node := contextWithCert(t, ca, Subject{"node", []string{"host"}}, time.Hour)
	for want, data := range map[string][]byte{"JCEKS": {0xce, 0xce, 0xce, 0xce, 0}, "in DER": node.Trusted()[0].Raw} {
		_, err := decodeStore(data, passwords{})
		expectError(t, want, err, want)
	}
	for want, change := range map[string]func(*x509.Certificate){
		"SHA-1": func(c *x509.Certificate) { c.SignatureAlgorithm = x509.ECDSAWithSHA1 },
		"critical extension": func(c *x509.Certificate) {
			c.UnhandledCriticalExtensions = []asn1.ObjectIdentifier{{1, 2}}
		},
	} {
		leaf := *node.KeyStoreCertificates()[0]
		change(&leaf)
		if hint := Hint(node.CheckClient([]*x509.Certificate{&leaf})); !strings.Contains(hint, want) {
			t.Errorf("got hint %q, want %q", hint, want)
		}
	}
}

func TestRulesConvertCaseAsJavaDoes(t *testing.T) {
	all := must.Get(parseRules("RULE:^CN=(.*)$/$1/L,RULE:^OU=(.*)$/$1/U"))(t)
	for name, want := range map[string]string{"CN=ADM\u0130N": "admi\u0307n", "OU=stra\u00dfe": "STRASSE"} {
		if got, err := all.apply(name); got != want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestVerifyingOnlyTheCANeedsATrustStore(t *testing.T) {
	withoutStore := must.Get(load())(t)
	if c := withoutStore.ClientVerifyingCA("host"); c.InsecureSkipVerify || c.ServerName != "host" {
		t.Error("the host name is not checked, although every CA of the system is trusted")
	}
}
