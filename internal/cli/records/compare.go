package records

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/browse"
	"moldau.dev/moldau/internal/schema/serde"
)

type compareCommand struct {
	env          *cmdline.Env
	conn         *cmdline.Connection
	output       *cmdline.Output
	rightContext string
	rightBrokers []string
	keyAs        serde.Encoding
	limit        int
}

func newCompare(env *cmdline.Env) *cobra.Command {
	c := &compareCommand{env: env, keyAs: serde.EncodingText}
	cmd := &cobra.Command{
		Use:   "compare LEFT RIGHT",
		Short: "Compare two topics: settings, missing and changed keys",
		Long: `Compare the settings of two topics and the latest committed value of each key, as
compaction would leave it. Partitions, offsets and headers are ignored. Records
without a key are only counted. The exit code is 1 if any key differs.`,
		Example: `  moldau compare orders orders-copy
  moldau compare orders orders -b old:9092 --right-brokers new:9092`,
		Args: cmdline.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], args[1]) },
	}
	c.conn, c.output = cmdline.NewConnection(env, cmd), cmdline.NewOutput(env, cmd)
	cmd.ValidArgsFunction = c.conn.CompleteTopics
	cmd.Flags().StringSliceVar(&c.rightBrokers, "right-brokers", nil,
		"`host:port` of another cluster that has the topic RIGHT; the same properties apply")
	cmd.Flags().StringVar(&c.rightContext, "right-context", "", "`name` of the context that has the topic RIGHT")
	env.CompleteFlag(cmd, "right-context", env.CompleteContexts)
	cmdline.Excludes(cmd, "right-brokers", "right-context")
	cmd.Flags().Var(&c.keyAs, "key-as", "`encoding` to print keys in: "+serde.EncodingNames())
	cmd.Flags().IntVarP(&c.limit, "number", "n", 20, "list at most this `number` of keys")
	cmdline.OnlyIf(cmd, func([]string) bool { return !c.output.JSON() }, "on JSON output", "key-as")
	completeEncodings(env, cmd, serde.EncodingNames(), "key-as")
	return cmd
}

func (c *compareCommand) run(ctx context.Context, leftTopic, rightTopic string) error {
	browser := browse.New(0)
	left, err := connectTo(ctx, browser, c.conn, leftTopic)
	if err != nil {
		return err
	}
	defer left.Conn.Close()
	right, err := c.connectRight(ctx, browser, rightTopic)
	if err != nil {
		return err
	}
	defer right.Conn.Close()
	found, err := browse.Compare(ctx, left, right, c.limit)
	if err != nil {
		return explainRead(err)
	}
	err = c.output.Write(found, func() error { return c.print(found) })
	if err != nil || found.Changed+found.OnlyLeft+found.OnlyRight == 0 {
		return err
	}
	return cmdline.ErrReported
}

// connectRight connects to the cluster of the topic RIGHT.
func (c *compareCommand) connectRight(ctx context.Context, b *browse.Browser, topic string) (browse.Side, error) {
	conn, flag := c.conn, ""
	var opts []kgo.Opt
	switch left, _ := conn.Context(); { // The connection to the left cluster has already succeeded.
	case c.rightContext != "":
		stored, err := c.env.LoadContext(c.rightContext)
		if err != nil {
			return browse.Side{}, err
		}
		conn, flag = conn.ForContext(stored), "--context "+stored.Name
	case len(c.rightBrokers) > 0 && left != nil:
		err := cmdline.Usagef("--right-brokers would receive the credentials of the context %s", left.Name)
		return browse.Side{}, cmdline.WithHint(err, "name the other cluster with --right-context")
	case len(c.rightBrokers) > 0:
		opts = append(opts, kgo.SeedBrokers(c.rightBrokers...))
		flag = "-b " + human.ShellQuote(strings.Join(c.rightBrokers, ","))
	}
	right, err := connectTo(ctx, b, conn, topic, opts...)
	if flag != "" && errors.As(err, new(*unknownTopicError)) {
		// The default hint for an unknown topic refers to the first of the two compared clusters. Replace it with a
		// hint for the second.
		err = cmdline.WithHint(err, "'moldau topics list %s' lists the topics of that cluster", flag)
	}
	return right, err
}

func (c *compareCommand) print(found *browse.Comparison) error {
	settings := cmdline.NewTable(c.env, "SETTING", "LEFT", "RIGHT")
	keys := cmdline.NewTable(c.env, "KEY", "DIFFERENCE", "LEFT", "RIGHT")
	for _, s := range found.Settings {
		settings.Row(s.Name, s.Left, s.Right)
	}
	place := func(p *browse.Location) string {
		if p == nil {
			return "-"
		}
		return fmt.Sprintf("%d@%d", p.Partition, p.Offset)
	}
	for _, d := range found.Differences {
		keys.Row(strconv.Quote(string(textOptions{}.append(nil, d.Key, c.keyAs))), d.Kind(), place(d.Left),
			place(d.Right))
	}
	var err error
	if len(found.Settings) > 0 {
		err = errors.Join(settings.Write(), c.env.Printf(""))
	}
	if len(found.Differences) > 0 {
		err = errors.Join(err, keys.Write(), c.env.Printf(""))
	}
	if found.Keyless != [2]int64{} {
		c.env.Notef("records without a key are not compared: %d left, %d right", found.Keyless[0], found.Keyless[1])
	}
	return errors.Join(err, c.env.Printf("keys: %d equal, %d changed, %d only left, %d only right",
		found.Equal, found.Changed, found.OnlyLeft, found.OnlyRight))
}
