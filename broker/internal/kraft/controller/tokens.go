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

// These limits exist because any authenticated user may create delegation tokens, and all nodes keep them in memory.
//
// Differs from Kafka: a user may be the requester of at most 10,000 existing delegation tokens, and the principal names
// in one token may have at most 4 KiB. Exceeding a limit returns POLICY_VIOLATION.
const (
	maxTokensPerRequester = 10_000
	maxTokenNameBytes     = 4 << 10
	// maxTokensPerSweep is the maximum number of expired tokens that one Tick removes.
	maxTokensPerSweep = 1000
)

// deletedUserBlockTime is how long the active controller refuses to create delegation tokens for a user whose last
// SCRAM credential was deleted. It covers requests that a broker forwarded before it learned of the deletion. The
// period is limited because the same user name may still be valid for another SASL mechanism, which the controller
// cannot check.
const deletedUserBlockTime = 5 * time.Minute

// TokenOwner returns the principal that will own the delegation token that req asks for. It also returns a
// CreateDelegationToken response with the owner and requester fields set.
func TokenOwner(
	req *kmsg.CreateDelegationTokenRequest, requester string,
) (string, *kmsg.CreateDelegationTokenResponse) {
	owner := requester
	if name := req.OwnerPrincipalName; name != nil && *name != "" {
		owner = *cmp.Or(req.OwnerPrincipalType, new("User")) + ":" + *name
	}
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(owner, ":")
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(requester, ":")
	return owner, resp
}

// CheckRenewers returns INVALID_PRINCIPAL_TYPE unless all renewers are of the type User.
func CheckRenewers(req *kmsg.CreateDelegationTokenRequest) error {
	if slices.ContainsFunc(req.Renewers,
		func(r kmsg.CreateDelegationTokenRequestRenewer) bool { return r.PrincipalType != "User" }) {
		return kerr.InvalidPrincipalType
	}
	return nil
}

// CreateDelegationToken creates a delegation token (KIP-48). The caller must have authorized the requester.
func (c *Core) CreateDelegationToken(now time.Time, requester string, req *kmsg.CreateDelegationTokenRequest) Result {
	settings := c.options.Config.Broker.DelegationTokens
	owner, resp := TokenOwner(req, requester)
	t := &metadata.DelegationTokenRecord{
		Owner:          owner,
		Requester:      requester,
		Renewers:       []string{},
		TokenID:        c.options.NewUUID().String(),
		IssueTimestamp: now.UnixMilli(),
		MaxTimestamp:   millisAfter(now, clampPeriod(req.MaxLifetimeMillis, settings.MaxLifetimeMs)),
	}
	t.ExpirationTimestamp = min(t.MaxTimestamp, millisAfter(now, settings.ExpiryTimeMs))
	for _, r := range req.Renewers {
		t.Renewers = append(t.Renewers, r.PrincipalType+":"+r.PrincipalName)
	}
	err := cmp.Or(c.checkTokensEnabled(), CheckRenewers(req), c.checkTokenBounds(t),
		c.checkNotDeleted(now, requester), c.checkNotDeleted(now, owner))
	resp.ErrorCode = protocol.Code(err)
	if err != nil {
		return Result{Response: resp}
	}
	resp.TokenID = t.TokenID
	resp.HMAC = scram.TokenHMAC(settings.SecretKey, t.TokenID)
	resp.IssueTimestamp = t.IssueTimestamp
	resp.ExpiryTimestamp = t.ExpirationTimestamp
	resp.MaxTimestamp = t.MaxTimestamp
	return Result{Response: resp, Records: []metadata.Record{t}}
}

// RenewDelegationToken sets a token to expire after the requested period, which is limited by
// delegation.token.expiry.time.ms.
func (c *Core) RenewDelegationToken(now time.Time, principal string, req *kmsg.RenewDelegationTokenRequest) Result {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	t, err := c.tokenByHMAC(req.HMAC)
	if err == nil {
		err = cmp.Or(checkUnexpired(t, now), checkRenewer(t, principal))
	}
	resp.ErrorCode = protocol.Code(err)
	if err != nil {
		return Result{Response: resp}
	}
	t = withExpiry(*t,
		millisAfter(now, clampPeriod(req.RenewTimeMillis, c.options.Config.Broker.DelegationTokens.ExpiryTimeMs)))
	resp.ExpiryTimestamp = t.ExpirationTimestamp
	return Result{Response: resp, Records: []metadata.Record{t}}
}

// ExpireDelegationToken sets the expiry time of a token, which may also extend it. A negative period removes the token.
//
// Differs from Kafka: a super user can remove any delegation token or shorten its lifetime, so that a leaked token can
// be revoked without its owner. Kafka returns DELEGATION_TOKEN_OWNER_MISMATCH.
func (c *Core) ExpireDelegationToken(now time.Time, principal string, req *kmsg.ExpireDelegationTokenRequest) Result {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	t, err := c.tokenByHMAC(req.HMAC)
	if err == nil && !slices.Contains(config.Policy(c.options.Config.Broker.Raw()).SuperUsers, principal) {
		err = checkRenewer(t, principal)
	}
	if err == nil && req.ExpiryPeriodMillis >= 0 {
		err = checkUnexpired(t, now)
	}
	resp.ErrorCode = protocol.Code(err)
	if err != nil {
		return Result{Response: resp}
	}
	if req.ExpiryPeriodMillis < 0 {
		resp.ExpiryTimestamp = now.UnixMilli()
		return Result{
			Response: resp,
			Records:  []metadata.Record{&metadata.RemoveDelegationTokenRecord{TokenID: t.TokenID}},
		}
	}
	expiryMs := millisAfter(now, req.ExpiryPeriodMillis)
	if checkRenewer(t, principal) != nil { // Only the owner and the renewers may extend a token.
		expiryMs = min(expiryMs, t.ExpirationTimestamp)
	}
	t = withExpiry(*t, expiryMs)
	resp.ExpiryTimestamp = t.ExpirationTimestamp
	return Result{Response: resp, Records: []metadata.Record{t}}
}

// revokeTokens returns the records that remove the tokens of principals that are being deleted, and blocks new tokens
// for them for deletedUserBlockTime.
//
// Differs from Kafka: deleting a user's last SCRAM credential removes the delegation tokens that the user owns or has
// requested. In Kafka they stay valid, and the deleted user can log in with them.
func (c *Core) revokeTokens(now time.Time, deleted map[string]bool) (records []metadata.Record) {
	maps.DeleteFunc(c.deletedUsers, func(_ string, at time.Time) bool { return now.Sub(at) >= deletedUserBlockTime })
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
	if deleted && now.Sub(at) < deletedUserBlockTime && c.countScram(strings.TrimPrefix(principal, "User:")) == 0 {
		return kerr.DelegationTokenRequestNotAllowed
	}
	return nil
}

// sweepTokens returns the records that remove expired tokens, if the periodic check is due.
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

func (c *Core) checkTokensEnabled() error {
	switch {
	case c.options.Config.Broker.DelegationTokens.SecretKey == "":
		return kerr.DelegationTokenAuthDisabled
	case c.metadataVersion() < metadata.MetadataVersion36IV2:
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
	if n >= maxTokensPerRequester ||
		len(t.Owner)+len(t.Requester)+len(strings.Join(t.Renewers, "")) > maxTokenNameBytes {
		return kerr.PolicyViolation
	}
	return nil
}

// tokenByHMAC returns the delegation token with the given HMAC.
func (c *Core) tokenByHMAC(hmac []byte) (*metadata.DelegationTokenRecord, error) {
	if err := c.checkTokensEnabled(); err != nil {
		return nil, err
	}
	if t := c.image.DelegationToken(c.tokenIDs[sha256.Sum256(hmac)]); t != nil {
		return t, nil
	}
	return nil, kerr.DelegationTokenNotFound
}

// indexToken updates tokenIDs if the record adds or removes a delegation token.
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

// checkRenewer returns an error unless the principal is the token's owner or one of its renewers. Super users and the
// requester are not exempt.
func checkRenewer(t *metadata.DelegationTokenRecord, principal string) error {
	if t.Owner != principal && !slices.Contains(t.Renewers, principal) {
		return kerr.DelegationTokenOwnerMismatch
	}
	return nil
}

func withExpiry(t metadata.DelegationTokenRecord, atMs int64) *metadata.DelegationTokenRecord {
	t.ExpirationTimestamp = min(t.MaxTimestamp, atMs)
	return &t
}

// clampPeriod returns the requested period, limited to limitMs. A request of 0 or less selects the limit.
func clampPeriod(requestedMs, limitMs int64) int64 {
	if requestedMs <= 0 {
		return limitMs
	}
	return min(requestedMs, limitMs)
}

func millisAfter(now time.Time, byMs int64) int64 {
	return now.UnixMilli() + min(byMs, math.MaxInt64-now.UnixMilli())
}
