package controller

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/scram"
)

// Everybody who can log in may make delegation tokens, which all nodes keep in memory.
//
// Differs from Kafka: a user has asked for at most 10,000 of the delegation tokens that there are,
// and the names in one have at most 4 KiB; more is POLICY_VIOLATION.
const (
	maxTokensPerRequester = 10_000
	maxTokenNameBytes     = 4 << 10
	// maxTokensPerSweep bounds how many one Tick removes.
	maxTokensPerSweep = 1000
)

// deletedUserMemory is how long the active controller refuses new tokens for a deleted user. It covers requests that a
// broker forwarded before it learned of the deletion. The refusal must end, because the same name may also log in
// with a mechanism that the controller knows nothing about.
const deletedUserMemory = 5 * time.Minute

// TokenOwner gives whose token a request asks for, and a response that names both principals.
func TokenOwner(req *kmsg.CreateDelegationTokenRequest, requester string) (string, *kmsg.CreateDelegationTokenResponse) {
	owner := requester
	if name := req.OwnerPrincipalName; name != nil && *name != "" {
		owner = *cmp.Or(req.OwnerPrincipalType, new("User")) + ":" + *name
	}
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(owner, ":")
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(requester, ":")
	return owner, resp
}

// CheckRenewers gives INVALID_PRINCIPAL_TYPE unless all are users.
func CheckRenewers(req *kmsg.CreateDelegationTokenRequest) error {
	if slices.ContainsFunc(req.Renewers, func(r kmsg.CreateDelegationTokenRequestRenewer) bool { return r.PrincipalType != "User" }) {
		return kerr.InvalidPrincipalType
	}
	return nil
}

// CreateDelegationToken makes a token for a requester who has the right to (KIP-48).
func (c *Core) CreateDelegationToken(now time.Time, requester string, req *kmsg.CreateDelegationTokenRequest) Result {
	settings := c.options.Config.Broker.DelegationTokens
	owner, resp := TokenOwner(req, requester)
	t := &metadata.DelegationTokenRecord{
		Owner: owner, Requester: requester, Renewers: []string{}, TokenID: c.options.NewUUID().String(),
		IssueTimestamp: now.UnixMilli(), MaxTimestamp: later(now, atMost(req.MaxLifetimeMillis, settings.MaxLifetimeMs)),
	}
	t.ExpirationTimestamp = min(t.MaxTimestamp, later(now, settings.ExpiryTimeMs))
	for _, r := range req.Renewers {
		t.Renewers = append(t.Renewers, r.PrincipalType+":"+r.PrincipalName)
	}
	err := cmp.Or(c.checkTokens(), CheckRenewers(req), c.checkTokenBounds(t),
		c.checkNotDeleted(now, requester), c.checkNotDeleted(now, owner))
	if resp.ErrorCode = protocol.Code(err); err != nil {
		return Result{Response: resp}
	}
	resp.TokenID, resp.HMAC = t.TokenID, scram.TokenHMAC(settings.SecretKey, t.TokenID)
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = t.IssueTimestamp, t.ExpirationTimestamp, t.MaxTimestamp
	return Result{Response: resp, Records: []metadata.Record{t}}
}

// RenewDelegationToken has a token hold from now on for at most delegation.token.expiry.time.ms.
func (c *Core) RenewDelegationToken(now time.Time, principal string, req *kmsg.RenewDelegationTokenRequest) Result {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	t, err := c.token(req.HMAC)
	if err == nil {
		err = cmp.Or(checkUnexpired(t, now), checkRenewer(t, principal))
	}
	if resp.ErrorCode = protocol.Code(err); err != nil {
		return Result{Response: resp}
	}
	t = expiring(*t, later(now, atMost(req.RenewTimeMillis, c.options.Config.Broker.DelegationTokens.ExpiryTimeMs)))
	resp.ExpiryTimestamp = t.ExpirationTimestamp
	return Result{Response: resp, Records: []metadata.Record{t}}
}

// ExpireDelegationToken sets the end of a token, also to a later one, or with a negative period
// removes it.
//
// Differs from Kafka: a super user can remove any token or shorten its life, so that a leaked token can be revoked
// without its owner. Kafka returns DELEGATION_TOKEN_OWNER_MISMATCH.
func (c *Core) ExpireDelegationToken(now time.Time, principal string, req *kmsg.ExpireDelegationTokenRequest) Result {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	t, err := c.token(req.HMAC)
	if err == nil && !slices.Contains(config.Policy(c.options.Config.Broker.Raw()).SuperUsers, principal) {
		err = checkRenewer(t, principal)
	}
	if err == nil && req.ExpiryPeriodMillis >= 0 {
		err = checkUnexpired(t, now)
	}
	if resp.ErrorCode = protocol.Code(err); err != nil {
		return Result{Response: resp}
	}
	if req.ExpiryPeriodMillis < 0 {
		resp.ExpiryTimestamp = now.UnixMilli()
		return Result{Response: resp, Records: []metadata.Record{&metadata.RemoveDelegationTokenRecord{TokenID: t.TokenID}}}
	}
	expiryMs := later(now, req.ExpiryPeriodMillis)
	if checkRenewer(t, principal) != nil { // Only the owner and the renewers may extend a token.
		expiryMs = min(expiryMs, t.ExpirationTimestamp)
	}
	t = expiring(*t, expiryMs)
	resp.ExpiryTimestamp = t.ExpirationTimestamp
	return Result{Response: resp, Records: []metadata.Record{t}}
}

// revokeTokens returns the records that remove the tokens of principals that are being deleted, and blocks new tokens
// for them for deletedUserMemory.
//
// Differs from Kafka: deleting a user's last SCRAM credential removes the delegation tokens that the user owns or has
// requested. In Kafka they stay valid, and the deleted user can log in with them.
func (c *Core) revokeTokens(now time.Time, deleted map[string]bool) (records []metadata.Record) {
	maps.DeleteFunc(c.deletedUsers, func(_ string, at time.Time) bool { return now.Sub(at) >= deletedUserMemory })
	for principal := range deleted {
		c.deletedUsers[principal] = now
	}
	for t := range c.image.DelegationTokens() {
		if deleted[t.Owner] || deleted[t.Requester] {
			records = append(records, &metadata.RemoveDelegationTokenRecord{TokenID: t.TokenID})
		}
	}
	return records
}

// checkNotDeleted returns an error for a principal that was deleted recently and has not been created again.
func (c *Core) checkNotDeleted(now time.Time, principal string) error {
	at, deleted := c.deletedUsers[principal]
	if deleted && now.Sub(at) < deletedUserMemory && c.countScram(strings.TrimPrefix(principal, "User:")) == 0 {
		return kerr.DelegationTokenRequestNotAllowed
	}
	return nil
}

// sweepTokens removes those that have expired, if it is time to.
func (c *Core) sweepTokens(now time.Time) (records []metadata.Record) {
	if now.Before(c.nextTokenSweep) {
		return nil
	}
	for t := range c.image.DelegationTokens() {
		if checkUnexpired(t, now) != nil {
			records = append(records, &metadata.RemoveDelegationTokenRecord{TokenID: t.TokenID})
		}
		if len(records) == maxTokensPerSweep {
			return records
		}
	}
	c.nextTokenSweep = now.Add(c.options.Config.Broker.DelegationTokens.ExpiryCheckInterval)
	return records
}

func (c *Core) checkTokens() error {
	switch {
	case c.options.Config.Broker.DelegationTokens.SecretKey == "":
		return kerr.DelegationTokenAuthDisabled
	case c.version() < metadata.MetadataVersion36IV2:
		return kerr.UnsupportedVersion
	}
	return nil
}

func (c *Core) checkTokenBounds(t *metadata.DelegationTokenRecord) error {
	n := 0
	for other := range c.image.DelegationTokens() {
		if other.Requester == t.Requester {
			n++
		}
	}
	if n >= maxTokensPerRequester || len(t.Owner)+len(t.Requester)+len(strings.Join(t.Renewers, "")) > maxTokenNameBytes {
		return kerr.PolicyViolation
	}
	return nil
}

// token finds the one with that HMAC.
func (c *Core) token(hmac []byte) (*metadata.DelegationTokenRecord, error) {
	if err := c.checkTokens(); err != nil {
		return nil, err
	}
	if t := c.image.DelegationToken(c.tokenIDs[sha256.Sum256(hmac)]); t != nil {
		return t, nil
	}
	return nil, kerr.DelegationTokenNotFound
}

// indexToken keeps tokenIDs up with a record of any kind.
func (c *Core) indexToken(record metadata.Record) {
	digest := func(id string) [sha256.Size]byte {
		return sha256.Sum256(scram.TokenHMAC(c.options.Config.Broker.DelegationTokens.SecretKey, id))
	}
	switch r := record.(type) {
	case *metadata.DelegationTokenRecord:
		c.tokenIDs[digest(r.TokenID)] = r.TokenID
	case *metadata.RemoveDelegationTokenRecord:
		delete(c.tokenIDs, digest(r.TokenID))
	}
}

func checkUnexpired(t *metadata.DelegationTokenRecord, now time.Time) error {
	if t.ExpirationTimestamp < now.UnixMilli() {
		return kerr.DelegationTokenExpired
	}
	return nil
}

// checkRenewer makes no exception for super users, nor for the requester.
func checkRenewer(t *metadata.DelegationTokenRecord, principal string) error {
	if t.Owner != principal && !slices.Contains(t.Renewers, principal) {
		return kerr.DelegationTokenOwnerMismatch
	}
	return nil
}

func expiring(t metadata.DelegationTokenRecord, atMs int64) *metadata.DelegationTokenRecord {
	t.ExpirationTimestamp = min(t.MaxTimestamp, atMs)
	return &t
}

// atMost returns the limit also to who wishes nothing.
func atMost(wishMs, limitMs int64) int64 {
	if wishMs <= 0 {
		return limitMs
	}
	return min(wishMs, limitMs)
}

func later(now time.Time, byMs int64) int64 {
	return now.UnixMilli() + min(byMs, math.MaxInt64-now.UnixMilli())
}
