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

// codec converts record keys and values between their Schema Registry serialization and JSON, if --key-as or --value-as
// is "schema". It is not safe for concurrent use.
type codec struct {
	key, value part
	registry   *cmdline.Service
	schemas    *schemas // schemas is nil unless the key or the value uses the encoding "schema".
}

// part is the value of --key-as or --value-as in a command that supports the schema registry. It holds an encoding and
// an optional schema ID.
type part struct {
	*encoding
	name string
	// id is the ID of the schema for encoding. Zero selects the latest version of the topic's subject.
	id int32
}

const codecHelp = `The encoding 'schema' converts between JSON and Avro, Protobuf or JSON Schema data
by using the schema registry. Reading uses the schema ID in each record. Writing
uses the latest version of the subject TOPIC-key or TOPIC-value, or a fixed ID as
in schema:7. See 'moldau schemas --help' for how to connect to the registry.`

// newCodec adds the flags --key-as, --value-as and --registry to cmd, and returns the codec that they configure. The
// parameter "keys" is the help text for --key-as, and "values" is the help text for --value-as.
func newCodec(cmd *cobra.Command, conn *cmdline.Connection, keyAs, valueAs *encoding, keys, values string) *codec {
	c := &codec{
		key:      part{encoding: keyAs, name: "key"},
		value:    part{encoding: valueAs, name: "value"},
		registry: cmdline.NewRegistry(conn, cmd),
	}
	cmd.Long += "\n\n" + codecHelp
	names := encodingNames() + ", " + string(encodingSchema)
	cmd.Flags().Var(&c.key, "key-as", "`encoding` "+keys+": "+names)
	cmd.Flags().Var(&c.value, "value-as", "`encoding` "+values+", as for --key-as")
	completeEncodings(cmd, names, "key-as", "value-as")
	used := func([]string) bool { return c.key.hasSchema() || c.value.hasSchema() }
	cmdline.OnlyIf(cmd, used, "without --key-as schema or --value-as schema", "registry")
	return c
}

// Set implements pflag.Value.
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
		return errors.New("want a schema ID after the colon")
	}
	*p.encoding, p.id = encodingSchema, int32(id)
	return nil
}

// rejectSchemaID makes a consuming command reject --key-as schema:ID and --value-as schema:ID. An explicit ID would
// have no effect, because each record contains its own schema ID.
func rejectSchemaID(cmd *cobra.Command, parts ...*part) {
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

func (p *part) field(r *kgo.Record) *[]byte {
	if p.name == "key" {
		return &r.Key
	}
	return &r.Value
}

// open prepares the codec for use. Canceling ctx cancels the codec's requests to the schema registry.
func (c *codec) open(ctx context.Context) {
	if c.key.hasSchema() || c.value.hasSchema() {
		c.schemas = newSchemas(ctx, c.registry)
	}
}

// decode converts the key and value of a consumed record to JSON in place. Data without a schema ID is left unchanged.
func (c *codec) decode(r *kgo.Record) error {
	if err := c.convertParts(r, (*schemas).decode); err != nil {
		return cmdline.WithHint(fmt.Errorf("%s: %w", appendPosition(nil, r), err),
			"choose another registry with --registry, or use the encoding hex to see the bytes")
	}
	return nil
}

// encode converts the JSON key and value of a record to their schema's wire format in place.
func (c *codec) encode(r *kgo.Record) error { return c.convertParts(r, (*schemas).encode) }

func (c *codec) convertParts(r *kgo.Record, change func(*schemas, *kgo.Record, *part) error) error {
	for _, p := range [...]*part{&c.key, &c.value} {
		if c.schemas != nil && p.hasSchema() && *p.field(r) != nil {
			if err := change(c.schemas, r, p); err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
		}
	}
	return nil
}
