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

// shown is one certificate, in JSON.
type shown struct {
	File      string    `json:"file"`
	Principal string    `json:"principal"`
	Issuer    string    `json:"issuer"`
	Hosts     []string  `json:"hosts,omitempty"`
	Expires   time.Time `json:"expires"`
}

func (f *folder) newShow() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show [FILE...]",
		Aliases: []string{"list", "ls"},
		Short:   "Show principal, hosts and expiry of the certificates in stores",
		Long: `Show the certificates in key stores and trust stores (PEM, PKCS12, JKS), or in the directory.
The principal is the one for ACLs and super.users, unless ssl.principal.mapping.rules
make another of it. PKCS12 needs its password in $MOLDAU_STORE_PASSWORD.`,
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

func (f *folder) read(files []string) ([]shown, error) {
	if len(files) == 0 {
		if files, _ = filepath.Glob(f.path("*.pem")); len(files) == 0 {
			return nil, cmdline.WithHint(fmt.Errorf("there are no certificates in %s", f.dir), "name files, or another --dir")
		}
	}
	all := []shown{}
	for _, file := range files {
		certificates, err := ssl.ReadCertificates(file, os.Getenv("MOLDAU_STORE_PASSWORD"))
		if err != nil {
			return nil, cmdline.WithHint(err, "it reads PEM, JKS, and PKCS12 with the password in $MOLDAU_STORE_PASSWORD")
		}
		for _, c := range certificates {
			all = append(all, shown{file, "User:" + ssl.Name(c.RawSubject), ssl.Name(c.RawIssuer), ssl.Hosts(c), c.NotAfter})
		}
	}
	return all, nil
}
