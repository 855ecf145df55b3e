package httpgateway

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
)

// A login token lets a client that has authenticated over the Kafka protocol log in to the HTTP services (ADR 22). It
// consists of a prefix, the issuer's node ID and a random text. The issuer keeps the token's hash and the client's
// authn.Proof in memory. Another broker sends the hash to the issuer, receives the proof, and from then on checks the
// proof itself.
const (
	// At either limit, the oldest token of the principal with the most tokens ends. The limit per principal counts
	// single-use tokens separately, so that commands do not displace the tokens that people have copied.
	maxLoginTokens, maxLoginTokensPerPrincipal = 4096, 128
	// loginQueryPrefix starts a relayed message that consists of a token's hash.
	loginQueryPrefix = "login-"
)

// loginTokens holds the login tokens that this node has issued. The zero value is ready for concurrent use.
type loginTokens struct {
	mu  sync.Mutex   // mu guards all.
	all []loginToken // all lists the tokens from oldest to newest.
}

type loginToken struct {
	hash  string
	proof authn.Proof
	// deadline is the time until which a node may accept the token.
	deadline    time.Time
	isSingleUse bool
}

func hashOfToken(secret string) string {
	hash := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(hash[:])
}

func (s *loginTokens) add(fresh loginToken, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = slices.DeleteFunc(s.all, func(t loginToken) bool { return !now.Before(t.deadline) })
	type owner struct {
		principal   string
		isSingleUse bool
	}
	ownerOf := func(t loginToken) owner { return owner{t.proof.Principal, t.isSingleUse} }
	counts, largest := map[owner]int{}, ownerOf(fresh)
	s.all = append(s.all, fresh)
	for _, t := range s.all {
		counts[ownerOf(t)]++
		if counts[ownerOf(t)] > counts[largest] {
			largest = ownerOf(t)
		}
	}
	if len(s.all) > maxLoginTokens || counts[largest] > maxLoginTokensPerPrincipal {
		oldest := slices.IndexFunc(s.all, func(t loginToken) bool { return ownerOf(t) == largest })
		s.all = slices.Delete(s.all, oldest, oldest+1)
	}
}

// redeem returns the proof of the token with the given hash, or the zero Proof if there is no such token.
func (s *loginTokens) redeem(hash string, now time.Time) authn.Proof {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.all, func(t loginToken) bool { return t.hash == hash && now.Before(t.deadline) })
	if i < 0 {
		return authn.Proof{}
	}
	found := s.all[i]
	if found.isSingleUse {
		s.all = slices.Delete(s.all, i, i+1)
	}
	return found.proof
}

// IssueLoginToken implements cluster.Services.
func (g *Gateway) IssueLoginToken(rc *request.Context, r servicetag.TokenRequest) (servicetag.Token, error) {
	if r.LifetimeMs <= 0 || r.LifetimeMs > servicetag.MaxLifetime.Milliseconds() {
		return servicetag.Token{}, kafka.Errorf(kerr.InvalidRequest,
			"the lifetime of a login token must be positive and at most %v", servicetag.MaxLifetime)
	}
	proof, err := authn.ProofOf(rc.Conn)
	if err == nil {
		err = g.security.Logins.Checker(proof)()
	}
	if err != nil {
		return servicetag.Token{}, kafka.Errorf(kerr.DelegationTokenRequestNotAllowed,
			"the broker issues no token for this login: %v", err)
	}
	now := time.Now()
	proof.LimitTo(now.Add(time.Duration(r.LifetimeMs) * time.Millisecond))
	secret := fmt.Sprint(servicetag.TokenPrefix, int32(g.config.NodeID), "-", rand.Text())
	token := loginToken{hash: hashOfToken(secret), proof: proof, deadline: proof.Expires, isSingleUse: r.IsSingleUse}
	if end := now.Add(servicetag.SingleUseDeadline); r.IsSingleUse && end.Before(token.deadline) {
		token.deadline = end
	}
	g.loginTokens.add(token, now)
	return servicetag.Token{Secret: secret, Principal: proof.Principal, Expires: proof.Expires}, nil
}

// redeemLoginToken returns the proof for which a token was issued, or the zero Proof if the token is unknown. An error
// means that the issuer could not be asked. from is the address of the client that has presented the token.
func (g *Gateway) redeemLoginToken(
	ctx context.Context, be Backend, from netip.Addr, secret string,
) (proof authn.Proof, err error) {
	node, _, _ := strings.Cut(strings.TrimPrefix(secret, servicetag.TokenPrefix), "-")
	id, err := strconv.ParseInt(node, 10, 32)
	switch issuer := int32(id); {
	case err == nil && issuer == int32(g.config.NodeID):
		return g.loginTokens.redeem(hashOfToken(secret), time.Now()), nil
	case err == nil && slices.Contains(be.unfencedBrokers(), issuer):
		err = g.askIssuer(ctx, from, issuer, loginQueryPrefix+hashOfToken(secret), &proof)
		return proof, err
	default:
		return proof, nil
	}
}
