package certs

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/security/ssl"
)

// certInfo is the JSON output of 'moldau certs show' for one certificate.
type certInfo struct {
	File      string    `json:"file"`
	Principal string    `json:"principal"`
	Issuer    string    `json:"issuer"`
	Hosts     []string  `json:"hosts,omitempty"`
	Expires   time.Time `json:"expires"`
}

func (f *certDir) newShow() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show [FILE...]",
		Aliases: []string{"list", "ls"},
		Short:   "Show the principal, hosts and expiry of certificates",
		Long: `Show the certificates in key stores and trust stores (PEM, PKCS12 or JKS). Without FILE, show
those in --dir. The principal is the name to use in ACLs and super.users, unless
ssl.principal.mapping.rules changes it. For PKCS12, set the password in $MOLDAU_STORE_PASSWORD.`,
		Example: `  moldau certs show
  moldau certs show /etc/kafka/server.keystore.jks`,
		Args: cmdline.Args(0, cmdline.Many),
	}
	out := cmdline.NewOutput(f.env, cmd)
	cmdline.OnlyIf(cmd, func(files []string) bool { return len(files) == 0 }, "when files are named", "dir")
	cmd.RunE = func(_ *cobra.Command, files []string) error {
		all, err := f.read(files)
		if err != nil {
			return err
		}
		return out.Write(all, func() error {
			table := cmdline.NewTable(f.env, "FILE", "PRINCIPAL", "HOSTS", "EXPIRES", "ISSUER")
			for _, c := range all {
				expires := c.Expires.Format(time.DateOnly)
				if f.env.Now().After(c.Expires) {
					expires += " (expired)"
				}
				table.Row(c.File, c.Principal, cmp.Or(strings.Join(c.Hosts, ","), "-"), expires, c.Issuer)
			}
			return table.Write()
		})
	}
	return cmd
}

func (f *certDir) read(files []string) ([]certInfo, error) {
	if len(files) == 0 {
		files, _ = filepath.Glob(f.path("*.pem"))
		if len(files) == 0 {
			return nil, cmdline.WithHint(fmt.Errorf("there are no certificates in %s", f.dir),
				"name files, or another --dir")
		}
	}
	all := []certInfo{}
	for _, file := range files {
		certificates, err := ssl.ReadCertificates(file, os.Getenv("MOLDAU_STORE_PASSWORD"))
		if err != nil {
			return nil, cmdline.WithHint(err,
				"the supported formats are PEM, JKS, and PKCS12 with the password in $MOLDAU_STORE_PASSWORD")
		}
		for _, c := range certificates {
			all = append(all, certInfo{
				file, "User:" + ssl.Name(c.RawSubject), ssl.Name(c.RawIssuer), ssl.Hosts(c), c.NotAfter,
			})
		}
	}
	return all, nil
}
