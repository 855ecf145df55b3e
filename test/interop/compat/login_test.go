//go:build e2e

package compat

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	franzplain "github.com/twmb/franz-go/pkg/sasl/plain"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// compareLogins runs the authentication scenarios on a new pair of brokers with SASL on both listeners.
func compareLogins(t *testing.T, install *apachekafka.Install) (results []result) {
	t.Helper()
	more := map[string]string{
		"listener.security.protocol.map":            "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"inter.broker.listener.name":                "PLAINTEXT",
		"sasl.enabled.mechanisms":                   "PLAIN,SCRAM-SHA-512",
		"sasl.mechanism.inter.broker.protocol":      "PLAIN",
		"sasl.mechanism.controller.protocol":        "PLAIN",
		"delegation.token.secret.key":               "key",
		"connections.max.reauth.ms":                 "3600000",
		"connection.failed.authentication.delay.ms": "0",
	}
	for _, prefix := range []string{"listener.name.plaintext.", "listener.name.controller."} {
		more[prefix+"scram-sha-512.sasl.jaas.config"] = sasl.SCRAMModule + " required;"
		more[prefix+"plain.sasl.jaas.config"] = "org.apache.kafka.common.security.plain.PlainLoginModule required " +
			"username=alice password=pw user_alice=pw user_bob=pw user_carol=pw;"
	}
	kafka, moldau := startBothWith(t, install, more, asUser("alice"))
	for _, s := range loginScenarios() {
		results = append(results, compare(t, s, kafka, moldau))
	}
	return results
}

func loginScenarios() []scenario {
	atBoth := func(run func(c, broker *client)) func(*client) {
		return func(broker *client) {
			for _, c := range []*client{broker.newConnection("compat"), broker.atController()} {
				run(c, broker)
				c.close()
			}
		}
	}
	return []scenario{
		{
			name: "SaslHandshake, SaslAuthenticate: valid and invalid request sequences, on both listeners",
			run:  atBoth(logins),
		},
		{name: "AlterUserScramCredentials, DescribeUserScramCredentials: on both listeners", run: atBoth(scramUsers)},
		{
			name: "Delegation tokens: created, described, used, renewed and expired, on both listeners",
			run:  atBoth(delegationTokens),
		},
	}
}

func asUser(name string) sasl.Client { return franzplain.Auth{User: name, Pass: "pw"}.AsMechanism() }

// logIn opens a new connection and authenticates it.
func (c *client) logIn(as sasl.Client) error {
	c.close()
	_, err := sasl.Login(c.ctx, as, c.node.addr, c.send)
	return err
}

// awaitLogin retries logIn until it succeeds, because new credentials take time to reach the node.
func (c *client) awaitLogin(as sasl.Client) {
	for deadline := time.Now().Add(responseTimeout); c.logIn(as) != nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.fail("%v", c.logIn(as))
		}
	}
}

func logins(c, _ *client) {
	handshake := func(mechanism string) kmsg.Request {
		return &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}
	}
	for v := range int16(3) {
		authenticate := func(message string) kmsg.Request {
			return &kmsg.SASLAuthenticateRequest{Version: v, SASLAuthBytes: []byte(message)}
		}
		plain := handshake("PLAIN")
		bob := authenticate("\x00bob\x00pw")
		other := &kmsg.DescribeClusterRequest{}
		for i, conversation := range [][]kmsg.Request{
			{plain, bob, bob},
			{plain, bob, plain, bob},
			{plain, bob, plain, authenticate("\x00carol\x00pw")},
			{plain, authenticate("\x00bob\x00no"), bob},
			{plain, authenticate("")},
			{handshake("SCRAM-SHA-512"), bob},
			{handshake("GSSAPI"), plain},
			{&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, bob},
			{bob},
			{other},
			{plain, plain, bob},
		} {
			c.close()
			for n, req := range conversation {
				c.call(fmt.Sprintf("%s, v%d: conversation %d, request %d", listener(c.node.controller), v, i, n), req)
			}
		}
	}
}

func scramUsers(c, broker *client) {
	type (
		set    = kmsg.AlterUserSCRAMCredentialsRequestUpsertion
		remove = kmsg.AlterUserSCRAMCredentialsRequestDeletion
	)
	c.awaitLogin(asUser("alice"))
	broker.awaitLogin(asUser("alice"))
	salted, _ := scram.SHA512.SaltedPassword("pw", []byte("salt"), 5000)
	user := func(name string, mechanism int8, iterations int32) set {
		return set{
			Name:           name,
			Mechanism:      mechanism,
			Iterations:     iterations,
			Salt:           []byte("salt"),
			SaltedPassword: salted,
		}
	}
	all := &kmsg.DescribeUserSCRAMCredentialsRequest{}
	alter := func(name string, left int, deletions []remove, upsertions ...set) {
		c.call(name, &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: deletions, Upsertions: upsertions})
		broker.retryUntil("the users are known", all, func(r kmsg.Response) bool {
			return len(r.(*kmsg.DescribeUserSCRAMCredentialsResponse).Results) == left
		})
		broker.call("after "+name, all)
	}
	alter("one", 1, nil, user("a=,ü", 2, 5000))
	alter("one valid entry among invalid ones", 2,
		[]remove{{Name: "missing", Mechanism: 1}, {Name: "a=,ü", Mechanism: 2}}, user("good", 2, 5000),
		user("a=,ü", 1, 4096),
		user("few", 1, 4095), user("many", 2, 16385), user("", 1, 4096), user("unknown", 3, 4096),
		user("twice", 1, 4096), user("twice", 2, 4096))
	broker.call("by name", &kmsg.DescribeUserSCRAMCredentialsRequest{
		Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{
			{Name: "good"},
			{Name: "a=,ü"},
			{Name: "x"},
			{Name: "good"},
		},
	})
	for _, auth := range []franzscram.Auth{
		{User: "good", Pass: "no"},
		{User: "x", Pass: "pw"},
		{User: "good", Pass: "pw", IsToken: true},
	} {
		c.script.note(fmt.Sprint("log in as ", auth), c.logIn(auth.AsSha512Mechanism()))
	}
	c.awaitLogin(franzscram.Auth{User: "good", Pass: "pw"}.AsSha512Mechanism())
	alter("delete", 0, []remove{{Name: "good", Mechanism: 2}, {Name: "a=,ü", Mechanism: 2}})
}

func delegationTokens(c, broker *client) {
	const hourMs = 3600_000
	broker.awaitLogin(asUser("bob"))
	for v := int16(1); v <= 3; v++ {
		step := func(name string) string { return fmt.Sprintf("%s, v%d: %s", listener(c.node.controller), v, name) }
		create := &kmsg.CreateDelegationTokenRequest{
			Version:            v,
			OwnerPrincipalType: new("User"),
			OwnerPrincipalName: new("dave"),
			MaxLifetimeMillis:  int64(v-1) * 20 * hourMs,
			Renewers: []kmsg.CreateDelegationTokenRequestRenewer{{
				PrincipalType: "User",
				PrincipalName: "bob",
			}},
		}
		c.awaitLogin(asUser("alice"))
		c.call(step("a renewer that is not a user principal"), &kmsg.CreateDelegationTokenRequest{
			Version:  v,
			Renewers: []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "Group"}},
		})
		created := c.callUnrecorded(create).(*kmsg.CreateDelegationTokenResponse)
		token := *created
		c.script.recordResponse(step("create"), c.node, create, created, nil)
		c.script.note(step("the HMAC is derived from the token ID"),
			string(token.HMAC) == string(scram.TokenHMAC("key", token.TokenID)))
		describe := &kmsg.DescribeDelegationTokenRequest{Version: v}
		renew := &kmsg.RenewDelegationTokenRequest{Version: min(v, 2), HMAC: token.HMAC, RenewTimeMillis: 2 * hourMs}
		expire := &kmsg.ExpireDelegationTokenRequest{
			Version:            min(v, 2),
			HMAC:               token.HMAC,
			ExpiryPeriodMillis: 30 * hourMs,
		}
		// awaitKnown waits until the broker and the controller have applied a change to the delegation token. Apache
		// Kafka updates its token caches asynchronously from the metadata log.
		awaitKnown := func(known bool) {
			c.awaitLogin(asUser("carol"))
			c.retryUntil("the controller has applied the token change", renew, func(r kmsg.Response) bool {
				return known !=
					(r.(*kmsg.RenewDelegationTokenResponse).ErrorCode == protocol.Code(kerr.DelegationTokenNotFound))
			})
			broker.retryUntil("the broker has applied the token change", describe, func(r kmsg.Response) bool {
				return known == (len(r.(*kmsg.DescribeDelegationTokenResponse).TokenDetails) > 0)
			})
		}
		awaitKnown(true)
		for _, owners := range [][]kmsg.DescribeDelegationTokenRequestOwner{
			nil, {}, {{PrincipalType: "User", PrincipalName: "bob"}}, {{PrincipalType: "User", PrincipalName: "x"}},
		} {
			broker.call(step(fmt.Sprint("describe ", owners == nil, owners)),
				&kmsg.DescribeDelegationTokenRequest{Version: v, Owners: owners})
		}
		byToken := franzscram.Auth{
			User:    token.TokenID,
			Pass:    scram.TokenPassword(token.HMAC),
			IsToken: true,
		}.AsSha512Mechanism()
		c.awaitLogin(byToken)
		c.call(step("create with a token"), create)
		for i, login := range []sasl.Client{byToken, asUser("carol"), asUser("alice"), asUser("bob")} {
			c.awaitLogin(login)
			c.call(step(fmt.Sprint("renew as user ", i)), renew)
			c.call(step(fmt.Sprint("expire as user ", i)), expire)
		}
		expire.ExpiryPeriodMillis = -1
		c.call(step("remove"), expire)
		awaitKnown(false)
		c.call(step("remove again"), expire)
	}
}

// normalizeLogins sorts SASL and SCRAM results. It replaces token IDs and HMACs by their lengths, and token timestamps
// by the number of hours from now.
func normalizeLogins(resp kmsg.Response) {
	hours := func(times ...*int64) {
		for _, ms := range times {
			if *ms > 0 {
				*ms = int64(time.Until(time.UnixMilli(*ms)).Round(time.Hour).Hours())
			}
		}
	}
	switch r := resp.(type) {
	case *kmsg.SASLHandshakeResponse:
		sortBy(r.SupportedMechanisms, func(name string) string { return name })
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		sortBy(r.Results, func(r kmsg.AlterUserSCRAMCredentialsResponseResult) string { return r.User })
	case *kmsg.DescribeUserSCRAMCredentialsResponse:
		sortBy(r.Results, func(r kmsg.DescribeUserSCRAMCredentialsResponseResult) string { return r.User })
	case *kmsg.CreateDelegationTokenResponse:
		r.TokenID, r.HMAC = fmt.Sprint(len(r.TokenID)), make([]byte, len(r.HMAC))
		hours(&r.IssueTimestamp, &r.ExpiryTimestamp, &r.MaxTimestamp)
	case *kmsg.RenewDelegationTokenResponse:
		hours(&r.ExpiryTimestamp)
	case *kmsg.ExpireDelegationTokenResponse:
		hours(&r.ExpiryTimestamp)
	case *kmsg.DescribeDelegationTokenResponse:
		for i := range r.TokenDetails {
			d := &r.TokenDetails[i]
			d.TokenID, d.HMAC = fmt.Sprint(len(d.TokenID)), make([]byte, len(d.HMAC))
			hours(&d.IssueTimestamp, &d.ExpiryTimestamp, &d.MaxTimestamp)
		}
	}
}

// describesAllUsersAtController reports whether a frame requests the SCRAM credentials of all users from the controller
// listener. Apache Kafka never responds to such a request.
func (c *client) describesAllUsersAtController(frame []byte) bool {
	describe, ok := requestOf(frame).(*kmsg.DescribeUserSCRAMCredentialsRequest)
	return ok && c.node.controller && describe.Users == nil
}
