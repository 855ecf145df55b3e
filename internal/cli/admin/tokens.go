package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/scram"
)

func newTokens(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "tokens",
		Aliases: []string{"token"},
		Short:   "Create, list, renew and expire delegation tokens",
		Long:    "Create, list, renew and expire delegation tokens. A token is a temporary password with which\na job logs in as the token's owner, without the owner's credentials. The nodes need\ndelegation.token.secret.key and SCRAM. These commands need a login that is not a token.",
		Example: `  moldau tokens create >> job.properties
  moldau tokens list`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newTokensCreate(), &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the tokens that you may see, without their secrets",
		Example: "  moldau tokens list",
		Args:    cmdline.Args(0, 0),
		RunE:    t.run(listTokens),
	}, t.newTokensRenew(), t.newTokensExpire())
	return cmd
}

// Token is a delegation token. Password is set only in the result of CreateToken.
type Token struct {
	TokenID           string   `json:"tokenId"`
	Password          string   `json:"password,omitempty"`
	Owner             string   `json:"owner"`
	Renewers          []string `json:"renewers"`
	IssueTimestampMs  int64    `json:"issueTimestampMs"`
	ExpiryTimestampMs int64    `json:"expiryTimestampMs"`
	MaxTimestampMs    int64    `json:"maxTimestampMs"`

	hmac []byte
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
		for _, r := range d.Renewers {
			t.Renewers = append(t.Renewers, r.PrincipalType+":"+r.PrincipalName)
		}
		all[t.TokenID] = t
	}
	return all, nil
}

func listTokens(ctx context.Context, s *session, _ []string) error {
	all, err := readTokens(ctx, s.client)
	if err != nil {
		return err
	}
	rows := []Token{}
	for _, id := range sortedKeys(all) {
		rows = append(rows, all[id])
	}
	slices.SortStableFunc(rows, func(a, b Token) int { return cmp.Compare(a.IssueTimestampMs, b.IssueTimestampMs) })
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "TOKEN", "~OWNER", "~RENEWERS", "EXPIRES", "RENEWABLE UNTIL")
		for _, t := range rows {
			table.Row(t.TokenID, t.Owner, strings.Join(t.Renewers, ","), human.Timestamp(t.ExpiryTimestampMs), human.Timestamp(t.MaxTimestampMs))
		}
		return table.Write()
	})
}

// periodFlag adds a duration flag that stores milliseconds in ms. The value is -1 if the flag is not given.
func periodFlag(cmd *cobra.Command, ms *int64, name, usage string) {
	*ms = -1
	cmd.Flags().Func(name, usage, func(text string) error {
		d, err := human.ParseDuration(text)
		*ms = max(d.Milliseconds(), 1) // Zero would select the cluster's maximum.
		return err
	})
}

func (t *commandGroup) newTokensCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a token, and print the client property that logs in with it",
		Long:  "Create a token, and print the client property that logs in with it. The client also needs a\nSCRAM sasl.mechanism. The token is valid for one day (delegation.token.expiry.time.ms), and for\nanother day each time its owner or one of its renewers renews it.",
		Example: `  moldau tokens create --lifetime 2h >> job.properties
  moldau tokens create --owner alice --renewer scheduler -o json`,
		Args: cmdline.Args(0, 0),
	}
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	owner := cmd.Flags().String("owner", "", "the `user` whose permissions the token has (default: you)")
	renewers := cmd.Flags().StringArray("renewer", nil, "a `user` who may renew and expire the token, in addition to the owner (repeatable)")
	periodFlag(cmd, &req.MaxLifetimeMillis, "lifetime", "the `time` after which it cannot be renewed, such as 2h (default and at most delegation.token.max.lifetime.ms)")
	cmd.RunE = t.run(func(ctx context.Context, s *session, _ []string) error {
		created := Token{Renewers: []string{}}
		if *owner != "" {
			req.OwnerPrincipalType, req.OwnerPrincipalName = new("User"), new(strings.TrimPrefix(*owner, "User:"))
		}
		for _, name := range *renewers {
			name = strings.TrimPrefix(name, "User:")
			req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: "User", PrincipalName: name})
			created.Renewers = append(created.Renewers, "User:"+name)
		}
		resp, err := req.RequestWith(ctx, s.client)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return fmt.Errorf("create a token: %w", err)
		}
		created.TokenID, created.Password, created.Owner = resp.TokenID, scram.TokenPassword(resp.HMAC), resp.PrincipalType+":"+resp.PrincipalName
		created.IssueTimestampMs, created.ExpiryTimestampMs, created.MaxTimestampMs = resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp
		awaitAllBrokers(ctx, s, readTokens, func(all map[string]Token) bool { return all[created.TokenID].hmac != nil })
		return s.out.Write(created, func() error {
			s.env.Notef("Token %s of %s expires at %s", created.TokenID, created.Owner, human.Timestamp(created.ExpiryTimestampMs))
			return s.env.Printf("sasl.jaas.config=%s required tokenauth=true username=%q password=%q;", sasl.SCRAMModule, created.TokenID, created.Password)
		})
	})
	return cmd
}

func (t *commandGroup) newTokensRenew() *cobra.Command {
	req := kmsg.NewPtrRenewDelegationTokenRequest()
	cmd := &cobra.Command{
		Use:     "renew TOKEN",
		Short:   "Extend the validity of a token",
		Example: "  moldau tokens renew KZ8S2o4yRJW9xN0pP3oOrg",
		Args:    cmdline.Args(1, 1),
		RunE: t.run(func(ctx context.Context, s *session, args []string) error {
			return s.changeToken(ctx, args[0], func(hmac []byte) (int64, error) {
				req.HMAC = hmac
				resp, err := req.RequestWith(ctx, s.client)
				if err != nil {
					return 0, err
				}
				return resp.ExpiryTimestamp, kerr.ErrorForCode(resp.ErrorCode)
			})
		}),
	}
	periodFlag(cmd, &req.RenewTimeMillis, "for", "the `time` from now on, such as 2h (default and at most delegation.token.expiry.time.ms)")
	return cmd
}

func (t *commandGroup) newTokensExpire() *cobra.Command {
	req := kmsg.NewPtrExpireDelegationTokenRequest()
	cmd := &cobra.Command{
		Use:     "expire TOKEN",
		Aliases: []string{"delete", "rm"},
		Short:   "Expire a token",
		Long:    "Expire a token, as its owner, one of its renewers or a super user. Moldau closes the connections\nthat logged in with it. Apache Kafka keeps them open, and does not let super users expire the\ntokens of other users.",
		Example: "  moldau tokens expire KZ8S2o4yRJW9xN0pP3oOrg",
		Args:    cmdline.Args(1, 1),
		RunE: t.run(func(ctx context.Context, s *session, args []string) error {
			return s.changeToken(ctx, args[0], func(hmac []byte) (int64, error) {
				req.HMAC = hmac
				resp, err := req.RequestWith(ctx, s.client)
				if err != nil {
					return 0, err
				}
				return resp.ExpiryTimestamp, kerr.ErrorForCode(resp.ErrorCode)
			})
		}),
	}
	periodFlag(cmd, &req.ExpiryPeriodMillis, "in", "expire the token after this `time`, such as 10m (default: immediately)")
	return cmd
}

// changeToken looks up the HMAC of a token, passes it to change, and waits until the brokers have the new expiry time.
// The protocol identifies tokens by HMAC, but callers use the ID so that the secret stays out of the shell history.
func (s *session) changeToken(ctx context.Context, id string, change func(hmac []byte) (expiryMs int64, err error)) error {
	all, err := readTokens(ctx, s.client)
	if err != nil {
		return err
	}
	t, ok := all[id]
	if !ok {
		return unknownName("token", id, sortedKeys(all))
	}
	if t.ExpiryTimestampMs, err = change(t.hmac); err != nil {
		return fmt.Errorf("token %s: %w", id, err)
	}
	awaitAllBrokers(ctx, s, readTokens, func(all map[string]Token) bool {
		return all[id].hmac == nil || all[id].ExpiryTimestampMs == t.ExpiryTimestampMs
	})
	return s.out.Write(t, func() error { return s.env.Printf("Token %s ends at %s", id, human.Timestamp(t.ExpiryTimestampMs)) })
}
