package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/acl"
)

// New returns the commands of this package.
func New(env *cmdline.Env) []*cobra.Command {
	return []*cobra.Command{
		newTopics(env), newGroups(env), newShare(env), newTransactions(env), newConfigs(env),
		newUsers(env), newTokens(env), newACLs(env), newQuotas(env),
		newCluster(env), newPartitions(env), newQuorum(env),
	}
}

// commandGroup holds the environment and the flags that the subcommands of one top-level command share.
type commandGroup struct {
	env  *cmdline.Env
	conn *cmdline.Connection
	out  *cmdline.Output
	// groupType restricts the subcommands to one group type. Empty means all types.
	groupType string
}

// newCommandGroup sets up cmd as a parent that only has subcommands, and adds the connection and output flags to it.
func newCommandGroup(env *cmdline.Env, cmd *cobra.Command) *commandGroup {
	cmd.Args = cmdline.Args(0, 0)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return &commandGroup{env: env, conn: cmdline.NewConnection(env, cmd), out: cmdline.NewOutput(env, cmd)}
}

// namedBy lets each subcommand of parent also accept its positional names through a flag, as Kafka's tools do.
func namedBy(parent *cobra.Command, flag string) {
	for _, cmd := range parent.Commands() {
		cmdline.NamedBy(cmd, flag)
	}
}

// session is a commandGroup that is connected to the cluster for the duration of one command.
type session struct {
	*commandGroup
	client *kgo.Client
	admin  uncachedClient
}

// run wraps f as the RunE function of a command that needs the cluster. It connects, calls f, and converts the error of
// f for the terminal.
func (t *commandGroup) run(f func(ctx context.Context, s *session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		client := t.env.Client
		if client == nil {
			var err error
			if client, err = t.conn.ImpatientClient(cmd.Context()); err != nil {
				return err
			}
			defer client.Close()
		}
		timeout, err := t.conn.RequestTimeout()
		if err != nil {
			return err
		}
		admin := kadm.NewClient(client)
		admin.SetTimeoutMillis(int32(timeout.Milliseconds()))
		s := &session{commandGroup: t, client: client, admin: uncachedClient{admin, client}}
		if t.env.Client == nil { // Else nobody reads along.
			defer s.WatchController(cmd.Context())()
		}
		return t.conn.Explain(f(cmd.Context(), s, args))
	}
}

// allowed reports whether the user has the permission for an optional request. See Options.Allowed.
func (s *session) allowed(ctx context.Context, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) bool {
	return s.env.May == nil || s.env.May(ctx, kind, name, op)
}

func (s *session) mayDescribeCluster(ctx context.Context) bool {
	return s.allowed(ctx, kmsg.ACLResourceTypeCluster, acl.ClusterName, kmsg.ACLOperationDescribe)
}

// failures collects the errors of individual items in an operation whose other items may succeed.
type failures []error

// add records err, prefixed with a description of the failed step. It ignores a nil error.
func (f *failures) add(err error, format string, args ...any) {
	if err != nil {
		*f = append(*f, fmt.Errorf(format+": %w", append(args, err)...))
	}
}

// report tells the failures, and gives the error of the whole command.
func (s *session) report(f failures) error {
	switch len(f) {
	case 0:
		return nil
	case 1:
		return f[0]
	}
	for _, err := range f {
		s.env.Report(s.conn.Explain(err))
	}
	return cmdline.ErrReported
}

// finish reports failures after the result has been written.
func (s *session) finish(written error, f failures) error {
	if written != nil {
		return written
	}
	return s.report(f)
}

// writeNames prints one name per line, for the --quiet flag.
func writeNames[T any](env *cmdline.Env, items []T, name func(T) string) error {
	for _, thing := range items {
		if err := env.Printf("%s", name(thing)); err != nil {
			return err
		}
	}
	return nil
}

// addQuiet adds the flag -q, --quiet to a command that lists things.
func (t *commandGroup) addQuiet(cmd *cobra.Command, quiet *bool) {
	cmd.Flags().BoolVarP(quiet, "quiet", "q", false, "print only the names, one per line")
	cmdline.Check(cmd, func([]string) error {
		if *quiet && t.out.JSON() {
			return cmdline.Usagef("--quiet and -o json exclude each other")
		}
		return nil
	})
}

// selection picks things by name or, with --regex, by regular expressions.
type selection struct{ regex bool }

func (sel *selection) addFlags(cmd *cobra.Command, items string) {
	cmd.Flags().BoolVarP(&sel.regex, "regex", "r", false, "treat the arguments as regular expressions that match whole names of "+items)
}

// pick returns the existing names that the selection matches, sorted, and a failure for each entry that matches none.
// noun names the kind of resource in errors.
func (sel *selection) pick(args, names []string, thing string) ([]string, failures, error) {
	var picked []string
	var failed failures
	if sel.regex && len(args) == 0 {
		return nil, nil, cmdline.Usagef("--regex has no effect without an expression as an argument")
	}
	for _, arg := range args {
		if !sel.regex {
			if !slices.Contains(names, arg) {
				failed = append(failed, unknownName(thing, arg, names))
				continue
			}
			picked = append(picked, arg)
			continue
		}
		pattern, err := cmdline.WholeName(arg)
		if err != nil {
			return nil, nil, err
		}
		before := len(picked)
		for _, name := range names {
			if pattern.MatchString(name) {
				picked = append(picked, name)
			}
		}
		if len(picked) == before {
			failed = append(failed, fmt.Errorf("no %s matches %q", thing, arg))
		}
	}
	slices.Sort(picked)
	return slices.Compact(picked), failed, nil
}

// ErrMissing marks an error about something that is not there.
var ErrMissing = errors.New("there is none")

type missingError struct{ text string }

func (e missingError) Error() string        { return e.text }
func (e missingError) Is(target error) bool { return target == ErrMissing }

// unknownName returns the error for a name that does not exist. The hint suggests the most similar name.
func unknownName(thing, name string, names []string) error {
	err := missingError{fmt.Sprintf("there is no %s %q", thing, name)}
	if near, ok := cmdline.Nearest(name, names); ok {
		return cmdline.WithHint(err, "did you mean %s?", near)
	}
	return cmdline.WithHint(err, "'moldau %ss list' lists them", thing)
}

// joinIDs formats node or partition IDs as a comma-separated list.
func joinIDs(nodes []int32) string {
	texts := make([]string, len(nodes))
	for i, id := range nodes {
		texts[i] = fmt.Sprint(id)
	}
	return strings.Join(texts, ",")
}

// topicNames returns the sorted topic names. It includes internal topics only if internal is true.
func topicNames(details kadm.TopicDetails, internal bool) []string {
	var names []string
	for _, d := range details.Sorted() {
		if internal || !d.IsInternal {
			names = append(names, d.Topic)
		}
	}
	return names
}
