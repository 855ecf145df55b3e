package httpgateway

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestOnePrincipalCannotDisplaceTheLoginTokensOfOthers(t *testing.T) {
	var tokens loginTokens
	now := time.Now()
	add := func(hash, principal string, isSingleUse bool) {
		tokens.add(loginToken{hash, authn.Proof{Principal: principal}, now.Add(time.Hour), isSingleUse}, now)
	}
	add("other", "User:ana", false)
	add("copied", "User:bob", false)
	for i := range maxLoginTokensPerPrincipal + 1 {
		add(fmt.Sprint(i), "User:bob", true)
	}
	for hash, isValid := range map[string]bool{"other": true, "copied": true, "0": false, "1": true} {
		if got := tokens.redeem(hash, now).Principal != ""; got != isValid {
			t.Errorf("the token %q is valid: %t", hash, got)
		}
	}
	for i := len(tokens.all); i < maxLoginTokens; i++ {
		tokens.all = append(tokens.all, loginToken{
			proof: authn.Proof{Principal: fmt.Sprint(i / 2)}, deadline: now.Add(time.Hour),
		})
	}
	add("last", "User:eve", false)
	if len(tokens.all) != maxLoginTokens || tokens.redeem("other", now).Principal == "" {
		t.Errorf("there are %d tokens, or the only token of a principal has ended", len(tokens.all))
	}
}

func TestTicketLogsInOnceAndAddressTokenNever(t *testing.T) {
	g := &Gateway{config: &config.Broker{}}
	user := httpUser{Principal: "User:ana", Addr: netip.MustParseAddr("10.1.2.3"), IsTicket: true}
	ticket, conn := g.issue(user), new(network.Conn)
	principal, err := g.RedeemTicket(t.Context(), conn, ticket)
	if err != nil || principal != user.Principal || conn.ClientHost != "/10.1.2.3" {
		t.Errorf("got %q at %q, %v", principal, conn.ClientHost, err)
	}
	for _, token := range []string{ticket, g.IssueAddressToken(t.Context(), user.Principal, user.Addr)} {
		if _, err := g.RedeemTicket(t.Context(), conn, token); err == nil {
			t.Errorf("%s has logged in", token)
		}
	}
}
