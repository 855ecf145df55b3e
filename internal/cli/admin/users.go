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
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/security/scram"
)

func newUsers(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "users",
		Aliases: []string{"user"},
		Short:   "List, add and delete the users that log in with SCRAM",
		Long:    "List, add and delete the users that log in with SCRAM-SHA-256 or SCRAM-SHA-512. The cluster stores\nonly password hashes, and changes take effect immediately. 'moldau format --add-scram' creates the\nfirst user.",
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

// Credential describes the SCRAM password of a user for one mechanism. It contains no secret.
type Credential struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

// readCredentials returns all SCRAM credentials, sorted by user and mechanism.
func readCredentials(ctx context.Context, from kmsg.Requestor) ([]Credential, error) {
	// Send an empty list instead of null. Apache Kafka sends no response when it denies a request with null.
	req := kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{}}
	resp, err := req.RequestWith(ctx, from)
	if err != nil {
		return nil, err
	}
	all := []Credential{}
	for _, user := range resp.Results {
		for _, info := range user.CredentialInfos {
			all = append(all, Credential{user.User, scram.Mechanism(info.Mechanism).String(), info.Iterations})
		}
	}
	slices.SortFunc(all, func(a, b Credential) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Mechanism, b.Mechanism))
	})
	return all, kerr.ErrorForCode(resp.ErrorCode)
}

func listUsers(ctx context.Context, s *session, _ []string) error {
	all, err := readCredentials(ctx, s.client)
	if err != nil {
		return fmt.Errorf("list users: %w", err)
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
		Long: `Add a user, or change a password. At a terminal it asks for the password; elsewhere it reads it
from standard input. The cluster gets a salted hash that is enough to log in with: use TLS.

Open connections go on until they have to log in again (connections.max.reauth.ms).`,
		Example: `  moldau users set alice
  moldau users set billing < password.txt
  moldau users set billing --generate > password.txt`,
		Args: cmdline.Args(1, 1),
		RunE: t.run(set.run),
	}
	set.mechanisms.addTo(cmd)
	cmd.Flags().Int32Var(&set.iterations, "iterations", scram.MinIterations, "how often the password is hashed: a `number` from 4096 to 16384")
	cmd.Flags().BoolVar(&set.generate, "generate", false, "generate a password and print it")
	return cmd
}

func (u *usersSet) run(ctx context.Context, s *session, args []string) (err error) {
	if u.iterations < scram.MinIterations || u.iterations > scram.MaxIterations {
		return cmdline.Usagef("--iterations %d: want from %d to %d", u.iterations, scram.MinIterations, scram.MaxIterations)
	}
	user, password := args[0], rand.Text()
	if name, principal := strings.CutPrefix(user, "User:"); principal {
		s.env.Notef("User: becomes a part of the login name; the user that ACLs call %s is %s", user, name)
	}
	result := map[string]string{"user": user}
	if u.generate {
		result["password"] = password
	} else if password, err = s.env.NewPassword(ctx); err != nil {
		return err
	}
	if password == "" {
		return cmdline.WithHint(cmdline.Usagef("the password is empty"), "write it to standard input, or use --generate")
	}
	var last Credential
	for _, m := range u.mechanisms {
		set := kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: user, Mechanism: int8(m), Iterations: u.iterations, Salt: scram.NewSalt()}
		if set.SaltedPassword, err = m.SaltedPassword(password, set.Salt, set.Iterations); err == nil {
			err = s.alterCredential(ctx, kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{set}})
		}
		if err != nil {
			return fmt.Errorf("set the password of %q for %v: %w", user, m, err)
		}
		last = Credential{user, m.String(), u.iterations}
	}
	awaitAllBrokers(ctx, s, readCredentials, func(all []Credential) bool { return slices.Contains(all, last) })
	all, _ := readCredentials(ctx, s.client) // The credentials are needed only for a warning.
	for _, c := range all {
		if m, _ := scram.Parse(c.Mechanism); c.User == user && !slices.Contains(u.mechanisms, m) {
			s.env.Notef("%s keeps the password for %v; 'moldau users delete --mechanism %[2]v' deletes it", user, m)
		}
	}
	return s.out.Write(result, func() error {
		if u.generate {
			return s.env.Printf("%s", password)
		}
		return s.env.Printf("Set the password of %s for %v", user, &u.mechanisms)
	})
}

// alterCredential sends a request that changes one credential. A request may name each user only once.
func (s *session) alterCredential(ctx context.Context, req kmsg.AlterUserSCRAMCredentialsRequest) error {
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	if len(resp.Results) != 1 {
		return fmt.Errorf("the cluster responded with %d results for one user", len(resp.Results))
	}
	return cmdline.KafkaError(kerr.ErrorForCode(resp.Results[0].ErrorCode), orEmpty(resp.Results[0].ErrorMessage))
}

type usersDelete struct {
	selection
	mechanisms mechanismsFlag
	confirm    *cmdline.Confirmation
	dryRun     bool
}

func (t *commandGroup) newUsersDelete() *cobra.Command {
	var remove usersDelete
	cmd := &cobra.Command{
		Use:     "delete NAME...",
		Aliases: []string{"rm", "remove"},
		Short:   "Delete the passwords of users",
		Long: `Delete the passwords of users. Their ACLs and quotas stay. Moldau closes their open connections, and
removes a user's delegation tokens with the last password. Apache Kafka keeps both.

At a terminal the command asks for confirmation. Elsewhere it needs -y.`,
		Example: `  moldau users delete alice
  moldau users delete -r '.*' --mechanism SCRAM-SHA-256 --dry-run`,
		Args: cmdline.Args(1, cmdline.Many),
		RunE: t.run(remove.run),
	}
	cmd.Flags().BoolVar(&remove.dryRun, "dry-run", false, "show what would be deleted, and delete nothing")
	remove.mechanisms.addTo(cmd)
	remove.addFlags(cmd, "users")
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

// DeletedCredential is the planned or actual outcome of deleting a credential.
type DeletedCredential struct {
	Credential
	Status string  `json:"status"`
	Error  *string `json:"error,omitempty"`
}

func (d *usersDelete) run(ctx context.Context, s *session, args []string) error {
	all, err := readCredentials(ctx, s.client)
	if err != nil {
		return fmt.Errorf("list users: %w", err)
	}
	byUser := map[string][]Credential{}
	for _, c := range all {
		if m, _ := scram.Parse(c.Mechanism); slices.Contains(d.mechanisms, m) {
			byUser[c.User] = append(byUser[c.User], c)
		}
	}
	users, failed, err := d.pick(args, sortedKeys(byUser), "user")
	if err == nil && !d.dryRun && len(users) > 0 {
		err = d.confirm.Ask(ctx, "Delete the passwords of %s?", strings.Join(users, ", "))
	}
	if err != nil {
		return err
	}
	rows := []DeletedCredential{}
	for _, user := range users {
		for _, c := range byUser[user] {
			status, err := d.delete(ctx, s, c)
			row := DeletedCredential{Credential: c, Status: status}
			if failed.add(err, "delete user %q", user); err != nil {
				row.Error = errorText(err)
			}
			rows = append(rows, row)
		}
	}
	return s.finish(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~USER", "MECHANISM", "STATUS")
		for _, r := range rows {
			table.Row(r.User, r.Mechanism, s.status(r.Status))
		}
		return table.WriteDone()
	}), failed)
}

func (d *usersDelete) delete(ctx context.Context, s *session, c Credential) (status string, err error) {
	if d.dryRun {
		return "would be deleted", nil
	}
	m, _ := scram.Parse(c.Mechanism)
	deletions := []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: c.User, Mechanism: int8(m)}}
	if err := s.alterCredential(ctx, kmsg.AlterUserSCRAMCredentialsRequest{Deletions: deletions}); err != nil {
		return StatusFailed, err
	}
	awaitAllBrokers(ctx, s, readCredentials, func(all []Credential) bool { return !slices.Contains(all, c) })
	return "deleted", nil
}
