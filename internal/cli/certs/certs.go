package certs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/security/ssl"
)

const (
	trustFile     = "ca.pem"
	authorityFile = "ca.key"

	day           = 24 * time.Hour
	authorityDays = 3650
	issuedDays    = 365
	maxDays       = 36500
)

// directory is where the files are, and the flags.
type folder struct {
	env  *cmdline.Env
	dir  string
	days int
}

// New returns the command.
func New(env *cmdline.Env) *cobra.Command {
	f := &folder{env: env}
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Make certificates for nodes and clients, and look into key stores",
		Long: `Make a certificate authority, and certificates for nodes and clients, in a directory:

  ca.pem           the authority's certificate: everybody's trust store
  ca.key           its key: who has it can be anybody, so keep it off the nodes
  NAME.pem         a key with its certificate, of the principal User:CN=NAME
  NAME.properties  the lines that use them, for Moldau and for Apache Kafka

The authority is made when it is first needed. To renew a certificate make it again:
a running node notices the new file.`,
		Example: `  moldau certs node kafka1 kafka1.example.com 10.0.0.1
  moldau certs client alice
  moldau certs show`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().StringVar(&f.dir, "dir", "certs", "the directory")
	cmd.AddCommand(&cobra.Command{
		Use: "ca [NAME]", Short: "Make the certificate authority", Example: `  moldau certs ca "Example Kafka CA" --days 1825`,
		Args: cmdline.Args(0, 1), RunE: func(_ *cobra.Command, args []string) error {
			_, err := f.create(cmp.Or(args...), cmp.Or(f.days, authorityDays))
			return err
		},
	}, &cobra.Command{
		Use: "node NAME [HOST...]", Short: "Make or renew a node's certificate",
		Long: `Make or renew a node's certificate, for the host names and addresses by which clients
and other nodes reach it. Without any it is for those that it had before, or for NAME
and this machine's loopback.`,
		Example: `  moldau certs node localhost
  moldau certs node kafka1 kafka1.example.com 10.0.0.1`,
		Args: cmdline.Args(1, cmdline.Many), RunE: func(_ *cobra.Command, args []string) error {
			return f.issue(ssl.Subject{Name: args[0], Hosts: f.hosts(args[0], args[1:])}, "")
		},
	}, &cobra.Command{
		Use: "client NAME", Short: "Make or renew a client's certificate",
		Example: `  moldau certs client alice
  MOLDAU_CONFIG=certs/alice.properties moldau topics list`,
		Args: cmdline.Args(1, 1), RunE: func(_ *cobra.Command, args []string) error {
			return f.issue(ssl.Subject{Name: args[0]}, "security.protocol=SSL\n")
		},
	})
	for _, c := range cmd.Commands() {
		c.Flags().IntVar(&f.days, "days", 0, "for how long it is valid (default 365, the authority 3650)")
		c.PreRunE = func(*cobra.Command, []string) error {
			if c.Flags().Changed("days") && f.days < 1 || f.days > maxDays {
				return cmdline.Usagef("--days %d: want 1 to %d", f.days, maxDays)
			}
			return nil
		}
	}
	cmd.AddCommand(f.newShow())
	return cmd
}

func (f *folder) path(name string) string { return filepath.Join(f.dir, name) }

func (f *folder) create(name string, days int) (*ssl.CA, error) {
	for _, file := range []string{authorityFile, trustFile} {
		if _, err := os.Stat(f.path(file)); err == nil {
			return nil, cmdline.WithHint(fmt.Errorf("there is an authority already: %s", f.path(file)),
				"it issues certificates where %s is; for another one choose another --dir", authorityFile)
		}
	}
	a, err := ssl.NewCA(cmp.Or(name, "Moldau CA "+f.env.Now().UTC().Format(time.DateTime)), time.Duration(days)*day)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(f.dir, 0o755); err != nil {
		return nil, err
	}
	if err := f.write(authorityFile, a.PEM(), 0o600, os.Link); err != nil {
		return nil, err
	}
	if err := f.write(trustFile, a.CertificatePEM(), 0o644, os.Rename); err != nil {
		return nil, err
	}
	return a, f.env.Printf("Made the authority %s, valid until %s; keep %s secret", f.path(trustFile), a.Certificate.NotAfter.Format(time.DateOnly), f.path(authorityFile))
}

func (f *folder) authority() (*ssl.CA, error) {
	text, err := os.ReadFile(f.path(authorityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return f.create("", authorityDays)
	}
	if err != nil {
		return nil, err
	}
	a, err := ssl.ParseCA(text)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.path(authorityFile), err)
	}
	if f.env.Now().After(a.Certificate.NotAfter) {
		return nil, cmdline.WithHint(fmt.Errorf("the authority in %s has expired", f.dir), "make a new one in another --dir")
	}
	return a, nil
}

func (f *folder) hosts(name string, given []string) []string {
	if len(given) > 0 {
		return given
	}
	if former := f.formerHosts(name); len(former) > 0 {
		return former
	}
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	if name != hosts[0] {
		hosts = append(hosts, name)
	}
	return hosts
}

// formerHosts returns those of the certificate of that name, if there is one.
func (f *folder) formerHosts(name string) []string {
	if before, _ := ssl.ReadCertificates(f.path(name+".pem"), ""); len(before) > 0 {
		return ssl.Hosts(before[0])
	}
	return nil
}

func check(s ssl.Subject) error {
	if !regexp.MustCompile(`^\w[\w.@-]{0,63}$`).MatchString(s.Name) || strings.EqualFold(s.Name+".pem", trustFile) {
		return cmdline.Usagef("the name %q: want up to 64 letters, digits and . _ @ -, and not ca", s.Name)
	}
	for _, host := range s.Hosts {
		if net.ParseIP(host) == nil && !regexp.MustCompile(`^(\*\.)?[\w-]+(\.[\w-]+)*$`).MatchString(host) {
			return cmdline.Usagef("the host %q: want a name or an address, without a port", host)
		}
	}
	return nil
}

// issue writes a key store, and the properties unless they are there: people add to them.
func (f *folder) issue(s ssl.Subject, properties string) error {
	if err := check(s); err != nil {
		return err
	}
	if len(s.Hosts) == 0 && len(f.formerHosts(s.Name)) > 0 {
		return cmdline.WithHint(fmt.Errorf("%s is a node's, whose key would be lost and whose rights the client would have", f.path(s.Name+".pem")), "choose another name")
	}
	a, err := f.authority()
	if err != nil {
		return err
	}
	identity, err := a.Issue(s, time.Duration(cmp.Or(f.days, issuedDays))*day)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(f.dir)
	if err != nil {
		return err
	}
	store, settings := s.Name+".pem", s.Name+".properties"
	if err := f.write(store, identity.PEM(), 0o600, os.Rename); err != nil {
		return err
	}
	properties += fmt.Sprintf("ssl.keystore.type=PEM\nssl.keystore.location=%s\nssl.truststore.type=PEM\nssl.truststore.location=%s\n",
		escape(filepath.Join(dir, store)), escape(filepath.Join(dir, trustFile)))
	if err := f.write(settings, []byte(properties), 0o600, os.Link); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	who := "User:" + ssl.Name(identity.Certificate.RawSubject)
	if len(s.Hosts) > 0 {
		who += " at " + strings.Join(s.Hosts, ", ")
	}
	return f.env.Printf("Made %s for %s, valid until %s; %s has the settings", f.path(store), who, identity.Certificate.NotAfter.Format(time.DateOnly), f.path(settings))
}

// escape writes a value of a properties file, which Java reads as Latin-1.
func escape(value string) string {
	var text []byte
	for _, unit := range utf16.Encode([]rune(value)) {
		if unit < ' ' || unit > '~' || unit == '\\' {
			text = fmt.Appendf(text, `\u%04x`, unit)
		} else {
			text = append(text, byte(unit))
		}
	}
	return string(text)
}

// write has a whole file appear at once: by os.Rename, or by os.Link where none may be replaced.
func (f *folder) write(name string, data []byte, mode fs.FileMode, place func(from, to string) error) error {
	file, err := os.CreateTemp(f.dir, ".new-")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(file.Name()) }() // It may have been renamed.
	_, err = file.Write(data)
	if err := errors.Join(err, file.Chmod(mode), file.Sync(), file.Close()); err != nil {
		return err
	}
	return place(file.Name(), f.path(name))
}
