package sasl

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	franz "github.com/twmb/franz-go/pkg/sasl"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
	"moldau.dev/moldau/internal/security/scram"
)

// options returns Options for the listener L. entry holds the options of the JAAS entry, and each setting has the form
// key=value.
func options(t testing.TB, mechanism, entry string, settings ...string) Options {
	o := Options{Mechanism: mechanism, Listener: "L"}
	properties := map[string]string{"moldau.sasl.kerberos.conf": os.DevNull}
	if entry != "" {
		properties["sasl.jaas.config"] = o.module() + " required " + entry + ";"
	}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		properties[key] = value
	}
	o.Settings = must.Get(config.ClientSASL(properties, ""))(t)
	return o
}

func writeTempFile(t testing.TB, content []byte) string {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// fakeUsers implements Users. Its users have the password "secret". It also has two delegation tokens, owned by bob,
// with the password "hmac".
type fakeUsers struct {
	credential scram.Credential
	controller bool
	secret     []byte
}

func newFakeUsers(t testing.TB, m scram.Mechanism, salt []byte) fakeUsers {
	return fakeUsers{credential: must.Get(m.Derive("secret", salt, 5000))(t), secret: scram.NewSalt()}
}

func (c fakeUsers) Secret() []byte                                         { return c.secret }
func (c fakeUsers) NeedsQuorum() bool                                      { return c.controller }
func (c fakeUsers) AnyCredential(scram.Mechanism) (scram.Credential, bool) { return c.credential, true }

func (c fakeUsers) Credential(_ scram.Mechanism, user string) (scram.Credential, bool) {
	return c.credential, user == "alice" || user == "CN=a,O=b"
}

func (fakeUsers) Token(id string) (string, *Identity) {
	if left, ok := map[string]time.Duration{"fresh": time.Hour, "stale": -time.Second}[id]; ok {
		return "hmac", &Identity{Principal: "User:bob", Expires: time.Now().Add(left), TokenID: id}
	}
	return "", nil
}

// outcome returns the authenticated principal, or the reason why the login was rejected.
func (s Step) outcome() string {
	if s.Identity != nil {
		return s.Identity.Principal
	}
	return s.Rejection.Error()
}

// runExchange runs a SASL exchange to its end. It returns the outcome and the messages that the client sent.
func runExchange(server Server, session franz.Session, message []byte, err error) (outcome string, sent [][]byte) {
	for exchange := server.Begin(netip.IPv6Loopback()); err == nil; {
		sent = append(sent, message)
		step := exchange(context.Background(), message)
		if step.Rejection != nil || step.Identity != nil {
			return step.outcome(), sent
		}
		_, message, err = session.Challenge(step.Response)
	}
	return err.Error(), sent
}

func logIn(server Server, client Client) (outcome string, sent [][]byte) {
	session, message, err := client.Authenticate(context.Background(), "node:9092")
	return runExchange(server, session, message, err)
}

func TestSCRAMLoginAcceptsOnlyValidPasswordsAndTokens(t *testing.T) {
	for _, m := range scram.Mechanisms() {
		for _, test := range []struct {
			controller  bool
			entry, want string
		}{
			{false, "username=alice password=secret", "User:alice"},
			{false, `username="CN=a,O=b" password=secret`, "User:CN=a,O=b"},
			{false, "username=alice password=wrong", "the password is wrong"},
			{false, "username=unknown password=secret", "no such user"},
			{false, "username=fresh password=hmac tokenauth=true", "User:bob"},
			{false, "username=fresh password=hmac", "no such user"},
			{false, "username=fresh password=wrong tokenauth=true", "token is wrong"},
			{false, "username=stale password=hmac tokenauth=true", "has expired"},
			{false, "username=alice password=secret tokenauth=true", "no such delegation token"},
			{false, "username=node password=own", "no such user"},
			{true, "username=node password=own", "User:node"},
			{true, "username=other password=its", "User:other"},
			{true, "username=node password=its", "the password is wrong"},
		} {
			users := newFakeUsers(t, m, scram.NewSalt())
			users.controller = test.controller
			server := must.Get(OpenServer(options(t, m.String(), "username=node password=own user_other=its"),
				users))(t)
			got, sent := logIn(server, must.Get(OpenClient(options(t, m.String(), test.entry)))(t))
			if !strings.Contains(got, test.want) || len(sent) != 2 {
				t.Fatalf("%v, %s: got %q after %d messages, want %q after 2", m, test.entry, got, len(sent), test.want)
			}
			again := server.Begin(netip.Addr{})
			again(t.Context(), sent[0])
			if again(t.Context(), sent[1]).Rejection == nil {
				t.Errorf("%v, %s: a replayed login was accepted", m, test.entry)
			}
		}
	}
}

func TestSCRAMChallengeDoesNotRevealUnknownUsers(t *testing.T) {
	for salt, form := range map[string]string{
		"1jk7i6a6z55nrubvsfmo0hr0ab": `^.{32,36},i=5000$`,
		strings.Repeat("\xff", 48):   `^.{64},i=5000$`,
	} {
		users := newFakeUsers(t, scram.SHA256, []byte(salt))
		// Get each SCRAM challenge from a new server, to simulate logins at different nodes.
		challenge := func(user string) string {
			step := must.Get(OpenServer(options(t, "SCRAM-SHA-256", ""), users))(t).
				Begin(netip.Addr{})(t.Context(), []byte("n,,n="+user+",r=x"))
			_, salt, _ := strings.Cut(string(step.Response), ",s=")
			if !regexp.MustCompile(form).MatchString(salt) {
				t.Errorf("user %s: the challenge %q has an unexpected format", user, step.Response)
			}
			return salt
		}
		if x := challenge("x"); x != challenge("x") || x == challenge("y") || x == challenge("alice") {
			t.Error("want a distinct salt for each user name that is the same on all nodes")
		}
	}
}

func TestSCRAMSaltsOfUnknownUsersAreUnpredictable(t *testing.T) {
	saltOf := func(users fakeUsers, message string) string {
		step := must.Get(OpenServer(options(t, "SCRAM-SHA-256", ""), users))(t).Begin(netip.Addr{})(t.Context(),
			[]byte(message))
		return strings.Split(string(step.Response), ",")[1]
	}
	const unknownUser = "n,,n=unknown,r=x"
	users := newFakeUsers(t, scram.SHA256, scram.NewSalt())
	decoySalt := saltOf(users, unknownUser)
	if decoySalt == saltOf(users, unknownUser+",tokenauth=true") {
		t.Error("an unknown user has the same salt as a token with that ID, which reveals that the user does not exist")
	}
	if decoySalt == saltOf(newFakeUsers(t, scram.SHA256, users.credential.Salt), unknownUser) {
		t.Error("the decoy salt does not depend on the cluster secret, which allows offline password guessing")
	}
	users.secret = nil
	if one, another := saltOf(users, unknownUser), saltOf(users, unknownUser); one == another {
		t.Error("the decoy salt is predictable when the cluster has no secret")
	}
}

func TestJAASConfigParserHandlesCommentsQuotesAndEscapes(t *testing.T) {
	e, err := parseJAASConfig(
		"a.B$C /* why */ REQUIRED\n user_a-b = \"x \\\"y\\\\;//\\101\\t\" 'user_a@b'='ü' on=true empty=\"\"; // end")
	want := map[string]string{"user_a-b": "x \"y\\;//A\t", "user_a@b": "ü", "on": "true", "empty": ""}
	if diff := cmp.Diff(want, e.options); err != nil || e.module != "a.B$C" || diff != "" {
		t.Errorf("%s, %v\n%s", e.module, err, diff)
	}
}

func TestJAASSectionIsSelectedByListenerAndMechanism(t *testing.T) {
	file := writeTempFile(t, []byte(`// Of a real cluster.
		KafkaServer { `+SCRAMModule+` required username=scram; `+plainModule+` required username=plain; };
		inner.KafkaServer { `+plainModule+` required username=inner; };
		KafkaClient { `+plainModule+` required username=client; };
		Client { org.apache.zookeeper.server.auth.DigestLoginModule required; };`))
	settings := must.Get(config.ClientSASL(nil, "-Xmx1g -Djava.security.auth.login.config="+file))(t)
	for want, o := range map[string]Options{
		"scram":  {settings, "SCRAM-SHA-512", "L", nil, nil},
		"plain":  {settings, Plain, "L", nil, nil},
		"inner":  {settings, Plain, "INNER", nil, nil},
		"client": {settings, "SCRAM-SHA-256", "", nil, nil},
	} {
		if entry, err := o.entry(); err != nil || entry["username"] != want {
			t.Errorf("got %v, %v; want username %s", entry, err, want)
		}
	}
}

func TestInvalidSettingsAreReportedWithoutSecrets(t *testing.T) {
	const jaas, keys = "sasl.jaas.config=" + plainModule, "sasl.oauthbearer.jwks.endpoint.url=https://example.invalid"
	for want, o := range map[string]Options{
		"want PLAIN": options(t, "NTLM", ""),
		"set listener.name.l.plain.sasl.jaas.config=": options(t, Plain, ""),
		"semicolon":                options(t, Plain, "", jaas+` required user_a="hush"`),
		"more than one":            options(t, Plain, `user_a="hush"; b required`),
		"not followed by required": options(t, Plain, "", jaas+` hush;`),
		"no value":                 options(t, Plain, `user_a=a hush`),
		"not closed":               options(t, Plain, `user_a="hush`),
		"file:3: a semicolon": options(t, Plain, "",
			"moldau.sasl.jaas.file="+writeTempFile(t, []byte("A {\nb required c=hush;\n}"))),
		"login module com.Ldap":  options(t, Plain, "", "sasl.jaas.config=com.Ldap required a=hush;"),
		"handler.class=com.Ldap": options(t, Plain, "user_a=hush", "sasl.server.callback.handler.class=com.Ldap"),
		"needs the keys":         options(t, OAuthBearer, ""),
		"jwks_uri": options(t, OAuthBearer, " ",
			"sasl.server.callback.handler.class="+kafkaClasses+"oauthbearer.OAuthBearerValidatorCallbackHandler"),
		"keys of the identity provider": options(t, OAuthBearer, " "),
		"OAUTHBEARER needs": options(t, OAuthBearer, "unsecuredLoginStringClaim_sub=a",
			"sasl.oauthbearer.jwt.validator.class="+kafkaClasses+"oauthbearer.BrokerJwtValidator"),
		"jwks.endpoint.url":          options(t, OAuthBearer, " ", "sasl.oauthbearer.expected.issuer=a"),
		"expected.audience":          options(t, OAuthBearer, " ", keys),
		"expected.issuer":            options(t, OAuthBearer, " ", keys, "sasl.oauthbearer.expected.audience=a"),
		"in sasl.enabled.mechanisms": options(t, GSSAPI, ""),
		"is not a keytab": options(t, GSSAPI,
			`principal=a keyTab="`+writeTempFile(t, []byte("\x05\x02\x00\x00\x01\x00hush"))+`"`),
	} {
		_, err := OpenServer(o, fakeUsers{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("got %v, want an error with %q and without the password", err, want)
		}
	}
}

// FuzzSASLMessages sends two messages to every mechanism, and also parses the second as a JAAS file and as a name rule.
// The seeds use credentials that the servers do not accept, so no login may succeed.
func FuzzSASLMessages(f *testing.F) {
	provider := sasltest.New(f)
	servers := []Server{
		must.Get(OpenServer(options(f, Plain, "user_alice="+string(scram.NewSalt())), nil))(f),
		must.Get(OpenServer(options(f, "SCRAM-SHA-512", ""), newFakeUsers(f, scram.SHA512, scram.NewSalt())))(f),
		oauthServerOf(f, "file:"+writeTempFile(f, provider.Keys())),
		newRealm(f, 18).server(),
	}
	f.Add([]byte("\x00alice\x00secret"), []byte(`A { b required c="d\101" /* */ e=f; };`))
	f.Add([]byte("n,,n=alice,r=x,tokenauth=true"), []byte("c=biws,r=x,p=AAAA"))
	f.Add([]byte("n,a=alice,\x01auth=Bearer "+provider.Token("alice", map[string]any{"exp": 1})+"\x01a=b\x01\x01"),
		[]byte("RULE:[1:$1@$0](.*)s/@(.*)/$1/g/L"))
	other := newRealm(f, 18)
	_, sent := other.ticket("alice@EXAMPLE", "kafka/node", time.Hour).logIn(other.server())
	f.Add(sent[0], sent[1])
	admitted := gssContext{key: other.ticket("alice@EXAMPLE", "kafka/node", time.Hour).key}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		for _, server := range servers {
			exchange := server.Begin(netip.Addr{})
			step := exchange(t.Context(), first)
			if step.Rejection == nil && step.Identity == nil {
				step = exchange(t.Context(), second)
			}
			if step.Identity != nil || step.Rejection.Hint == "" || len(step.Rejection.Error()) > 4<<10 {
				t.Errorf("%T: %s", server, step.outcome())
			}
		}
		if admitted.verify(initiator, second) == nil {
			t.Error("an invalid signature was accepted")
		}
		parseJAASFile(string(second))
		rules, _ := parseNameRules([]string{string(second)})
		localName(rules, []string{"alice"}, "A", "A")
	})
}

// A client can name the files of a listener that it adds. A pipe would block the node, and /dev/zero fill its memory.
func TestServerReadsOnlySmallRegularFiles(t *testing.T) {
	large := writeTempFile(t, nil)
	must.OK(t, os.Truncate(large, 17<<20))
	for _, file := range []string{os.DevNull, large} {
		for _, o := range []Options{
			options(t, GSSAPI, `principal="kafka/node@EXAMPLE" keyTab="`+file+`"`),
			options(t, OAuthBearer, " ", "sasl.oauthbearer.jwks.endpoint.url=file://"+file,
				"sasl.oauthbearer.expected.audience=a", "sasl.oauthbearer.expected.issuer=a"),
		} {
			if _, err := OpenServer(o, nil); err == nil || !strings.Contains(err.Error(), "not a regular file") {
				t.Errorf("%s with %s: got %v", o.Mechanism, file, err)
			}
		}
	}
}
