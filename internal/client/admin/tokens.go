package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/security/scram"
)

// Token is a delegation token. Password is set only in the result of CreateToken.
type Token struct {
	TokenID           string   `json:"tokenId"`
	Password          string   `json:"password,omitempty"`
	Owner             string   `json:"owner"`
	Renewers          []string `json:"renewers"`
	IssueTimestampMs  int64    `json:"issueTimestampMs"`
	ExpiryTimestampMs int64    `json:"expiryTimestampMs"`
	MaxTimestampMs    int64    `json:"maxTimestampMs"`
	// Requester is the principal that has created the token. Only ListTokens sets it, and only if the broker knows it.
	Requester string `json:"-"`

	hmac []byte
}

// ListTokens returns the tokens that the user may see, oldest first.
func (cl *Client) ListTokens(ctx context.Context) (_ []Token, err error) {
	defer convertError(&err)
	all, err := readTokens(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	rows := []Token{}
	for _, id := range sorts.SortedKeys(all) {
		rows = append(rows, all[id])
	}
	sorts.SortStableFunc(rows, func(a, b Token) int { return cmp.Compare(a.IssueTimestampMs, b.IssueTimestampMs) })
	return rows, nil
}

// readTokens returns the tokens that the user may see, keyed by token ID.
func readTokens(ctx context.Context, from kmsg.Requestor) (map[string]Token, error) {
	resp, err := kmsg.NewPtrDescribeDelegationTokenRequest().RequestWith(ctx, from)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("list tokens: %w", err)
	}
	all := map[string]Token{}
	for _, d := range resp.TokenDetails {
		t := Token{
			TokenID: d.TokenID, Owner: d.PrincipalType + ":" + d.PrincipalName, Renewers: []string{}, hmac: d.HMAC,
			IssueTimestampMs: d.IssueTimestamp, ExpiryTimestampMs: d.ExpiryTimestamp, MaxTimestampMs: d.MaxTimestamp,
		}
		if d.TokenRequesterPrincipalName != "" {
			t.Requester = d.TokenRequesterPrincipalType + ":" + d.TokenRequesterPrincipalName
		}
		for _, r := range d.Renewers {
			t.Renewers = append(t.Renewers, r.PrincipalType+":"+r.PrincipalName)
		}
		all[t.TokenID] = t
	}
	return all, nil
}

// CreateTokenRequest describes a new delegation token. User names may have the prefix "User:".
type CreateTokenRequest struct {
	// Owner is the user whose permissions the token has. If it is empty, the owner is the current user.
	Owner string
	// Renewers lists the users who may renew and expire the token, in addition to the owner.
	Renewers []string
	// MaxLifetime is the time after which the token cannot be renewed. Zero selects the cluster's
	// delegation.token.max.lifetime.ms, which is also the maximum.
	MaxLifetime time.Duration
}

// CreateToken creates a token and waits until the brokers know it. The result includes the password.
func (cl *Client) CreateToken(ctx context.Context, req CreateTokenRequest) (_ *Token, err error) {
	defer convertError(&err)
	create := kmsg.NewPtrCreateDelegationTokenRequest()
	create.MaxLifetimeMillis = periodMillis(req.MaxLifetime)
	created := Token{Renewers: []string{}}
	if req.Owner != "" {
		create.OwnerPrincipalType = new("User")
		create.OwnerPrincipalName = new(strings.TrimPrefix(req.Owner, "User:"))
	}
	for _, name := range req.Renewers {
		name = strings.TrimPrefix(name, "User:")
		create.Renewers = append(create.Renewers, kmsg.CreateDelegationTokenRequestRenewer{
			PrincipalType: "User",
			PrincipalName: name,
		})
		created.Renewers = append(created.Renewers, "User:"+name)
	}
	resp, err := create.RequestWith(ctx, cl.kgo)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("create a token: %w", err)
	}
	created.TokenID = resp.TokenID
	created.Password = scram.TokenPassword(resp.HMAC)
	created.Owner = resp.PrincipalType + ":" + resp.PrincipalName
	created.IssueTimestampMs = resp.IssueTimestamp
	created.ExpiryTimestampMs = resp.ExpiryTimestamp
	created.MaxTimestampMs = resp.MaxTimestamp
	awaitAllBrokers(ctx, cl, readTokens, func(all map[string]Token) bool { return all[created.TokenID].hmac != nil })
	return &created, nil
}

// RenewToken extends the validity of a token to period from now. Zero selects the cluster's default,
// delegation.token.expiry.time.ms, which is also the maximum.
func (cl *Client) RenewToken(ctx context.Context, id string, period time.Duration) (_ *Token, err error) {
	defer convertError(&err)
	req := kmsg.NewPtrRenewDelegationTokenRequest()
	req.RenewTimeMillis = periodMillis(period)
	return cl.changeToken(ctx, id, func(hmac []byte) (int64, error) {
		req.HMAC = hmac
		resp, err := req.RequestWith(ctx, cl.kgo)
		if err != nil {
			return 0, err
		}
		return resp.ExpiryTimestamp, kerr.ErrorForCode(resp.ErrorCode)
	})
}

// ExpireToken makes a token expire after period, or immediately if period is zero.
func (cl *Client) ExpireToken(ctx context.Context, id string, period time.Duration) (_ *Token, err error) {
	defer convertError(&err)
	req := kmsg.NewPtrExpireDelegationTokenRequest()
	req.ExpiryPeriodMillis = periodMillis(period)
	return cl.changeToken(ctx, id, func(hmac []byte) (int64, error) {
		req.HMAC = hmac
		resp, err := req.RequestWith(ctx, cl.kgo)
		if err != nil {
			return 0, err
		}
		return resp.ExpiryTimestamp, kerr.ErrorForCode(resp.ErrorCode)
	})
}

// periodMillis converts a period for a token request. Zero becomes -1, which the protocol uses for "not given".
func periodMillis(period time.Duration) int64 {
	if period == 0 {
		return -1
	}
	return max(period.Milliseconds(), 1)
}

// changeToken renews or expires the delegation token with the given ID. It calls change with the token's HMAC, and
// waits until the brokers have the new expiry time. Kafka's requests need the HMAC, but it is a secret, so users pass
// the ID on the command line instead.
func (cl *Client) changeToken(
	ctx context.Context, id string, change func(hmac []byte) (expiryMs int64, err error),
) (*Token, error) {
	all, err := readTokens(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	t, ok := all[id]
	if !ok {
		return nil, unknownName("token", id, sorts.SortedKeys(all))
	}
	if t.ExpiryTimestampMs, err = change(t.hmac); err != nil {
		return nil, fmt.Errorf("token %s: %w", id, err)
	}
	awaitAllBrokers(ctx, cl, readTokens, func(all map[string]Token) bool {
		return all[id].hmac == nil || all[id].ExpiryTimestampMs == t.ExpiryTimestampMs
	})
	return &t, nil
}
