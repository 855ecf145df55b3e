package controller

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func activeHarness(t *testing.T, version metadata.MetadataVersion, overrides ...string) *harness {
	b := newHarness(t, overrides...)
	b.do(func() Result { return b.core.Activate(b.now, metadata.BootstrapRecords(version)) })
	return b
}

func (b *harness) createToken(requester string, renewer string) *kmsg.CreateDelegationTokenResponse {
	req := &kmsg.CreateDelegationTokenRequest{
		Renewers: []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "User", PrincipalName: renewer}},
	}
	return b.do(func() Result {
		return b.core.CreateDelegationToken(b.now, requester, req)
	}).Response.(*kmsg.CreateDelegationTokenResponse)
}

func TestDelegationTokenCanBeRenewedAndExpired(t *testing.T) {
	b := activeHarness(t, metadata.NewestMetadataVersion, "delegation.token.secret.key=k")
	created, token := b.now, b.createToken("User:owner", "renewer")
	b.core.Load(b.image) // Simulate a controller failover.
	b.do(func() Result { return b.core.Activate(b.now, nil) })
	const hour, gone = int64(time.Hour / time.Millisecond), -1
	for _, step := range []struct {
		atHour        time.Duration
		op, principal string
		periodMs      int64
		code          string
		expiryHour    int64
	}{
		{1, "tick", "", 0, "NONE", 24},
		{1, "renew", "other", -1, "DELEGATION_TOKEN_OWNER_MISMATCH", 24},
		{1, "expire", "other", -1, "DELEGATION_TOKEN_OWNER_MISMATCH", 24},
		{2, "renew", "renewer", math.MaxInt64, "NONE", 26},
		{2, "renew", "owner", hour, "NONE", 3},
		{3, "expire", "owner", math.MaxInt64, "NONE", 168},
		{160, "renew", "owner", 0, "NONE", 168},
		{169, "renew", "owner", 0, "DELEGATION_TOKEN_EXPIRED", 168},
		{169, "expire", "owner", hour, "DELEGATION_TOKEN_EXPIRED", 168},
		{169, "tick", "", 0, "NONE", gone},
		{169, "expire", "owner", -1, "DELEGATION_TOKEN_NOT_FOUND", gone},
	} {
		now := created.Add(step.atHour * time.Hour)
		code := int16(0)
		expiry := int64(gone)
		b.do(func() (r Result) {
			switch step.op {
			case "renew":
				r = b.core.RenewDelegationToken(now, "User:"+step.principal, &kmsg.RenewDelegationTokenRequest{
					HMAC:            token.HMAC,
					RenewTimeMillis: step.periodMs,
				})
				code = r.Response.(*kmsg.RenewDelegationTokenResponse).ErrorCode
			case "expire":
				r = b.core.ExpireDelegationToken(now, "User:"+step.principal, &kmsg.ExpireDelegationTokenRequest{
					HMAC:               token.HMAC,
					ExpiryPeriodMillis: step.periodMs,
				})
				code = r.Response.(*kmsg.ExpireDelegationTokenResponse).ErrorCode
			default:
				r, _ = b.core.Tick(now)
			}
			return r
		})
		if stored := b.image.DelegationToken(token.TokenID); stored != nil {
			expiry = (stored.ExpirationTimestamp - created.UnixMilli()) / hour
		}
		if protocol.ErrorName(code) != step.code || expiry != step.expiryHour {
			t.Errorf("%+v: %s, expiry %d", step, protocol.ErrorName(code), expiry)
		}
	}
	if len(b.core.tokenIDs) > 0 {
		t.Error("the token is still in the index")
	}
}

func TestCreateDelegationTokenRejectsInvalidRequests(t *testing.T) {
	const key = "delegation.token.secret.key=k"
	full := activeHarness(t, metadata.NewestMetadataVersion, key)
	full.do(func() (r Result) {
		for i := range maxTokensPerRequester {
			r.Records = append(r.Records, &metadata.DelegationTokenRecord{
				TokenID:   strconv.Itoa(i),
				Requester: "User:greedy",
				Renewers:  []string{},
			})
		}
		return r
	})
	for resp, want := range map[*kmsg.CreateDelegationTokenResponse]string{
		activeHarness(t,
			metadata.NewestMetadataVersion).createToken("User:a", "b"): "DELEGATION_TOKEN_AUTH_DISABLED",
		activeHarness(t, metadata.MetadataVersion36IV1, key).createToken("User:a", "b"): "UNSUPPORTED_VERSION",
		full.createToken("User:greedy", "b"):                                            "POLICY_VIOLATION",
		full.createToken("User:a", strings.Repeat("b", maxTokenNameBytes)):              "POLICY_VIOLATION",
		full.createToken("User:a", "b"):                                                 "NONE",
	} {
		if got := protocol.ErrorName(resp.ErrorCode); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestAlterScramCredentialsReturnsResultPerUser(t *testing.T) {
	b, salt := activeHarness(t, metadata.NewestMetadataVersion), []byte("salt")
	req := &kmsg.AlterUserSCRAMCredentialsRequest{
		Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "missing", Mechanism: 1}},
	}
	for _, name := range []string{"twice", "good", "", "twice"} {
		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name:           name,
			Mechanism:      2,
			Iterations:     4096,
			Salt:           salt,
			SaltedPassword: salt,
		})
	}
	result := b.do(func() Result { return b.core.AlterUserScramCredentials(b.now, req) })
	// Overwrite the salt, as the reuse of the request buffer would, to check that the stored credential is a copy.
	clear(salt)
	got := ""
	for _, r := range result.Response.(*kmsg.AlterUserSCRAMCredentialsResponse).Results {
		got += r.User + ":" + protocol.ErrorName(r.ErrorCode) + " "
	}
	if got != ":UNACCEPTABLE_CREDENTIAL good:NONE missing:RESOURCE_NOT_FOUND twice:DUPLICATE_RESOURCE " ||
		len(result.Records) != 1 ||
		string(b.core.Image().FirstScramCredential(2).Salt) != "salt" || b.image.FirstScramCredential(1) != nil {
		t.Errorf("%s, %s", got, show(result.Records))
	}
}

func TestSuperUserCanShortenButNotExtendTokenLifetime(t *testing.T) {
	b := activeHarness(t, metadata.NewestMetadataVersion, "delegation.token.secret.key=k", "super.users=User:root",
		"authorizer.class.name=")
	token := b.createToken("User:owner", "renewer")
	expire := func(periodMs int64) *metadata.DelegationTokenRecord {
		req := &kmsg.ExpireDelegationTokenRequest{HMAC: token.HMAC, ExpiryPeriodMillis: periodMs}
		b.do(func() Result { return b.core.ExpireDelegationToken(b.now, "User:root", req) })
		return b.image.DelegationToken(token.TokenID)
	}
	want := b.now.UnixMilli() + 1000
	for _, periodMs := range []int64{1000, math.MaxInt64} {
		if got := expire(periodMs).ExpirationTimestamp; got != want {
			t.Errorf("period %d: the expiry is %d, want %d", periodMs, got, want)
		}
	}
	if expire(-1) != nil {
		t.Error("the token was not removed")
	}
}

func TestDeletingAUserRevokesItsTokens(t *testing.T) {
	b := activeHarness(t, metadata.NewestMetadataVersion, "delegation.token.secret.key=k")
	alter := func(req kmsg.AlterUserSCRAMCredentialsRequest) {
		b.do(func() Result { return b.core.AlterUserScramCredentials(b.now, &req) })
	}
	set := func(mechanism int8) {
		alter(kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			{Name: "alice", Mechanism: mechanism, Iterations: 4096, Salt: []byte("s"), SaltedPassword: []byte("p")},
		}})
	}
	remove := func(mechanism int8) {
		alter(kmsg.AlterUserSCRAMCredentialsRequest{
			Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "alice", Mechanism: mechanism}},
		})
	}
	create := func(requester, owner string) string {
		req := &kmsg.CreateDelegationTokenRequest{OwnerPrincipalName: &owner}
		result := b.do(func() Result { return b.core.CreateDelegationToken(b.now, "User:"+requester, req) })
		return result.Response.(*kmsg.CreateDelegationTokenResponse).TokenID
	}
	set(1)
	set(2)
	owned, requested := create("bob", "alice"), create("alice", "bob")
	other := b.createToken("User:bob", "alice").TokenID
	exists := func(id string) bool { return b.image.DelegationToken(id) != nil }
	remove(1)
	if !exists(owned) || !exists(requested) {
		t.Error("tokens were removed although the user still has a credential")
	}
	remove(2)
	if exists(owned) || exists(requested) || !exists(other) {
		t.Errorf("tokens left: owned %v, requested %v, other %v", exists(owned), exists(requested), exists(other))
	}
	if create("alice", "bob") != "" || create("bob", "alice") != "" {
		t.Error("a request that was in flight during the deletion created a token")
	}
	set(1)
	if create("alice", "alice") == "" {
		t.Error("the user was created again and gets no token")
	}
	remove(1)
	b.now = b.now.Add(deletedUserBlockTime)
	if create("alice", "alice") == "" {
		t.Error("the name stays blocked for other mechanisms")
	}
}

func TestUserKeepsItsCreationTimeUntilItIsDeleted(t *testing.T) {
	b := activeHarness(t, metadata.NewestMetadataVersion)
	alter := func(req kmsg.AlterUserSCRAMCredentialsRequest) int64 {
		b.now = b.now.Add(time.Second)
		b.do(func() Result { return b.core.AlterUserScramCredentials(b.now, &req) })
		createdMs, _ := b.image.UserCreatedMs("ana")
		return createdMs
	}
	set := func(mechanism int8) int64 {
		return alter(kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			{Name: "ana", Mechanism: mechanism, Iterations: 4096, Salt: []byte("s"), SaltedPassword: []byte("p")},
		}})
	}
	remove := func(mechanism int8) int64 {
		return alter(kmsg.AlterUserSCRAMCredentialsRequest{
			Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "ana", Mechanism: mechanism}},
		})
	}
	first := set(1)
	if first == 0 || set(1) != first || set(2) != first || remove(1) != first {
		t.Error("a change of the passwords has changed the creation time")
	}
	remove(2)
	if set(1) <= first {
		t.Error("a user who was created again has the old creation time")
	}
}
