package cli

import (
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
)

func newLogin(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "login",
		Short: "Use your Kafka login in the console and in HTTP clients",
		Long: `Use your Kafka login in the console and in HTTP clients. This works with every
kind of login: a client certificate, Kerberos, a delegation token, OAuth or a
password. You keep your principal, with its ACLs and quotas.

The other commands need no such step, because they log in by themselves.`,
	}
	conn := cmdline.NewConnection(env, cmd)
	cmd.AddCommand(newLoginConsole(env, conn), newLoginToken(env, conn))
	return cmd
}

func newLoginConsole(env *cmdline.Env, conn *cmdline.Connection) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Print the console's URL and a code to log in there",
		Long: `Print the console's URL and a code to paste into its login page. The code works
once, within five minutes, in the console of any broker. The session lasts for
12 hours, or until your credential expires or is revoked.`,
		Example: "  moldau login console",
		Args:    cmdline.Args(0, 0),
	}
	output := cmdline.NewOutput(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		url, err := conn.ConsoleURL(cmd.Context())
		if err != nil {
			return err
		}
		code, err := conn.LoginToken(cmd.Context(),
			servicetag.TokenRequest{LifetimeMs: servicetag.MaxLifetime.Milliseconds(), IsSingleUse: true})
		if err != nil {
			return err
		}
		result := map[string]string{"url": url, "code": code.Secret, "principal": code.Principal}
		return output.Write(result, func() error {
			facts := cmdline.NewFacts(env)
			facts.Add("Console", url)
			facts.Add("Principal", code.Principal)
			facts.Add("Code", code.Secret)
			defer env.Notef("Open the console, and paste the code within five minutes. It works once.")
			return facts.Write()
		})
	}
	return cmd
}

func newLoginToken(env *cmdline.Env, conn *cmdline.Connection) *cobra.Command {
	var lifetime time.Duration
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Print a token for the HTTP services and the PostgreSQL port",
		Long: `Print a token for the HTTP services of the brokers. Send it as a bearer token, or
as the password with any user name. Protect it like a password.

The token ends early if your credential expires or is revoked. It may also end
when the broker that has issued it stops.`,
		Example: `  curl --oauth2-bearer "$(moldau login token)" https://kafka:9080/rest/topics
  PGPASSWORD=$(moldau login token --lifetime 8h) psql -h kafka`,
		Args: cmdline.Args(0, 0),
	}
	cmd.Flags().DurationVar(&lifetime, "lifetime", time.Hour, "`duration` for which the token is valid, at most 12h")
	output := cmdline.NewOutput(env, cmd)
	cmdline.Check(cmd, func([]string) error {
		if lifetime < time.Second || lifetime > servicetag.MaxLifetime {
			return cmdline.Usagef("--lifetime must be between 1s and 12h")
		}
		return nil
	})
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		token, err := conn.LoginToken(cmd.Context(), servicetag.TokenRequest{LifetimeMs: lifetime.Milliseconds()})
		if err != nil {
			return err
		}
		return output.Write(token, func() error { return env.Printf("%s", token.Secret) })
	}
	return cmd
}
