package cmdline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file identifies the cluster that a command is about to change, and shows it to the user.

// ErrClusterChanged indicates that the address of a context leads to another cluster than when the context was saved.
var ErrClusterChanged = errors.New("belongs to another cluster")

// nextSeedDelay is how long requestClusterID waits for one bootstrap server before it also asks the next one.
const nextSeedDelay = time.Second

// ClusterID asks the cluster for its ID on a new connection. If the connection's context has another ID, it returns the
// cluster's ID together with an error that wraps ErrClusterChanged.
func (c *Connection) ClusterID(ctx context.Context) (string, error) {
	opts, err := c.Options()
	if err != nil {
		return "", err
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return "", AsUsage(err)
	}
	defer client.Close()
	id, err := c.checkClusterID(ctx, client)
	return id, c.Explain(err)
}

func (c *Connection) checkClusterID(ctx context.Context, client *kgo.Client) (string, error) {
	id, err := requestClusterID(ctx, client)
	if err != nil || !c.expectsOtherID(id) {
		return id, err
	}
	return id, WithHint(c.changedError(c.address(), id),
		"check the address and any port forwarding. If the cluster was created again, run "+
			"'moldau context set %s --new-cluster'", c.context.Name)
}

func (c *Connection) expectsOtherID(id string) bool {
	return c.context != nil && c.context.ClusterID != "" && c.context.ClusterID != id
}

func (c *Connection) changedError(address, id string) error {
	return fmt.Errorf("%s %w than the context %s: its ID is %s, not %s",
		address, ErrClusterChanged, c.context.Name, id, c.context.ClusterID)
}

// requestClusterID returns the first ID that a bootstrap server reports, so a frozen broker delays it only briefly.
// Requests that are still running end when the caller closes the client.
func requestClusterID(ctx context.Context, client *kgo.Client) (string, error) {
	type result struct {
		id  *string
		err error
	}
	seeds := client.SeedBrokers()
	results := make(chan result, len(seeds))
	for started, failed := 0, 0; ; {
		var next <-chan time.Time
		if started < len(seeds) {
			go func(seed *kgo.Broker) {
				resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, seed)
				if err != nil {
					results <- result{err: err}
					return
				}
				results <- result{id: cmp.Or(resp.ClusterID, new(string))}
			}(seeds[started])
			started, next = started+1, time.After(nextSeedDelay)
		}
		select {
		case r := <-results:
			if r.err == nil {
				return *r.id, nil
			}
			failed++
			if failed == len(seeds) {
				return "", r.err
			}
		case <-next:
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

// announces reports whether a destructive command shows its cluster. It does so if a user is watching, or if a context
// hides the address. A script that names the brokers gets no additional output.
func (c *Connection) announces() (bool, error) {
	stored, err := c.Context()
	return err == nil && (stored != nil || c.env.ErrIsTerminal()), err
}

// announce shows the cluster on standard error, and each service that the user has named and the command has used.
func (c *Connection) announce(ctx context.Context) error {
	if ok, err := c.announces(); !ok {
		return err
	}
	id, err := c.ClusterID(ctx)
	if err != nil {
		return err
	}
	s := c.selection()
	if _, origin := c.brokerList(); s.Context == "" && (origin == fromFile || origin == fromEnvironment) {
		s.Brokers += " from " + s.Source
	}
	c.printTarget(s.Brokers, id)
	for _, r := range c.services {
		if r.IsNamed() && r.Address() != "" {
			if err := r.Announce(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// Announce shows on standard error which service and cluster a destructive request is about to change. It fails if the
// service reports another cluster than the context has, unless the command line names the service.
func (r *Service) Announce(ctx context.Context) error {
	c := r.conn
	if ok, err := c.announces(); !ok {
		return err
	}
	// Some services report no ID, so only a failure to locate the service is an error.
	id, err := r.clusterID(ctx, r.Send)
	if r.Address() == "" {
		return err
	}
	if _, origin := r.namedURL(); id != "" && origin != fromCommandLine && c.expectsOtherID(id) {
		return WithHint(c.changedError(r.Address(), id),
			"check the address. If several clusters share the %s, name it with --%s", r.title, r.flagName)
	}
	c.printTarget("the "+r.title+" "+r.Address(), id)
	return nil
}

func (c *Connection) printTarget(address, id string) {
	if c.context != nil {
		address = c.env.paintErr(bold, c.context.Name) + " at " + address
	}
	c.env.Notef("Cluster: %s (ID %s)", address, Printable(cmp.Or(id, "unknown")))
}

// destructive is the annotation of commands that show their cluster before they change it.
const destructive = "moldau_destructive"

// announced is the annotation of commands that show their cluster at the start, so that a Confirmation need not.
const announced = "moldau_announced"

// MarkDestructive makes a command show its cluster before it runs, except with --dry-run. Use it for a destructive
// command that does not always ask for confirmation. cmd.RunE must be set.
func MarkDestructive(env *Env, cmd *cobra.Command) {
	annotateDestructive(cmd)
	cmd.Annotations[announced] = "true"
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flag("dry-run") == nil || len(Given(cmd, "dry-run")) == 0 {
			if err := env.conn.announce(cmd.Context()); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
}

// IsDestructive reports whether a command has a Confirmation or was passed to MarkDestructive.
func IsDestructive(cmd *cobra.Command) bool { return cmd.Annotations[destructive] != "" }

func annotateDestructive(cmd *cobra.Command) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[destructive] = "true"
}
