package schemas

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// schemaFlags holds the flags that the commands register and check share.
type schemaFlags struct {
	*commandGroup
	typ        string
	references []string
	properties map[string]string
	normalize  bool
}

func (t *commandGroup) addSchemaFlags(
	cmd *cobra.Command, run func(p *schemaFlags, ctx context.Context, subject string, content catalog.Content) error,
) *cobra.Command {
	p := &schemaFlags{commandGroup: t}
	cmd.Flags().StringVar(&p.typ, "type", "",
		"schema `type`: avro, protobuf or json (default: from the file extension .avsc, .proto or .json)")
	cmd.Flags().StringArrayVar(&p.references, "reference", nil,
		"a schema that this schema refers to, as `NAME=SUBJECT[@VERSION]`; may be repeated")
	cmd.Flags().StringToStringVar(&p.properties, "metadata", nil,
		"a metadata property, as `NAME=VALUE`; may be repeated")
	cmd.Flags().BoolVar(&p.normalize, "normalize", false,
		"normalize the schema, so that insignificant differences in order create no new version")
	cmdline.HideDefault(cmd.Flags(), "metadata")
	cmd.Args = cmdline.Args(2, 2)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		content, err := p.read(args[1])
		if err != nil {
			return err
		}
		return run(p, cmd.Context(), args[0], content)
	}
	return cmd
}

func (p *schemaFlags) read(file string) (c catalog.Content, err error) {
	c.Type = cmp.Or(schema.Type(strings.ToUpper(p.typ)),
		map[string]schema.Type{".proto": schema.Protobuf, ".json": schema.JSON}[filepath.Ext(file)])
	for _, reference := range p.references {
		name, target, named := strings.Cut(reference, "=")
		subject, version, _ := strings.Cut(target, "@")
		number, err := strconv.ParseInt(cmp.Or(version, "-1"), 10, 32)
		if !named || err != nil {
			return c, cmdline.Usagef(
				"--reference %s must have the form NAME=SUBJECT[@VERSION], such as shop.Money=money@1", reference)
		}
		c.References = append(c.References, catalog.Reference{
			Name:    name,
			Subject: catalog.Subject(subject),
			Version: int32(number),
		})
	}
	for name, value := range p.properties {
		c.Metadata = cmp.Or(c.Metadata, &catalog.Metadata{Properties: map[string]string{}})
		c.Metadata.Properties[name] = value
	}
	var text []byte
	if file == "-" {
		text, err = io.ReadAll(p.env.In)
	} else {
		text, err = os.ReadFile(file)
	}
	c.Schema = string(text)
	return c, err
}

func (t *commandGroup) newRegister() *cobra.Command {
	return t.addSchemaFlags(&cobra.Command{
		Use:     "register SUBJECT FILE",
		Aliases: []string{"create", "add"},
		Short:   "Register a schema as a subject's next version",
		Long: "Register a schema as the next version of a subject, unless the subject already\nhas that schema. " +
			"If FILE is -, the schema is read from standard input.",
		Example: "  moldau schemas register orders-value order.avsc\n" +
			"  moldau schemas register orders-value order.proto --reference money.proto=money",
	}, (*schemaFlags).register)
}

func (p *schemaFlags) register(ctx context.Context, subject string, content catalog.Content) error {
	v := catalog.Version{Subject: catalog.Subject(subject)}
	query := fmt.Sprint("?normalize=", p.normalize)
	err := p.client.Do(ctx, http.MethodPost, registryclient.SubjectPath(subject)+"/versions"+query, content, &v)
	if err == nil && v.Version == 0 {
		// Look up the version with a second request, because older registries return only the schema ID on
		// registration.
		err = p.client.Do(ctx, http.MethodPost, registryclient.SubjectPath(subject)+query, content, &v)
	}
	if err != nil {
		return err
	}
	return p.out.Write(v, func() error {
		return p.env.Printf("The schema is version %d of %s and has the ID %d.", v.Version, v.Subject, v.ID)
	})
}

func (t *commandGroup) newCheck() *cobra.Command {
	return t.addSchemaFlags(&cobra.Command{
		Use:   "check SUBJECT FILE",
		Short: "Check whether a schema is compatible with a subject",
		Long: "Check whether a schema can be registered as the next version of a subject. If it\n" +
			"cannot, the command prints the reasons and exits with code 1.",
		Example: "  moldau schemas check orders-value order.avsc",
	}, (*schemaFlags).check)
}

func (p *schemaFlags) check(ctx context.Context, subject string, content catalog.Content) error {
	result, err := p.client.Check(ctx, subject, content, url.Values{"normalize": {strconv.FormatBool(p.normalize)}})
	if err != nil {
		return err
	}
	err = p.out.Write(map[string]any{"compatible": result.Compatible, "messages": result.Messages}, func() error {
		if result.Compatible {
			return p.env.Printf("%s with %s.", p.env.Good("Compatible"), subject)
		}
		heading := fmt.Sprintf("%s with %s:", p.env.Bad("Not compatible"), subject)
		return p.env.Printf("%s", strings.Join(append([]string{heading}, result.Messages...), "\n  "))
	})
	if err == nil && !result.Compatible {
		return cmdline.ErrReported
	}
	return err
}
