package sasl

import (
	"crypto/rand"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
)

// realm is a fake KDC that issues tickets for the realm EXAMPLE. The tests in test/e2e/sasl use a real KDC.
type realm struct {
	t     testing.TB
	keys  *keytab.Keytab
	etype int32
}

func newRealm(t testing.TB, etype int32) *realm {
	r := &realm{t, keytab.New(), etype}
	for _, service := range []string{"kafka/node", "http/node"} {
		must.OK(t, r.keys.AddEntry(service, "EXAMPLE", rand.Text(), time.Now(), 1, etype))
	}
	return r
}

func (r *realm) server() Server {
	return must.Get(OpenServer(
		options(r.t, GSSAPI, `principal="kafka/node@EXAMPLE" keyTab="`+writeTempFile(r.t,
			must.Get(r.keys.Marshal())(r.t))+`"`), nil))(r.t)
}

func (r *realm) ticket(client, service string, validity time.Duration) *ticket {
	name, realm := types.ParseSPNString(client)
	begin := time.Now().UTC().Add(-2 * time.Hour)
	end := time.Now().UTC().Add(validity)
	sealed, key, err := messages.NewTicket(name, realm, types.NewPrincipalName(1, service), "EXAMPLE",
		types.NewKrbFlags(), r.keys, r.etype, 1, begin, begin, end, end)
	return must.Get(&ticket{sealed, key, name, realm}, err)(r.t)
}

func (t *ticket) logIn(server Server) (string, [][]byte) {
	session, message, err := t.startLogin()
	return runExchange(server, session, message, err)
}

func TestKerberosLoginReportsTheEndOfItsTicket(t *testing.T) {
	r := newRealm(t, etypeID.AES256_CTS_HMAC_SHA1_96)
	exchange := r.server().Begin(netip.IPv6Loopback())
	session, message, err := r.ticket("alice@EXAMPLE", "kafka/node", time.Hour).startLogin()
	must.OK(t, err)
	step := exchange(t.Context(), message)
	for step.Identity == nil && step.Rejection == nil {
		_, message, err = session.Challenge(step.Response)
		must.OK(t, err)
		step = exchange(t.Context(), message)
	}
	id := step.Identity
	if id == nil || !id.Expires.IsZero() || time.Until(id.KerberosEnds).Round(time.Hour) != time.Hour {
		t.Errorf("got %+v", id)
	}
}

func TestKerberosClientOmitsEmptyPreauthenticationData(t *testing.T) {
	kdc := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	defer kdc.Close()
	received := make(chan []byte, 1)
	go func() {
		packet := make([]byte, 4096)
		n, client, _ := kdc.ReadFrom(packet)
		received <- packet[:n]
		_, _ = kdc.WriteTo([]byte("no ticket"), client)
	}()
	conf := krbconfig.New()
	conf.Realms = []krbconfig.Realm{{Realm: "EXAMPLE", KDC: []string{kdc.LocalAddr().String()}}}
	keys := writeTempFile(t, must.Get(newRealm(t, etypeID.AES256_CTS_HMAC_SHA1_96).keys.Marshal())(t))
	client := &kerberosClient{options: &Options{}, conf: conf, principal: "kafka/node@EXAMPLE", keytab: keys}
	_, _, err := client.loginByKeytab()
	if len(received) == 0 {
		t.Fatalf("the KDC received no request: %v", err)
	}
	var req messages.ASReq
	must.OK(t, req.Unmarshal(<-received))
	if req.PAData != nil {
		t.Errorf("got the pre-authentication data %v, want no such field", req.PAData)
	}
}

func TestKerberosServerRejectsInvalidTickets(t *testing.T) {
	r := newRealm(t, etypeID.AES256_CTS_HMAC_SHA1_96)
	server := r.server()
	otherRealm := r.ticket("alice@OTHER", "kafka/node", time.Hour)
	renamed := r.ticket("alice@EXAMPLE", "kafka/node", time.Hour)
	otherRealm.clientRealm = "EXAMPLE"
	renamed.client = types.NewPrincipalName(1, "admin")
	short := r.ticket("alice@EXAMPLE", "kafka/node", time.Hour)
	short.EncPart.Cipher = []byte{1}
	large := r.ticket(strings.Repeat("a", maxTokenSize)+"@EXAMPLE", "kafka/node", time.Hour)
	for want, ticket := range map[string]*ticket{
		"User:alice":                     r.ticket("alice/laptop@EXAMPLE", "kafka/node", time.Hour),
		"has expired":                    r.ticket("alice@EXAMPLE", "kafka/node", -time.Hour),
		"http/node@EXAMPLE was rejected": r.ticket("alice@EXAMPLE", "http/node", time.Hour),
		"error decrypting":               newRealm(t, r.etype).ticket("alice@EXAMPLE", "kafka/node", time.Hour),
		"no rule":                        otherRealm,
		"does not match":                 renamed,
		"malformed":                      short,
		"but the limit is":               large,
	} {
		got, sent := ticket.logIn(server)
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if server.Begin(netip.Addr{})(t.Context(), sent[0]).Rejection == nil {
			t.Errorf("%s: a replayed login was accepted", want)
		}
	}
	weak := newRealm(t, etypeID.RC4_HMAC)
	got, _ := weak.ticket("alice@EXAMPLE", "kafka/node", time.Hour).logIn(weak.server())
	if !strings.Contains(got, "only AES") {
		t.Errorf("RC4: %s", got)
	}
}

func TestKerberosReplayAtAnotherListenerIsRejected(t *testing.T) {
	r := newRealm(t, etypeID.AES256_CTS_HMAC_SHA1_96)
	o := options(t, GSSAPI,
		`principal="kafka/node@EXAMPLE" keyTab="`+writeTempFile(t, must.Get(r.keys.Marshal())(t))+`"`)
	o.ReplayCache = new(ReplayCache)
	_, sent := r.ticket("alice@EXAMPLE", "kafka/node", time.Hour).logIn(must.Get(OpenServer(o, nil))(t))
	again := must.Get(OpenServer(o, nil))(t).Begin(netip.Addr{})
	if again(t.Context(), sent[0]).Rejection == nil {
		t.Errorf("a login replayed at another listener was not rejected: %s", again(t.Context(), sent[1]).outcome())
	}
}

func TestKerberosReplayAfterRestartIsRejected(t *testing.T) {
	r := newRealm(t, etypeID.AES256_CTS_HMAC_SHA1_96)
	o := options(t, GSSAPI,
		`principal="kafka/node@EXAMPLE" keyTab="`+writeTempFile(t, must.Get(r.keys.Marshal())(t))+`"`)
	bubble.Test(t, func(t *testing.T) {
		start := func() Server {
			time.Sleep(time.Millisecond)
			o.ReplayCache = new(ReplayCache)
			o.ReplayCache.RejectBefore(time.Now())
			return must.Get(OpenServer(o, nil))(t)
		}
		got, sent := r.ticket("alice@EXAMPLE", "kafka/node", time.Hour).logIn(start())
		if got != "User:alice" {
			t.Fatal(got)
		}
		if start().Begin(netip.Addr{})(t.Context(), sent[0]).Rejection == nil {
			t.Error("a login was accepted again after a restart")
		}
	})
}

func TestGSSAPIServerRejectsInvalidSecurityLayerReply(t *testing.T) {
	r := newRealm(t, etypeID.AES128_CTS_HMAC_SHA1_96)
	for want, change := range map[string]func(offer, choice []byte) []byte{
		"acceptor flag": func(offer, _ []byte) []byte { return offer },
		"not signed":    func(_, choice []byte) []byte { return append(choice, 0) },
		"shorter":       func(_, _ []byte) []byte { return nil },
		// Rotate the token bytes, as Windows does (the right rotation count of RFC 4121).
		"User:alice": func(_, choice []byte) []byte {
			choice[7] = 12
			return slices.Concat(choice[:16], choice[20:], choice[16:20])
		},
	} {
		session, message, err := r.ticket("alice@EXAMPLE", "kafka/node", time.Hour).startLogin()
		got, _ := runExchange(r.server(), challenge(func(offer []byte) (bool, []byte, error) {
			done, choice, err := session.Challenge(offer)
			return done, change(offer, choice), err
		}), message, err)
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestKerberosRulesConvertPrincipalToLocalName(t *testing.T) {
	rules := must.Get(parseNameRules([]string{
		"RULE:[1:$1@$0](.*@AD)s/@.*///L", `RULE:[2:$1](App\..*)s/App\.(.*)/$1_x/g`, "RULE:[2:$2](aa)s/a/b/U",
		"RULE:[1:$1@$0](.*@RAW)", "DEFAULT",
	}))(t)
	for principal, want := range map[string]string{
		"Bob@AD":        "bob",
		"ADM\u0130N@AD": "admi\u0307n",
		"Bob@AD.EVIL":   "",
		"App.pay/h@X":   "pay_x",
		"x/aa@X":        "BA",
		"a@RAW":         "",
		"kafka/h@HOME":  "kafka",
		"a/b/c@HOME":    "",
	} {
		name, realm := types.ParseSPNString(principal)
		if got, ok := localName(rules, name.NameString, realm, "HOME"); ok != (want != "") || ok && got != want {
			t.Errorf("%s: got %q, %v; want %q", principal, got, ok, want)
		}
	}
}

func TestKrb5ConfIncludesAreMerged(t *testing.T) {
	included := writeTempFile(t, []byte("[libdefaults]\n default_realm = A\n[realms]\n A = {\n kdc = a:88\n }"))
	must.OK(t, os.WriteFile(included+".bak", []byte("[libdefaults]\n default_realm = OLD\n"), 0o600))
	conf := must.Get(readKrb5Conf(writeTempFile(t, []byte("includedir "+filepath.Dir(included)+
		"\n[libdefaults]\n dns_canonicalize_hostname = fallback\n[realms]\n B = {\n kdc = b\n }\n"))))(t)
	if conf.LibDefaults.DefaultRealm != "A" || len(conf.Realms) != 2 {
		t.Errorf("got default realm %s and realms %+v, want A and two realms",
			conf.LibDefaults.DefaultRealm, conf.Realms)
	}
}
