package records

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// codec turns the keys and values whose encoding is schema into JSON, and back. It is for one goroutine.
type codec struct {
	key, value part
	registry   *cmdline.Registry
	schemas    *schemas // Nil unless a part needs them.
}

// part is the flag --key-as or --value-as of a command that has a codec.
type part struct {
	*encoding
	name string
	// id is that of the schema to encode by; 0 for the latest of the topic's subject.
	id int32
}

const codecHelp = `The encoding schema is JSON for what has a schema of the registry: Avro, Protobuf
or JSON Schema. It is read by the id in each record, and written by the latest
version of TOPIC-key or TOPIC-value, or as schema:7 by that id. 'moldau schemas
--help' says how the registry is reached.`

// newCodec adds its flags; what is done with keys and values completes their help.
func newCodec(cmd *cobra.Command, conn *cmdline.Connection, keyAs, valueAs *encoding, keys, values string) *codec {
	c := &codec{key: part{encoding: keyAs, name: "key"}, value: part{encoding: valueAs, name: "value"}, registry: cmdline.NewRegistry(conn, cmd)}
	cmd.Long += "\n\n" + codecHelp
	names := encodingNames() + ", " + string(encodingSchema)
	cmd.Flags().Var(&c.key, "key-as", "`encoding` "+keys+": "+names)
	cmd.Flags().Var(&c.value, "value-as", "`encoding` "+values+", as for --key-as")
	completeEncodings(cmd, names, "key-as", "value-as")
	used := func([]string) bool { return c.key.hasSchema() || c.value.hasSchema() }
	cmdline.OnlyIf(cmd, used, "without --key-as schema or --value-as schema", "registry")
	return c
}

// Set takes the flag's value.
func (p *part) Set(s string) error {
	name, number, numbered := strings.Cut(s, ":")
	if encoding(name) != encodingSchema {
		if err := p.encoding.Set(s); err != nil {
			return fmt.Errorf("%w, %s", err, encodingSchema)
		}
		return nil
	}
	id, err := strconv.ParseUint(number, 10, 31)
	if numbered && (err != nil || id == 0) {
		return errors.New("want the id of a schema after the colon")
	}
	*p.encoding, p.id = encodingSchema, int32(id)
	return nil
}

// onlyDecoded makes cmd reject a schema ID for parts that it reads, because each record has its own ID.
func onlyDecoded(cmd *cobra.Command, parts ...*part) {
	cmdline.Check(cmd, func([]string) error {
		for _, p := range parts {
			if p.id != 0 {
				err := cmdline.Usagef("--%s-as schema:%d: the ID has no effect when reading", p.name, p.id)
				return cmdline.WithHint(err, "use --%s-as schema, which decodes each record by its own ID", p.name)
			}
		}
		return nil
	})
}

func (p *part) hasSchema() bool { return *p.encoding == encodingSchema }

func (p *part) of(r *kgo.Record) *[]byte {
	if p.name == "key" {
		return &r.Key
	}
	return &r.Value
}

// open lets the codec ask the registry until ctx ends.
func (c *codec) open(ctx context.Context) {
	if c.key.hasSchema() || c.value.hasSchema() {
		c.schemas = newSchemas(ctx, c.registry)
	}
}

// decode changes a record that was read. What has no schema id stays as it is.
func (c *codec) decode(r *kgo.Record) error {
	if err := c.each(r, (*schemas).decode); err != nil {
		return cmdline.WithHint(fmt.Errorf("%s: %w", appendPlace(nil, r), err), "--registry names another registry; the encoding hex shows the bytes")
	}
	return nil
}

// encode changes a record that is to be written.
func (c *codec) encode(r *kgo.Record) error { return c.each(r, (*schemas).encode) }

func (c *codec) each(r *kgo.Record, change func(*schemas, *kgo.Record, *part) error) error {
	for _, p := range [...]*part{&c.key, &c.value} {
		if c.schemas != nil && p.hasSchema() && *p.of(r) != nil {
			if err := change(c.schemas, r, p); err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
		}
	}
	return nil
}
