package schemas

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/web"
)

// tool is what the verbs share.
type tool struct {
	env          *cmdline.Env
	out          *cmdline.Output
	registry, ca string
}

// New gives the command.
func New(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "schemas",
		Aliases: []string{"schema"},
		Short:   "Register, check, show and delete schemas",
		Long: `Work with a schema registry: that of a node, or any other with Confluent's API.

It is at localhost:8081, or where --registry or $MOLDAU_REGISTRY says. To log in,
write https://user:password@host:8081 there, or set $MOLDAU_REGISTRY_TOKEN.`,
		Example: `  moldau schemas register orders-value order.avsc
  moldau schemas check orders-value order.avsc   # in CI: may this come next?
  moldau schemas show --id 7`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	t := &tool{env: env, out: cmdline.NewOutput(env, cmd)}
	cmd.PersistentFlags().StringVar(&t.registry, "registry", "", "`URL` of the schema registry")
	cmd.PersistentFlags().StringVar(&t.ca, "ca", "", "PEM `file` of the authorities to trust for https")
	cmd.AddCommand(t.newList(), t.newVersions(), t.newShow(), t.newRegister(), t.newCheck(), t.newDelete(), t.newConfig())
	return cmd
}

func subjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

// ask sends in, unless it is nil, and reads the answer into out. A refusal is a *web.Error.
func (t *tool) ask(ctx context.Context, method, target string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	base := cmp.Or(t.registry, t.env.Getenv("MOLDAU_REGISTRY"), "localhost:8081")
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(base, "/")+target, &body)
	if err != nil {
		return cmdline.Usagef("the address of the registry is no URL") // The error would show the password.
	}
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	req.Header.Set("Confluent-Accept-Unknown-Properties", "true")
	if token := t.env.Getenv("MOLDAU_REGISTRY_TOKEN"); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	client, err := t.client()
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return cmdline.WithHint(fmt.Errorf("no schema registry answers: %w", err), "'moldau start' runs one; --registry names another")
	}
	defer resp.Body.Close()
	answer := web.Answer{Status: resp.StatusCode}
	if answer.Body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	switch err := answer.Decode(out); resp.StatusCode {
	case http.StatusUnauthorized:
		return cmdline.WithHint(err, "set MOLDAU_REGISTRY=%s://USER:PASSWORD@%s", req.URL.Scheme, req.URL.Host)
	case http.StatusNotFound:
		return cmdline.WithHint(err, "'moldau schemas list --deleted' lists what there is")
	default:
		return err
	}
}

func (t *tool) client() (*http.Client, error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if t.ca != "" {
		pem, err := os.ReadFile(t.ca)
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, cmdline.Usagef("--ca %s has no certificate in PEM", t.ca)
		}
	}
	return &http.Client{Transport: transport, Timeout: 2 * web.Timeout}, nil
}
