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
)

// load takes keys as key=value, without ssl. before them.
func load(settings ...string) (*Context, error) {
	keys := map[string]string{}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		keys["ssl."+key] = value
	}
	return Load(func(key string) string { return keys[key] })
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func says(t *testing.T, what any, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%v: %v, want %q", what, err, want)
	}
}

// shake returns the server's view of a handshake, and the error of either side, the client's first.
func shake(server *Context, client *tls.Config) (tls.ConnectionState, error) {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	theirs := tls.Client(must(net.Dial("tcp", l.Addr().String())), client)
	defer theirs.Close()
	ours, done := server.Accept(must(l.Accept())), make(chan error)
	defer ours.Close()
	go func() { done <- theirs.Handshake() }()
	err := ours.Handshake()
	if first := <-done; first != nil {
		err = first
	}
	return ours.ConnectionState(), err
}

func TestStoresOfKeytoolAndOpenSSL(t *testing.T) {
	t.Chdir("testdata")
	text := string(must(os.ReadFile("pkcs1.pem")))
	for name, settings := range map[string][]string{
		"PKCS#1, the authority first":      {"keystore.location=pkcs1.pem"},
		"PEM on one line":                  {"keystore.key=" + strings.ReplaceAll(text, "\n", " ")},
		"PEM from the environment":         {"keystore.key=" + strings.ReplaceAll(text, "\n", `\n`)},
		"a key under AES":                  {"keystore.location=aes.pem", "key.password=keypass"},
		"a key under Triple DES":           {"keystore.location=3des.pem", "key.password=keypass"},
		"PKCS12 that is called JKS":        {"keystore.type=JKS", "keystore.location=openssl.p12", "truststore.location=trust.p12"},
		"one PKCS12 for both":              {"keystore.location=both.p12", "truststore.location=both.p12"},
		"JKS":                              {"keystore.location=key.jks", "key.password=keypass", "truststore.location=trust.jks"},
		"a negative serial number":         {"keystore.location=pkcs1.pem", "truststore.location=negative.pem"},
		"JKS trusted without its password": {"keystore.location=pkcs1.pem", "truststore.location=trust.jks", "truststore.password="},
	} {
		c, err := load(append([]string{"client.auth=required", "truststore.location=ca.pem", "keystore.password=storepass", "truststore.password=storepass"}, settings...)...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		state, err := shake(c, c.ClientOf("localhost"))
		says(t, name, err, "")
		if got, want := must(c.Principal(state)), "User:"+string(must(os.ReadFile("name.txt"))); got != want || len(c.Own()) != 2 {
			t.Errorf("%s: %s with a chain of %d, Java has %s", name, got, len(c.Own()), want)
		}
	}
}

func TestTheIssuerOfAKeyIsNotTrustedForThat(t *testing.T) {
	for _, file := range []string{"openssl.p12", "key.jks"} {
		if trusted := must(load("truststore.location=testdata/"+file, "truststore.password=storepass")).Trusted(); len(trusted) != 1 || trusted[0].IsCA {
			t.Errorf("%s: %d are trusted", file, len(trusted))
		}
	}
}

func TestErrorsNameTheKeyAndNoSecret(t *testing.T) {
	t.Chdir("testdata")
	for settings, want := range map[string]string{
		"keystore.location=none":                                         "ssl.keystore.location=none: no such file",
		"keystore.location=/dev/zero":                                    "no regular file",
		"keystore.location=name.txt":                                     "neither PEM nor",
		"keystore.location=ca.pem":                                       "no private key",
		"keystore.location=ca.pem keystore.key=hush":                     "remove one of the two",
		"keystore.location=key.jks keystore.password=hush":               "check ssl.keystore.password",
		"keystore.location=key.jks keystore.password=storepass":          "check ssl.key.password",
		"keystore.location=aes.pem":                                      "set ssl.key.password",
		"keystore.location=aes.pem key.password=hush":                    "check ssl.key.password",
		"keystore.location=3des.pem key.password=hush":                   "check ssl.key.password",
		"truststore.location=trust.p12 truststore.password=hush":         "check ssl.truststore.password",
		"truststore.certificates=hush":                                   "the PEM text of ssl.truststore",
		"keystore.type=PKCS11":                                           "want PEM, PKCS12 or JKS",
		"client.auth=maybe":                                              "want required",
		"enabled.protocols=TLSv1.1":                                      "nothing that is safe",
		"enabled.protocols=TLSv1.2 cipher.suites=TLS_AES_256_GCM_SHA384": "names none",
		"principal.mapping.rules=RULE:abc":                               "invalid rule `RULE:abc`",
		"principal.mapping.rules=RULE:(?!a)b/c/":                         "lookahead is not supported",
	} {
		_, err := load(strings.Fields(settings)...)
		if says(t, settings, err, want); err != nil && strings.Contains(err.Error(), "hush") {
			t.Errorf("a secret in %v", err)
		}
	}
}

func TestRules(t *testing.T) {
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
		if got, err := must(parseRules(text)).apply(name); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: %q, %v; want %q", text, got, err, want)
		}
	}
}

func issued(a *Authority, s Subject, validity time.Duration, more ...string) *Context {
	return must(load(append(more, "keystore.key="+string(must(a.Issue(s, validity)).PEM()), "truststore.certificates="+string(a.CertificatePEM()))...))
}

func TestClientsCheckTheServer(t *testing.T) {
	a, node := must(NewAuthority("ca", time.Hour)), Subject{"node", []string{"host", "10.0.0.1"}}
	good, expired, foreign := issued(a, node, time.Hour), issued(a, node, -time.Hour), issued(must(NewAuthority("ca", time.Hour)), node, time.Hour)
	for name, test := range map[string]struct {
		server *Context
		client *tls.Config
		want   string
	}{
		"an address":                  {good, good.ClientOf("10.0.0.1"), ""},
		"another address":             {good, good.ClientOf("10.0.0.2"), "not 10.0.0.2"},
		"the common name beside SANs": {good, good.ClientOf("node"), "not node"},
		"any name":                    {good, good.ClientOfAnyName("other"), ""},
		"any name, expired":           {expired, good.ClientOfAnyName("host"), "expired"},
		"any name, foreign":           {foreign, good.ClientOfAnyName("host"), "unknown authority"},
		"a client poses as a node":    {issued(a, Subject{Name: "host"}, time.Hour), good.ClientOf("host"), "key usage"},
		"anonymous":                   {issued(a, node, time.Hour, "client.auth=required"), good.Anonymous().ClientOf("host"), "didn't provide"},
		"requested, and foreign":      {issued(a, node, time.Hour, "client.auth=requested"), &tls.Config{InsecureSkipVerify: true, Certificates: foreign.own}, "unknown authority"},
	} {
		_, err := shake(test.server, test.client)
		says(t, name, err, test.want)
	}
}

func TestVersionsAndSuitesAreThoseConfigured(t *testing.T) {
	a := must(NewAuthority("ca", time.Hour))
	with := func(setting string) *Context { return issued(a, Subject{"node", []string{"node"}}, time.Hour, setting) }
	for _, suite := range []string{"TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"} {
		for _, curves := range [][]tls.CurveID{nil, {tls.CurveP256}} { // The second takes a HelloRetryRequest.
			server := with("cipher.suites=TLS_DHE_RSA_WITH_AES_256_GCM_SHA384, " + suite)
			server.server.CurvePreferences = curves
			if state, err := shake(server, with("").ClientOf("node")); err != nil || tls.CipherSuiteName(state.CipherSuite) != suite {
				t.Errorf("%s, %v: %s, %v", suite, curves, tls.CipherSuiteName(state.CipherSuite), err)
			}
		}
	}
	for _, test := range [][3]string{
		{"enabled.protocols=TLSv1.3", "enabled.protocols=TLSv1.2,TLSv1.1", "protocol version"},
		{"cipher.suites=TLS_AES_256_GCM_SHA384", "enabled.protocols=TLSv1.2", "protocol version"},
		{"cipher.suites=TLS_AES_128_GCM_SHA256", "cipher.suites=TLS_AES_256_GCM_SHA384", "not among ssl.cipher.suites"},
	} {
		_, err := shake(with(test[0]), with(test[1]).ClientOf("node"))
		says(t, test, err, test[2])
	}
}

// A name is logged before its certificate is trusted.
func FuzzName(f *testing.F) {
	f.Add(must(ReadCertificates("testdata/aes.pem", ""))[0].RawSubject, "RULE:^CN=(.*?),.*$/$1/L,DEFAULT")
	f.Fuzz(func(_ *testing.T, raw []byte, text string) {
		all, _ := parseRules(text)
		_, _ = all.apply(Name(raw))
	})
}

func TestWhatOnlyJavaAcceptsIsExplained(t *testing.T) {
	authority := must(NewAuthority("ca", time.Hour))
	node := issued(authority, Subject{"node", []string{"host"}}, time.Hour)
	for want, data := range map[string][]byte{"JCEKS": {0xce, 0xce, 0xce, 0xce, 0}, "in DER": node.Trusted()[0].Raw} {
		_, err := decodeStore(data, passwords{})
		says(t, want, err, want)
	}
	for want, change := range map[string]func(*x509.Certificate){
		"SHA-1": func(c *x509.Certificate) { c.SignatureAlgorithm = x509.ECDSAWithSHA1 },
		"critical extension": func(c *x509.Certificate) {
			c.UnhandledCriticalExtensions = []asn1.ObjectIdentifier{{1, 2}}
		},
	} {
		leaf := *node.Own()[0]
		change(&leaf)
		if hint := Hint(node.CheckClient([]*x509.Certificate{&leaf})); !strings.Contains(hint, want) {
			t.Errorf("%q, want %q", hint, want)
		}
	}
}
