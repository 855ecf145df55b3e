package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/security/scram"
)

func newUsers(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "users",
		Aliases: []string{"user"},
		Short:   "List, add and delete the users that log in with SCRAM",
		Long: `List, add and delete the users that log in with SCRAM-SHA-256 or SCRAM-SHA-512. The cluster stores
only password hashes, and changes take effect immediately. The setting moldau.initial.scram.users
creates the first users.`,
		Example: `  moldau users set alice
  moldau users list`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(&cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the users with their mechanisms",
		Example: "  moldau users list",
		Args:    cmdline.Args(0, 0),
		RunE:    t.run(listUsers),
	}, t.newUsersSet(), t.newUsersDelete())
	return cmd
}

func listUsers(ctx context.Context, s *session, _ []string) error {
	all, err := s.admin.ListUsers(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(all, func() error {
		table := cmdline.NewTable(s.env, "~USER", "MECHANISM", ">ITERATIONS")
		for _, c := range all {
			table.Row(c.User, c.Mechanism, c.Iterations)
		}
		return table.Write()
	})
}

// mechanismsFlag is the value of the --mechanism flag.
type mechanismsFlag []scram.Mechanism

func (f *mechanismsFlag) addTo(cmd *cobra.Command) {
	*f = scram.Mechanisms()
	cmd.Flags().Var(f, "mechanism", "only for SCRAM-SHA-256, or only for SCRAM-SHA-512")
}

func (f *mechanismsFlag) Type() string { return "name" }

func (f *mechanismsFlag) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint([]scram.Mechanism(*f)), "[]"), " ", " and ")
}

func (f *mechanismsFlag) Set(name string) error {
	m, ok := scram.Parse(strings.ToUpper(name))
	if !ok {
		return errors.New("want SCRAM-SHA-256 or SCRAM-SHA-512")
	}
	*f = mechanismsFlag{m}
	return nil
}

type usersSet struct {
	mechanisms mechanismsFlag
	iterations int32
	generate   bool
}

func (t *commandGroup) newUsersSet() *cobra.Command {
	var set usersSet
	cmd := &cobra.Command{
		Use:     "set NAME",
		Aliases: []string{"add", "create"},
		Short:   "Add a user, or change a password",
		Long: `Add a user, or change a password. At a terminal the command prompts for the
password. Otherwise it reads the password from standard input. Use TLS, because the
command sends a salted hash that is sufficient to log in.

Existing connections stay open until they re-authenticate (connections.max.reauth.ms).`,
		Example: `  moldau users set alice
  moldau users set billing < password.txt
  moldau users set billing --generate > password.txt`,
		Args: cmdline.Args(1, 1),
		RunE: t.run(set.run),
	}
	set.mechanisms.addTo(cmd)
	cmd.Flags().Int32Var(&set.iterations, "iterations", scram.MinIterations,
		"`number` of hash iterations, from 4096 to 16384")
	cmd.Flags().BoolVar(&set.generate, "generate", false, "generate a password and print it")
	return cmd
}

func (u *usersSet) run(ctx context.Context, s *session, args []string) (err error) {
	if u.iterations < scram.MinIterations || u.iterations > scram.MaxIterations {
		return cmdline.Usagef("--iterations %d: want from %d to %d",
			u.iterations, scram.MinIterations, scram.MaxIterations)
	}
	user, password := args[0], rand.Text()
	if name, principal := strings.CutPrefix(user, "User:"); principal {
		s.env.Notef("moldau: User: becomes a part of the login name; the user that ACLs call %s is %s", user, name)
	}
	result := map[string]string{"user": user}
	if u.generate {
		result["password"] = password
	} else if password, err = s.env.ReadNewPassword(ctx); err != nil {
		return err
	}
	req := admin.SetPasswordRequest{User: user, Password: password, Mechanisms: u.mechanisms, Iterations: u.iterations}
	if err := s.admin.SetPassword(ctx, req); err != nil {
		return err
	}
	return s.out.Write(result, func() error {
		if u.generate {
			return s.env.Printf("%s", password)
		}
		return s.env.Printf("Set the password of %s for %v", user, &u.mechanisms)
	})
}

type usersDelete struct {
	selection
	mechanisms mechanismsFlag
	confirm    *cmdline.Confirmation
	dryRun     bool
	work       storedWork
}

func (t *commandGroup) newUsersDelete() *cobra.Command {
	var remove usersDelete
	cmd := &cobra.Command{
		Use:     "delete NAME...",
		Aliases: []string{"rm", "remove"},
		Short:   "Delete the passwords of users",
		Long: `Delete the passwords of users. Their ACLs and quotas stay. Moldau closes their open connections, and
removes a user's delegation tokens with the last password. Apache Kafka keeps both.

The persistent SQL queries and the connectors that a user has created stop with the last
password. The command first lists those that you may see.

At a terminal the command asks for confirmation. Elsewhere it needs -y.`,
		Example: `  moldau users delete alice
  moldau users delete -r '.*' --mechanism SCRAM-SHA-256 --dry-run`,
		Args: cmdline.Args(1, cmdline.Many),
		RunE: t.run(remove.run),
	}
	cmd.Flags().BoolVar(&remove.dryRun, "dry-run", false, "show what would be deleted, and delete nothing")
	remove.mechanisms.addTo(cmd)
	remove.addFlags(cmd, "users")
	remove.work = storedWork{sql: cmdline.NewSQL(t.conn, cmd), connect: cmdline.NewConnect(t.conn, cmd)}
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

func (d *usersDelete) run(ctx context.Context, s *session, args []string) error {
	plan, err := s.admin.PlanDeleteUsers(ctx, admin.DeleteUsersRequest{Selection: d.of(args), Mechanisms: d.mechanisms})
	if err != nil {
		return err
	}
	rows := plan.Items
	if len(rows) > 0 {
		d.work.report(ctx, s, rows)
	}
	if !d.dryRun && len(rows) > 0 {
		var users []string
		for _, r := range rows {
			users = append(users, r.User)
		}
		err := d.confirm.Ask(ctx, "Delete the passwords of %s?", strings.Join(slices.Compact(users), ", "))
		if err != nil {
			return err
		}
		if err := s.admin.DeleteUsers(ctx, plan); isFatal(err) {
			return err
		}
	}
	return cmp.Or(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~USER", "MECHANISM", "STATUS")
		for _, r := range rows {
			table.Row(r.User, r.Mechanism, s.paintStatus(r.Status))
		}
		return table.WriteUnlessEmpty()
	}), plan.Err())
}
