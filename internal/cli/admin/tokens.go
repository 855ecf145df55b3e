package admin

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/security/sasl"
)

func newTokens(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "tokens",
		Aliases: []string{"token"},
		Short:   "Create, list, renew and expire delegation tokens",
		Long: `Create, list, renew and expire delegation tokens. A token is a temporary password with which
a job logs in as the token's owner, without the owner's credentials. The nodes need
delegation.token.secret.key and SCRAM. These commands need a login that is not a token.`,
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

func listTokens(ctx context.Context, s *session, _ []string) error {
	rows, err := s.admin.ListTokens(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "TOKEN", "~OWNER", "~RENEWERS", "EXPIRES", "RENEWABLE UNTIL")
		for _, t := range rows {
			table.Row(t.TokenID, t.Owner, strings.Join(t.Renewers, ","), human.Timestamp(t.ExpiryTimestampMs),
				human.Timestamp(t.MaxTimestampMs))
		}
		return table.Write()
	})
}

// periodFlag adds a duration flag and returns a pointer to its value. The value is zero if the flag is not given, and
// at least one millisecond otherwise.
func periodFlag(cmd *cobra.Command, name, usage string) *time.Duration {
	period := new(time.Duration)
	cmd.Flags().Func(name, usage, func(text string) error {
		d, err := human.ParseDuration(text)
		*period = max(d, time.Millisecond)
		return err
	})
	return period
}

func (t *commandGroup) newTokensCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a token, and print the client property that logs in with it",
		Long: `Create a token, and print the client property that logs in with it. The client also needs a
SCRAM sasl.mechanism. The token is valid for one day (delegation.token.expiry.time.ms), and for
another day each time its owner or one of its renewers renews it.`,
		Example: `  moldau tokens create --lifetime 2h >> job.properties
  moldau tokens create --owner alice --renewer scheduler -o json`,
		Args: cmdline.Args(0, 0),
	}

	owner := cmd.Flags().String("owner", "", "the `user` whose permissions the token has (default: you)")
	renewers := cmd.Flags().StringArray("renewer", nil,
		"a `user` who may renew and expire the token, in addition to the owner (repeatable)")
	lifetime := periodFlag(cmd, "lifetime", "the `time` after which it cannot be renewed, such as 2h (default and at "+
		"most delegation.token.max.lifetime.ms)")
	cmd.RunE = t.run(func(ctx context.Context, s *session, _ []string) error {
		created, err := s.admin.CreateToken(ctx, admin.CreateTokenRequest{
			Owner:       *owner,
			Renewers:    *renewers,
			MaxLifetime: *lifetime,
		})
		if err != nil {
			return err
		}
		return s.out.Write(created, func() error {
			s.env.Notef("Token %s of %s expires at %s",
				created.TokenID, created.Owner, human.Timestamp(created.ExpiryTimestampMs))
			return s.env.Printf("sasl.jaas.config=%s required tokenauth=true username=%q password=%q;",
				sasl.SCRAMModule, created.TokenID, created.Password)
		})
	})
	return cmd
}

func (t *commandGroup) newTokensRenew() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "renew TOKEN",
		Short:   "Extend the validity of a token",
		Example: "  moldau tokens renew KZ8S2o4yRJW9xN0pP3oOrg",
		Args:    cmdline.Args(1, 1),
	}
	period := periodFlag(cmd, "for",
		"the `time` from now on, such as 2h (default and at most delegation.token.expiry.time.ms)")
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		return s.writeTokenExpiry(s.admin.RenewToken(ctx, args[0], *period))
	})
	return cmd
}

func (t *commandGroup) newTokensExpire() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "expire TOKEN",
		Aliases: []string{"delete", "rm"},
		Short:   "Expire a token",
		Long: `Expire a token, as its owner, one of its renewers or a super user. Moldau closes the connections
that logged in with it. Apache Kafka keeps them open, and does not let super users expire the
tokens of other users.`,
		Example: "  moldau tokens expire KZ8S2o4yRJW9xN0pP3oOrg",
		Args:    cmdline.Args(1, 1),
	}
	period := periodFlag(cmd, "in", "expire the token after this `time`, such as 10m (default: immediately)")
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		return s.writeTokenExpiry(s.admin.ExpireToken(ctx, args[0], *period))
	})
	return cmd
}

// writeTokenExpiry prints the new expiry time of a token, unless the operation failed.
func (s *session) writeTokenExpiry(t *admin.Token, err error) error {
	if err != nil {
		return err
	}
	return s.out.Write(t, func() error {
		return s.env.Printf("Token %s ends at %s", t.TokenID, human.Timestamp(t.ExpiryTimestampMs))
	})
}
