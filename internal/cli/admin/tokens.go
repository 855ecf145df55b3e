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
		Long: `Create, list, renew and expire delegation tokens: passwords for some days, with which jobs log in
as the token's owner without having the owner's credentials. The nodes need
delegation.token.secret.key and SCRAM, and these commands a login that is no token itself.`,
		Example: `  moldau tokens create >> job.properties
  moldau tokens list`,
	}
	t := newNoun(env, cmd)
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

// token is a delegation token, in JSON. Only a new one has its password.
type token struct {
	TokenID           string   `json:"tokenId"`
	Password          string   `json:"password,omitempty"`
	Owner             string   `json:"owner"`
	Renewers          []string `json:"renewers"`
	IssueTimestampMs  int64    `json:"issueTimestampMs"`
	ExpiryTimestampMs int64    `json:"expiryTimestampMs"`
	MaxTimestampMs    int64    `json:"maxTimestampMs"`

	hmac []byte
}

// tokens returns those that the client may see, by their ids.
func tokens(ctx context.Context, from kmsg.Requestor) (map[string]token, error) {
	resp, err := kmsg.NewPtrDescribeDelegationTokenRequest().RequestWith(ctx, from)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("list tokens: %w", err)
	}
	all := map[string]token{}
	for _, d := range resp.TokenDetails {
		t := token{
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
	all, err := tokens(ctx, s.client)
	if err != nil {
		return err
	}
	rows := []token{}
	for _, id := range sortedKeys(all) {
		rows = append(rows, all[id])
	}
	slices.SortStableFunc(rows, func(a, b token) int { return cmp.Compare(a.IssueTimestampMs, b.IssueTimestampMs) })
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "TOKEN", "~OWNER", "~RENEWERS", "EXPIRES", "RENEWABLE UNTIL")
		for _, t := range rows {
			table.Row(t.TokenID, t.Owner, strings.Join(t.Renewers, ","), human.Timestamp(t.ExpiryTimestampMs), human.Timestamp(t.MaxTimestampMs))
		}
		return table.Write()
	})
}

// periodFlag adds a flag that sets milliseconds, which are -1 without it.
func periodFlag(cmd *cobra.Command, ms *int64, name, usage string) {
	*ms = -1
	cmd.Flags().Func(name, usage, func(text string) error {
		d, err := human.ParseDuration(text)
		*ms = max(d.Milliseconds(), 1) // 0 would be the cluster's limit.
		return err
	})
}

func (t *tool) newTokensCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a token, and print the client property that logs in with it",
		Long: `Create a token, and print the client property that logs in with it, beside an sasl.mechanism of SCRAM.
It holds for a day (delegation.token.expiry.time.ms), and as long again whenever its owner or one of
its renewers renews it.`,
		Example: `  moldau tokens create --lifetime 2h >> job.properties
  moldau tokens create --owner alice --renewer scheduler -o json`,
		Args: cmdline.Args(0, 0),
	}
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	owner := cmd.Flags().String("owner", "", "the `user` whose rights it has, if that is another than you")
	renewers := cmd.Flags().StringArray("renewer", nil, "a `user` who may renew and expire it beside the owner (repeatable)")
	periodFlag(cmd, &req.MaxLifetimeMillis, "lifetime", "the `time` after which it cannot be renewed, such as 2h (default and at most delegation.token.max.lifetime.ms)")
	cmd.RunE = t.run(func(ctx context.Context, s *session, _ []string) error {
		made := token{Renewers: []string{}}
		if *owner != "" {
			req.OwnerPrincipalType, req.OwnerPrincipalName = new("User"), new(strings.TrimPrefix(*owner, "User:"))
		}
		for _, name := range *renewers {
			name = strings.TrimPrefix(name, "User:")
			req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: "User", PrincipalName: name})
			made.Renewers = append(made.Renewers, "User:"+name)
		}
		resp, err := req.RequestWith(ctx, s.client)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return fmt.Errorf("create a token: %w", err)
		}
		made.TokenID, made.Password, made.Owner = resp.TokenID, scram.TokenPassword(resp.HMAC), resp.PrincipalType+":"+resp.PrincipalName
		made.IssueTimestampMs, made.ExpiryTimestampMs, made.MaxTimestampMs = resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp
		awaitListed(ctx, s, tokens, func(all map[string]token) bool { return all[made.TokenID].hmac != nil })
		return s.out.Write(made, func() error {
			s.env.Notef("Token %s of %s expires at %s", made.TokenID, made.Owner, human.Timestamp(made.ExpiryTimestampMs))
			return s.env.Printf("sasl.jaas.config=%s required tokenauth=true username=%q password=%q;", sasl.SCRAMModule, made.TokenID, made.Password)
		})
	})
	return cmd
}

func (t *tool) newTokensRenew() *cobra.Command {
	req := kmsg.NewPtrRenewDelegationTokenRequest()
	cmd := &cobra.Command{
		Use:     "renew TOKEN",
		Short:   "Have a token hold for longer",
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

func (t *tool) newTokensExpire() *cobra.Command {
	req := kmsg.NewPtrExpireDelegationTokenRequest()
	cmd := &cobra.Command{
		Use:     "expire TOKEN",
		Aliases: []string{"delete", "rm"},
		Short:   "End a token",
		Long: `End a token, as its owner, one of its renewers or a super user. Moldau closes the connections that
logged in with it. Apache Kafka keeps them open, and does not let super users end the tokens of others.`,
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
	periodFlag(cmd, &req.ExpiryPeriodMillis, "in", "end it after this `time`, such as 10m, and not at once")
	return cmd
}

// changeToken finds the HMAC by which the cluster wants a token named, which so stays out of the
// shell's history.
func (s *session) changeToken(ctx context.Context, id string, change func(hmac []byte) (expiryMs int64, err error)) error {
	all, err := tokens(ctx, s.client)
	if err != nil {
		return err
	}
	t, ok := all[id]
	if !ok {
		return missing("token", id, sortedKeys(all))
	}
	if t.ExpiryTimestampMs, err = change(t.hmac); err != nil {
		return fmt.Errorf("token %s: %w", id, err)
	}
	awaitListed(ctx, s, tokens, func(all map[string]token) bool {
		return all[id].hmac == nil || all[id].ExpiryTimestampMs == t.ExpiryTimestampMs
	})
	return s.out.Write(t, func() error { return s.env.Printf("Token %s ends at %s", id, human.Timestamp(t.ExpiryTimestampMs)) })
}
