package records

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/browse"
)

type findCommand struct {
	env            *cmdline.Env
	conn           *cmdline.Connection
	output         *cmdline.Output
	from           string
	keyAs, valueAs encoding
	codec          *codec
	noCache        bool
}

func newFind(env *cmdline.Env) *cobra.Command {
	c := &findCommand{env: env, keyAs: encodingText, valueAs: encodingText}
	cmd := &cobra.Command{
		Use:   "find TOPIC KEY",
		Short: "Print the history of a key",
		Long: `Print the committed records of a topic that have a key, the oldest first, in
whichever partition they are. The exit code is 1 if there is none.

The first search reads the topic. It leaves 2 bytes for each record, at most
64 MiB, in moldau/keys of the user's cache directory, which may be deleted. With
them the next search, for any key, reads only what is new or may have that key.`,
		Example: `  moldau find orders order-4711
  moldau find balances 42 --key-as long --from 7d -o jsonl`,
		Args: cmdline.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], args[1]) },
	}
	c.conn = cmdline.NewConnection(env, cmd)
	c.output = cmdline.NewOutput(env, cmd, formatFull, cmdline.FormatJSON, cmdline.FormatJSONL)
	cmd.ValidArgsFunction = c.conn.CompleteTopics
	flags := cmd.Flags()
	flags.StringVar(&c.from, "from", "start", "the `position` to start at, as for consume")
	c.codec = newCodec(cmd, c.conn, &c.keyAs, &c.valueAs, "of the key", "to print values in")
	flags.BoolVar(&c.noCache, "no-cache", false, "neither use nor leave anything in the cache directory")
	onlyDecoded(cmd, &c.codec.value)
	return cmd
}

func (c *findCommand) run(ctx context.Context, topic, keyText string) error {
	key, keyErr := c.keyAs.parse([]byte(keyText))
	from, fromErr := browse.ParsePosition(c.from, c.env.Now())
	if err := errors.Join(keyErr, fromErr); err != nil {
		return cmdline.AsUsage(err)
	}
	c.codec.open(ctx)
	wanted := kgo.Record{Topic: topic, Key: append([]byte{}, key...)}
	if err := c.codec.encode(&wanted); err != nil {
		return err
	}
	browser := browse.New(0)
	side, err := connectTo(ctx, browser, c.conn, topic)
	if err != nil {
		return err
	}
	defer side.Conn.Close()
	if folder, err := os.UserCacheDir(); err == nil && !c.noCache {
		brokers, _ := c.conn.Brokers() // They have been reached.
		file := filepath.Join(folder, "moldau", "keys", fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, brokers, topic))))
		cached, _ := os.ReadFile(file)            // A cache may be missing,
		_ = browser.Index.UnmarshalBinary(cached) // or be written at this moment.
		defer c.save(&browser.Index, file)
	}
	p := newPrinter(c.env.Out, printerConfig{
		output: c.output.Format(), keyAs: c.keyAs, valueAs: c.valueAs, null: "null", terminal: c.env.OutIsTerminal(), colored: c.env.Colored(),
	})
	reader, err := side.Conn.Open(ctx, browse.Query{Topic: topic, From: from, Key: wanted.Key, Render: func(r *kgo.Record) ([]byte, error) {
		if err := c.codec.decode(r); err != nil {
			return nil, err
		}
		p.printed++
		return p.append(nil, p.shown(r), p.printed), nil
	}})
	if err != nil {
		return explainRead(err)
	}
	defer reader.Close()
	err = reader.Each(func(line []byte) error {
		_, err := c.env.Out.Write(line)
		return err
	})
	if err == nil && p.printed == 0 {
		return cmdline.WithHint(fmt.Errorf("%s has no record with the key %s", topic, quoteShort([]byte(keyText))), "if the key is not text, set --key-as")
	}
	return explainRead(err)
}

func (c *findCommand) save(index *browse.Index, file string) {
	data, err := index.MarshalBinary()
	if err == nil {
		err = errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, data, 0o600))
	}
	if err != nil {
		c.env.Notef("the next search will read all again: %v", err)
	}
}

// connectTo connects to a cluster and checks that the topic exists. The caller must close the connection.
func connectTo(ctx context.Context, browser *browse.Browser, to *cmdline.Connection, topic string, more ...kgo.Opt) (browse.Side, error) {
	conn, err := browser.Connect(func(opts ...kgo.Opt) (*kgo.Client, error) { return to.Client(ctx, slices.Concat(more, opts)...) })
	if err != nil {
		return browse.Side{}, err
	}
	if _, err = findTopics(ctx, kadm.NewClient(conn.Client), []string{topic}); err != nil {
		conn.Close()
	}
	return browse.Side{Conn: conn, Topic: topic}, err
}
