package cmdline

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/kafka/config"
)

// completionTimeout limits the time that shell completion waits for the cluster.
const completionTimeout = 3 * time.Second

// CompleteTopics completes topic names that are not yet among the arguments.
func (c *Connection) CompleteTopics(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return c.complete(args, func(ctx context.Context, admin *kadm.Client) ([]string, error) {
		topics, err := admin.ListTopics(ctx)
		return topics.Names(), err
	})
}

// CompleteGroups completes group IDs that are not yet among the arguments.
func (c *Connection) CompleteGroups(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return c.complete(args, func(ctx context.Context, admin *kadm.Client) ([]string, error) {
		groups, err := admin.ListGroups(ctx)
		return groups.Groups(), err
	})
}

// CompleteApplications completes the IDs of streams groups that are not yet among the arguments.
func (c *Connection) CompleteApplications(
	_ *cobra.Command, args []string, _ string,
) ([]string, cobra.ShellCompDirective) {
	return c.complete(args, func(ctx context.Context, admin *kadm.Client) ([]string, error) {
		groups, err := admin.ListGroupsByType(ctx, []string{"streams"})
		return groups.Groups(), err
	})
}

// CompleteTransactions completes transactional IDs that are not yet among the arguments.
func (c *Connection) CompleteTransactions(
	_ *cobra.Command, args []string, _ string,
) ([]string, cobra.ShellCompDirective) {
	return c.complete(args, func(ctx context.Context, admin *kadm.Client) ([]string, error) {
		listed, err := admin.ListTransactions(ctx, nil, nil)
		return listed.TransactionalIDs(), err
	})
}

// CompleteKeys returns shell completions for configuration keys. Each key is followed by the suffix end, such as "=",
// and by the first sentence of its documentation.
func CompleteKeys(keys []config.Key, end string) []string {
	var names []string
	for _, k := range keys {
		if !k.Internal {
			first, _, _ := strings.Cut(k.Doc, ". ")
			names = append(names, k.Name+end+"\t"+strings.TrimSuffix(first, "."))
		}
	}
	return names
}

// CompleteBrokers completes broker IDs that are not yet among the arguments.
func (c *Connection) CompleteBrokers(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return c.complete(args, func(ctx context.Context, admin *kadm.Client) ([]string, error) {
		brokers, err := admin.ListBrokers(ctx)
		var ids []string
		for _, b := range brokers {
			ids = append(ids, itoa(b.NodeID)+"\t"+b.Host)
		}
		return ids, err
	})
}

// complete calls list to fetch names from the cluster, and returns those that are not in taken as shell completions.
// After an error or a timeout, it silently returns none, because a message would garble the user's command line.
func (c *Connection) complete(
	taken []string, list func(context.Context, *kadm.Client) ([]string, error),
) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	admin, err := c.Admin(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer admin.Close()
	names, err := list(ctx, admin)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(taken, name) })
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompleteFlag registers the shell completion of a flag that has already been added to cmd. It does nothing unless
// e.IsCompleting is set, because cobra keeps each completion in a global map. A process that runs many commands would
// otherwise never free their command trees.
func (e *Env) CompleteFlag(cmd *cobra.Command, name string, complete cobra.CompletionFunc) {
	if !e.IsCompleting {
		return
	}
	// Registering a shell completion fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc(name, complete)
}
